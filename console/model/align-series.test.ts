/** Tests the common time axis of charts that compare nodes or replicas. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { alignSeries } from './align-series.ts';

test('a line continues between its samples, but not before its first or through an outage', () => {
  const { lines, times } = alignSeries(
    [
      { label: 'a', atMs: [0, 10, 100], values: [1, 2, 3] },
      { label: 'b', atMs: [5], values: [7] },
    ],
    20,
  );
  assert.deepEqual(times.atMs, [0, 5, 10, 100]);
  assert.deepEqual(
    lines.map(({ values }) => values),
    [
      [1, 1, 2, 3],
      [null, 7, 7, null],
    ],
  );
});
