import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import { Timers } from './timers.ts';

test('callbacks run in the order of their times, and cancelled ones do not', () => {
  const timers = new Timers(() => {});
  const ran: string[] = [];
  timers.advance(1000);
  timers.after(50, () => ran.push('late'));
  timers.after(10, () => ran.push('cancelled')).cancel();
  timers.after(20, () => ran.push('early'));
  assert.equal(timers.wakeAt(), 1020);
  timers.advance(1060);
  assert.deepEqual(ran, ['early', 'late']);
  assert.equal(timers.wakeAt(), Infinity);
});

test('a callback due at the very time of the wake-up runs then, whatever the fractions', () => {
  const time = fc.double({ min: 0, max: 1e9, noNaN: true });
  const delay = fc.double({ min: 0, max: 1000, noNaN: true });
  fc.assert(
    fc.property(time, fc.array(delay, { minLength: 1, maxLength: 20 }), (start, delays) => {
      const timers = new Timers(() => {});
      timers.advance(start);
      let ran = 0;
      for (const delayMs of delays) timers.after(delayMs, () => (ran += 1));
      for (let wakes = 0; timers.wakeAt() !== Infinity; wakes++) {
        assert.ok(wakes < delays.length);
        timers.advance(timers.wakeAt());
      }
      assert.equal(ran, delays.length);
    }),
  );
});

test('while the process stands still the time does, and what came meanwhile is read first', () => {
  const stalls: number[] = [];
  const timers = new Timers((stallMs) => stalls.push(stallMs));
  let isDue = false;
  timers.advance(0);
  timers.after(500, () => {
    isDue = true;
  });
  timers.advance(10_000);
  assert.deepEqual(stalls, [9500]);
  assert.equal(isDue, false);
  assert.equal(timers.now, 400);
  assert.equal(timers.wakeAt(), 10_100);
  timers.advance(10_100);
  assert.equal(isDue, true);
});
