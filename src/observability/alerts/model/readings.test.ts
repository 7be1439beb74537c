/** Tests the sliding window counter. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SlidingWindowCounter } from './readings.ts';

test('events count only within the window, to the precision of one bucket', () => {
  const recent = new SlidingWindowCounter(900, 15);
  for (const atMs of [1000, 1000, 1300, 1800]) recent.add(atMs);
  assert.equal(recent.count(1800), 4);
  assert.equal(recent.count(1000 + 900 - 40), 2);
  assert.equal(recent.count(2300), 1);
  assert.equal(recent.count(1e9), 0);
  recent.add(1e9);
  assert.equal(recent.count(1e9), 1);
});
