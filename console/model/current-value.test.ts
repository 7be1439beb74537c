/** Tests for the values in a chart's legend. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { currentValue } from './current-value.ts';

test('the last value of a line that has ended is not shown as current', () => {
  const at = (toMs: number, gapMs = 60_000) =>
    currentValue([90, 97, null], [0, 5000], { toMs, gapMs });
  assert.deepEqual([at(10_000), at(80_000), at(80_000, Infinity)], [97, null, 97]);
  assert.equal(currentValue([], [], { toMs: 0, gapMs: Infinity }), null);
});
