/** Tests the threshold at which a node's clock drift counts as wrong. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isClockInSync } from '../../../../cli/nodes/views.ts';

test('a drift of up to five seconds is acceptable, and an unknown drift gives null', () => {
  assert.deepEqual([5, -5, 5.001, -6, null].map(isClockInSync), [true, true, false, false, null]);
});
