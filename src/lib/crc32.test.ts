import assert from 'node:assert/strict';
import test from 'node:test';
import { crc32 as zlibCrc32 } from 'node:zlib';
import * as fc from '../../tests/support/properties.ts';
import { crc32 } from './bytes.ts';

test('crc32 is the one of zlib', () => {
  fc.assert(
    fc.property(fc.uint8Array(), (bytes) => {
      assert.equal(crc32(bytes), zlibCrc32(bytes));
    }),
  );
});
