/** Tests the splitting of output into lines. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { linesOf } from './log-record.ts';

test('lines are split at the limit, but not inside a character, however the bytes arrive', async () => {
  const bytes = Buffer.from('one\r\n\n12345678\n€€€€\nlast');
  for (const chunks of [[bytes], [...bytes].map((byte) => Buffer.of(byte))]) {
    const lines = await Array.fromAsync(linesOf(Readable.from(chunks), 8));
    assert.deepEqual(lines, ['one', '12345678', '€€', '€€', 'last']);
  }
});
