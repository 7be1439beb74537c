/** Tests exponential backoff. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backoffMs, nextBackoffMs, withJitter } from './backoff.ts';

test('the delay doubles up to its limit, for any number of retries', () => {
  const delays = [-1, 0, 1, 2, 3, 5000].map((retries) =>
    backoffMs({ firstMs: 100, maxMs: 500 }, retries),
  );
  assert.deepEqual(delays, [100, 100, 200, 400, 500, 500]);
  assert.equal(backoffMs({ firstMs: 0, maxMs: 500 }, 5000), 0);
});

test('the next delay follows from the previous one', () => {
  const delays = [0, 100, 400].map((ms) => nextBackoffMs({ firstMs: 100, maxMs: 500 }, ms));
  assert.deepEqual(delays, [100, 200, 500]);
});

test('jitter keeps between half and all of a delay', () => {
  assert.deepEqual(
    [0, 0.5, 1].map((fraction) => withJitter(1000, fraction)),
    [500, 750, 1000],
  );
});
