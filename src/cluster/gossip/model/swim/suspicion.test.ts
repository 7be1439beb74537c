import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Suspicion } from './rumours.ts';
import { Timers } from './timers.ts';

const times = { confirmationsWanted: 3, minMs: 2000, maxMs: 30_000 };

/** When it ends, in ms, given who confirms it at once. */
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

test('it shrinks with each confirmation to the figures of memberlist', () => {
  // From memberlist's own tests: k 3, 2 s to 30 s.
  assert.equal(lengthMs([]), 30_000);
  assert.equal(Math.floor(lengthMs(['a'])), 16_000);
  assert.equal(Math.floor(lengthMs(['a', 'b'])), 7810);
  assert.equal(lengthMs(['a', 'b', 'c']), 2000);
});

test('the same accuser counts once, and none more than needed', () => {
  assert.equal(lengthMs(['me', 'me']), 30_000);
  assert.equal(Math.floor(lengthMs(['a', 'a', 'me'])), 16_000);
  const timers = new Timers(() => {});
  const suspicion = new Suspicion(timers, 'me', times, () => {});
  assert.deepEqual(
    ['a', 'a', 'b', 'c', 'd'].map((from) => suspicion.confirm(from)),
    [true, false, true, true, false],
  );
});

test('without anybody to confirm, it is short from the start', () => {
  assert.equal(lengthMs([], { ...times, confirmationsWanted: 0 }), 2000);
});
