/** Tests for byte array allocation and concatenation. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { allocateBytes, concatBytes } from './bytes.ts';

test('concatBytes preserves order', () => {
  const joined = concatBytes(Uint8Array.of(1, 2), new Uint8Array(), Uint8Array.of(3));
  assert.deepEqual(joined, Uint8Array.of(1, 2, 3));
});

test('arrays from one slab do not overlap, and long arrays get their own buffer', () => {
  const short = Array.from({ length: 100 }, (_, index) => allocateBytes(index * 7).fill(index));
  for (const [index, array] of short.entries()) {
    assert.deepEqual(array, new Uint8Array(index * 7).fill(index));
  }
  assert.equal(allocateBytes(1025).buffer.byteLength, 1025);
});
