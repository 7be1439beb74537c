/** Tests of splitting task output into complete UTF-8 characters. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { type EncodedLogChunk, Utf8Chunker } from './logs.ts';

function bytesOf({ text, base64 }: EncodedLogChunk): Buffer {
  return text === undefined ? Buffer.from(base64 ?? '', 'base64') : Buffer.from(text);
}

/** Splits the bytes at the given positions and pushes each part. */
function pushInParts(bytes: Buffer, cuts: readonly number[]): EncodedLogChunk[] {
  const chunks = new Utf8Chunker();
  const offsets = [...cuts.map((cut) => cut % (bytes.length + 1)), 0, bytes.length].toSorted(
    (a, b) => a - b,
  );
  const emitted = offsets.flatMap((from, at) =>
    chunks.push(from, bytes.subarray(from, offsets[at + 1] ?? bytes.length)),
  );
  return [...emitted, ...chunks.flush()];
}

test('any bytes, split anywhere, come out unchanged, in order and without gaps', async () => {
  await fc.assert(
    fc.property(
      fc.oneof(
        fc.uint8Array(),
        fc.string({ unit: 'binary' }).map((text) => Buffer.from(text)),
      ),
      fc.array(fc.nat(), { maxLength: 6 }),
      (content, cuts) => {
        const bytes = Buffer.from(content);
        let offset = 0;
        for (const chunk of pushInParts(bytes, cuts)) {
          assert.equal(chunk.offset, offset);
          offset += bytesOf(chunk).length;
        }
        assert.deepEqual(Buffer.concat(pushInParts(bytes, cuts).map(bytesOf)), bytes);
      },
    ),
  );
});

test('valid UTF-8 is returned as text wherever it is split', async () => {
  await fc.assert(
    fc.property(
      fc.string({ unit: 'binary' }),
      fc.array(fc.nat(), { maxLength: 6 }),
      (text, cuts) => {
        const chunks = pushInParts(Buffer.from(text), cuts);
        assert.ok(chunks.every((chunk) => chunk.text !== undefined));
        assert.equal(chunks.map((chunk) => chunk.text).join(''), Buffer.from(text).toString());
      },
    ),
  );
});

test('a gap flushes the buffered bytes as base64', () => {
  const chunks = new Utf8Chunker();
  assert.deepEqual(chunks.push(0, Buffer.from([0x61, 0xe2, 0x82])), [{ offset: 0, text: 'a' }]);
  assert.equal(chunks.offset, 1);
  assert.deepEqual(chunks.push(100, Buffer.from('b')), [
    { offset: 1, base64: '4oI=' },
    { offset: 100, text: 'b' },
  ]);
  assert.equal(chunks.offset, 101);
});
