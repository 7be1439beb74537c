/** Tests the axes of the scatter plot. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { linearAxis, parameterAxis } from './scatter.ts';

test('a linear axis has round ticks, and holds every value', () => {
  assert.deepEqual(linearAxis([0.71, 0.93]).ticks, [0.7, 0.75, 0.8, 0.85, 0.9, 0.95]);
  for (const values of [[0], [5, 5], [-3, 1e6], [1e-9, 2e-9], [-1.7e308, 1.7e308], [5e-324]]) {
    const { placeOf } = linearAxis(values);
    for (const value of values)
      assert.ok(placeOf(value) >= 0 && placeOf(value) <= 100, String(values));
  }
});

test('a few parameters are evenly spaced, and many texts get few labels', () => {
  assert.deepEqual(
    [0.001, 0.01, 0.1, 1].map(parameterAxis([1, 0.001, 0.1, 0.01]).placeOf),
    [12.5, 37.5, 62.5, 87.5],
  );
  const files = Array.from({ length: 100 }, (_, at) => `f${at}`);
  assert.deepEqual(parameterAxis(files).ticks.slice(0, 2), ['f0', 'f13']);
});
