/** Tests for parsing sizes and durations in forms. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { durationOf, sizeOf } from './amounts.ts';

test('sizes and durations use the same syntax as the CLI', () => {
  assert.deepEqual(['8g', '512 MiB', '500MB', '1024', 'x', ''].map(sizeOf), [
    8 * 2 ** 30,
    512 * 2 ** 20,
    500_000_000,
    1024,
    null,
    null,
  ]);
  assert.deepEqual(['90', '5m', '1h 30m', '100ms', '1.5h', '1w'].map(durationOf), [
    90_000,
    300_000,
    5_400_000,
    100,
    5_400_000,
    null,
  ]);
});
