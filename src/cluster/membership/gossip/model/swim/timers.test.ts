/** Tests timer ordering and stall detection. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../../tests/support/properties.ts';
import { Timers } from './timers.ts';

test('timers fire in order of their deadlines, and cancelled timers do not fire', () => {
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

test('a timer fires at exactly wakeAt despite floating-point rounding', async () => {
  const time = fc.double({ min: 0, max: 1e9, noNaN: true });
  const delay = fc.double({ min: 0, max: 1000, noNaN: true });
  await fc.assert(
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

test('the clock pauses during a stall, and due timers get a grace period', () => {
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
