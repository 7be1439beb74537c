/** Tests the axis ticks and gaps of charts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { averaged, roundTicks, withGaps } from './chart-scale.ts';
import { size } from './format.ts';

test('ticks are round and cover the highest value', () => {
  assert.deepEqual(roundTicks(100, false), [0, 25, 50, 75, 100]);
  assert.deepEqual(roundTicks(67, false), [0, 20, 40, 60, 80]);
  assert.deepEqual(roundTicks(9, false), [0, 5, 10]);
  assert.deepEqual(roundTicks(0, false), [0, 1]);
});

test('ticks for bytes are round in binary units', () => {
  const labels = roundTicks(1_000_000, true).map(size);
  assert.deepEqual(labels, ['0 B', '256 KiB', '512 KiB', '768 KiB', '1 MiB']);
});

test('a period without samples interrupts the lines', () => {
  assert.deepEqual(withGaps([0, 10, 100], [[1, 2, 3]], 50), [
    [0, 10, 99, 100],
    [1, 2, null, 3],
  ]);
});

test('the samples of a step are averaged, without the missing ones', () => {
  assert.deepEqual(averaged([0, 5, 9, 12, 35], [[0, 100, null, null, 7]], 10), {
    atMs: [9, 12, 35],
    series: [[50, null, 7]],
  });
});
