/** Tests Lifeguard's dynamic suspicion timeout. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Suspicion } from './rumours.ts';
import { Timers } from './timers.ts';

const times = { confirmationsWanted: 3, minMs: 2000, maxMs: 30_000 };

/** Returns the timeout in ms if the given nodes confirm the suspicion immediately. */
function lengthMs(confirmations: readonly string[], given = times): number {
  const timers = new Timers(() => {});
  timers.advance(0);
  let endedAt = -1;
  const suspicion = new Suspicion(timers, 'me', given, () => {
    endedAt = timers.now;
  });
  for (const from of confirmations) suspicion.confirm(from);
  while (timers.wakeAt() !== Infinity) timers.advance(timers.wakeAt());
  return endedAt;
}

test('the timeout shrinks with each confirmation as in memberlist', () => {
  // Values from memberlist's tests: k = 3, min = 2 s, max = 30 s.
  assert.equal(lengthMs([]), 30_000);
  assert.equal(Math.floor(lengthMs(['a'])), 16_000);
  assert.equal(Math.floor(lengthMs(['a', 'b'])), 7810);
  assert.equal(lengthMs(['a', 'b', 'c']), 2000);
});

test('duplicate and surplus confirmations are ignored', () => {
  assert.equal(lengthMs(['me', 'me']), 30_000);
  assert.equal(Math.floor(lengthMs(['a', 'a', 'me'])), 16_000);
  const timers = new Timers(() => {});
  const suspicion = new Suspicion(timers, 'me', times, () => {});
  assert.deepEqual(
    ['a', 'a', 'b', 'c', 'd'].map((from) => suspicion.confirm(from)),
    [true, false, true, true, false],
  );
});

test('the timeout starts at the minimum if no confirmations are expected', () => {
  assert.equal(lengthMs([], { ...times, confirmationsWanted: 0 }), 2000);
});
