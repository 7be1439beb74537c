/** Tests for hex conversion and byte comparison. */
import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { equalBytes, fromHex, toHex } from './bytes.ts';

test('hex round-trips, and invalid hex is rejected', async () => {
  await fc.assert(
    fc.property(fc.uint8Array(), (bytes) => assert.deepEqual(fromHex(toHex(bytes)), bytes)),
  );
  for (const text of ['0', 'zz', '0x12', '1 ']) assert.equal(fromHex(text), undefined);
});

test('equalBytes is true only for identical arrays', async () => {
  const bytes = fc.uint8Array({ maxLength: 3, max: 1 });
  await fc.assert(
    fc.property(bytes, bytes, (a, b) => assert.equal(equalBytes(a, b), toHex(a) === toHex(b))),
  );
});
