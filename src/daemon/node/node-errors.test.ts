import assert from 'node:assert/strict';
import { test } from 'node:test';
import { calmly } from './node.ts';

test('what is asked for without end is done at once, and then once per pause', () => {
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
  const ask = calmly(clock, 250, () => {
    done += 1;
    if (done === 2) throw new Error('once');
  });
  ask();
  assert.equal(done, 1);
  for (let asked = 0; asked < 1000; asked++) ask();
  assert.equal(done, 1);
  assert.throws(() => timers.shift()?.(), /once/);
  assert.equal(done, 2);
  ask();
  timers.shift()?.();
  assert.equal(done, 3);
  timers.shift()?.();
  assert.deepEqual([done, timers.length], [3, 0]);
});
