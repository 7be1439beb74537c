/** Tests the decoding of Docker's multiplexed output. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OutputTail } from './output-tail.ts';

const frame = (stream: number, text: string) =>
  Buffer.concat([
    Buffer.from([stream, 0, 0, 0, 0, 0, 0, Buffer.byteLength(text)]),
    Buffer.from(text),
  ]);

test('the end of both streams is kept, however the frames are split', () => {
  const bytes = Buffer.concat([frame(1, 'dropped, kept\n'), frame(1, ''), frame(2, 'größer\n')]);
  for (let size = 1; size <= bytes.length; size++) {
    const tail = new OutputTail(14);
    for (let at = 0; at < bytes.length; at += size) tail.push(bytes.subarray(at, at + size));
    assert.equal(tail.text, 'kept\ngrößer\n', `in chunks of ${size} bytes`);
  }
});
