/** Tests the LZW codec against vectors from Go and with random input. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import * as fc from '../../../../../../tests/support/properties.ts';
import { compressLzw, decompressLzw } from './compression.ts';

/** Output of Go 1.19's compress/lzw (LSB, 8) for `sample(length, mask)`. */
const vectors = [
  { length: 0, mask: 255, compressedBytes: 3, crc: 979561469, hex: '000302' },
  { length: 1, mask: 255, compressedBytes: 4, crc: 426085854, hex: '00790404' },
  { length: 5, mask: 255, compressedBytes: 8, crc: 2417730451, hex: '00797809448b4140' },
  { length: 300, mask: 255, compressedBytes: 345, crc: 1114213184 },
  { length: 300, mask: 3, compressedBytes: 144, crc: 3445287828 },
  { length: 6000, mask: 255, compressedBytes: 8060, crc: 2925826757 },
  { length: 6000, mask: 3, compressedBytes: 1913, crc: 3957293634 },
  { length: 40000, mask: 255, compressedBytes: 54661, crc: 98073802 },
  { length: 40000, mask: 3, compressedBytes: 12027, crc: 1221515826 },
];

/** Deterministic bytes from a linear congruential generator. */
function sample(length: number, mask: number): Uint8Array {
  let state = 1;
  return Uint8Array.from({ length }, () => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return (state >>> 24) & mask;
  });
}

test('compresses to the same bytes as Go, and decompresses them', () => {
  for (const { length, mask, compressedBytes, crc, hex } of vectors) {
    const plain = sample(length, mask);
    const compressed = compressLzw(plain);
    assert.equal(compressed.length, compressedBytes);
    assert.equal(crc32(compressed), crc);
    if (hex !== undefined) assert.equal(Buffer.from(compressed).toString('hex'), hex);
    assert.deepEqual(decompressLzw(compressed, length), plain);
  }
});

test('arbitrary bytes round-trip', async () => {
  const anything = fc.oneof(
    fc.uint8Array({ maxLength: 20_000 }),
    fc.uint8Array({ min: 1, max: 3, maxLength: 20_000 }),
  );
  await fc.assert(
    fc.property(anything, (plain) => {
      assert.deepEqual(decompressLzw(compressLzw(plain), plain.length), plain);
    }),
  );
});

test('rejects a decompression bomb at the size limit', () => {
  const bomb = compressLzw(new Uint8Array(10_000_000));
  assert.ok(bomb.length < 30_000);
  assert.equal(decompressLzw(bomb, 1 << 20), undefined);
});

test('rejects truncated input', () => {
  const compressed = compressLzw(sample(300, 255));
  for (let end = 0; end < compressed.length - 1; end++) {
    assert.equal(decompressLzw(compressed.subarray(0, end), 1000), undefined);
  }
});

test('never throws or exceeds the size limit on arbitrary input', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 2000 }), (garbage) => {
      const plain = decompressLzw(garbage, 5000);
      assert.ok(plain === undefined || plain.length <= 5000);
    }),
  );
});
