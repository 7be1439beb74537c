/** Tests for base32 encoding and decoding. */
import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { decodeBase32, encodeBase32 } from './base32.ts';

test('base32 encodes a known example', () => {
  assert.equal(encodeBase32(Buffer.from('foobar')), 'csqpyrk1e8');
});

test('base32 round-trips in upper and lower case', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 80 }), (bytes) => {
      assert.deepEqual(decodeBase32(encodeBase32(bytes)), bytes);
      assert.deepEqual(decodeBase32(encodeBase32(bytes).toUpperCase()), bytes);
    }),
  );
});

test('base32 reads i and l as 1, and o as 0', () => {
  assert.deepEqual(decodeBase32('0111'), decodeBase32('oIlL'));
});

test('base32 rejects non-canonical text and never throws', async () => {
  assert.equal(decodeBase32('u0'), undefined);
  assert.equal(decodeBase32('csqpyrk1e80'), undefined, 'a character too many');
  assert.equal(decodeBase32('csqpyrk1e9'), undefined, 'bits left over');
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) => {
      const bytes = decodeBase32(text);
      const plain = text.toLowerCase().replace(/[il]/g, '1').replaceAll('o', '0');
      if (bytes !== undefined) assert.equal(encodeBase32(bytes), plain);
    }),
  );
});
