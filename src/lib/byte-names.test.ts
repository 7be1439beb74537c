/** Tests for converting between byte file names and escaped text paths. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { bytesOfPath, localPath, textOfName } from './byte-names.ts';

test('every name round-trips, and valid UTF-8 is unchanged', async () => {
  const bytes = fc.uint8Array({ min: 1, maxLength: 40 });
  await fc.assert(
    fc.property(bytes, (name) => {
      assert.deepEqual(bytesOfPath(textOfName(name)), name);
    }),
  );
  const text = fc.string({ unit: 'grapheme', maxLength: 20 }).filter((it) => !it.includes('\\'));
  await fc.assert(
    fc.property(text, (name) => {
      assert.equal(textOfName(new TextEncoder().encode(name)), name);
    }),
  );
});

test('invalid UTF-8 and backslashes are escaped', () => {
  assert.equal(textOfName(Buffer.from('caf\xe9\\.txt', 'latin1')), 'caf\\xE9\\x5C.txt');
  assert.equal(textOfName(Uint8Array.of(0xef, 0xbb, 0xbf)), '\ufeff');
  assert.equal(textOfName(Uint8Array.of(0xed, 0xa0, 0x80)), '\\xED\\xA0\\x80');
});

test('localPath unescapes the relative path but not the directory', () => {
  assert.equal(localPath('/a\\b', 'c/d'), '/a\\b/c/d');
  assert.deepEqual(localPath('/a\\b', 'd\\xE9'), Buffer.from('/a\\b/d\xe9', 'latin1'));
  assert.equal(localPath('/a', ''), '/a');
});
