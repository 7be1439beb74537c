/** Tests the decoder of Docker's attach stream. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AttachFrames } from './attach-frames.ts';

const frame = (stream: number, text: string) =>
  Buffer.concat([Buffer.from([stream, 0, 0, 0, 0, 0, 0, text.length]), Buffer.from(text)]);

test('the streams are separated wherever the chunks end', () => {
  const bytes = Buffer.concat([frame(1, 'one '), frame(2, 'error'), frame(1, ''), frame(1, 'two')]);
  for (let size = 1; size <= bytes.length; size++) {
    const frames = new AttachFrames();
    const found = { stdout: '', stderr: '' };
    for (let at = 0; at < bytes.length; at += size) {
      const { stdout, stderr } = frames.split(bytes.subarray(at, at + size));
      found.stdout += String(stdout);
      found.stderr += String(stderr);
    }
    assert.deepEqual(found, { stdout: 'one two', stderr: 'error' }, `chunks of ${size} bytes`);
  }
});
