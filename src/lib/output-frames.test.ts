/** Tests the multiplexing of stdout and stderr. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeFrame, FrameDecoder } from './output-frames.ts';

test('frames are decoded in pieces of any size', () => {
  const encoded = Buffer.concat([
    encodeFrame({ stream: 'stdout', bytes: Buffer.from('one\r\n\0') }),
    encodeFrame({ stream: 'stderr', bytes: Buffer.from('') }),
    encodeFrame({ stream: 'stderr', bytes: Buffer.from('two') }),
    encodeFrame({ stream: 'stdout', bytes: Buffer.from('three') }),
  ]);
  for (let size = 1; size <= encoded.length; size++) {
    const decoder = new FrameDecoder();
    const text = { stdout: '', stderr: '' };
    for (let at = 0; at < encoded.length; at += size)
      for (const { stream, bytes } of decoder.decode(encoded.subarray(at, at + size)))
        text[stream] += Buffer.from(bytes).toString();
    assert.deepEqual(text, { stdout: 'one\r\n\0three', stderr: 'two' });
  }
});

test('output without frames is rejected', () => {
  assert.throws(() => [...new FrameDecoder().decode(Buffer.from('plain text'))], /malformed/);
});
