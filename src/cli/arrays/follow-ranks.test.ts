/** Tests the labelling of the output of ranks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LineLabeller } from './follow-ranks.ts';

test('each line gets one label, wherever the output is split', () => {
  const bytes = Buffer.from('é\r\n\n10%\r20%\rend');
  for (let at = 0; at <= bytes.length; at++) {
    const lines = new LineLabeller(3);
    const parts = [
      lines.push(bytes.subarray(0, at)),
      lines.push(bytes.subarray(at)),
      lines.flush(),
    ];
    assert.equal(Buffer.concat(parts).toString(), '[3] é\r\n[3] \n[3] 10%\r[3] 20%\r[3] end\n');
  }
});
