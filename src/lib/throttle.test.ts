/** Tests for `throttle`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { throttle } from './throttle.ts';

test('a throttled function runs immediately, and then once per interval', () => {
  const timers: (() => void)[] = [];
  const clock = {
    now: () => 0,
    wallNow: () => 0,
    after: (_delayMs: number, callback: () => void) => {
      timers.push(callback);
      return () => {};
    },
  };
  let done = 0;
  const call = throttle(clock, 250, () => {
    done += 1;
    if (done === 2) throw new Error('once');
  });
  call();
  assert.equal(done, 1);
  for (let i = 0; i < 1000; i++) call();
  assert.equal(done, 1);
  assert.throws(() => timers.shift()?.(), /once/);
  assert.equal(done, 2);
  call();
  timers.shift()?.();
  assert.equal(done, 3);
  timers.shift()?.();
  assert.deepEqual([done, timers.length], [3, 0]);
});
