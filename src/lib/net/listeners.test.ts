/** Tests the throttle for failed authentication. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { limits } from '../limits.ts';
import { AuthThrottle } from './listeners.ts';

function testThrottle() {
  const clock = new ManualClock();
  const throttle = new AuthThrottle(clock);
  const checked: string[] = [];
  const present = (address: string, isRejected: boolean) =>
    throttle.run(address, (finish) => {
      checked.push(address);
      finish(isRejected);
    });
  return { clock, checked, present };
}

test('valid credentials are not throttled', () => {
  const { checked, present } = testThrottle();
  for (let count = 0; count < 1000; count++) present('192.0.2.1', false);
  assert.equal(checked.length, 1000);
});

test('guesses from one IPv6 prefix are checked at a fixed rate, and a cancelled one is never checked', () => {
  const { clock, checked, present } = testThrottle();
  const cancels = Array.from({ length: 100 }, (_, host) => present(`2001:db8::${host}`, true));
  assert.equal(checked.length, limits.authChecksPerAddressMax);
  clock.advance(limits.authFailureDelayMs);
  assert.equal(checked.length, 2 * limits.authChecksPerAddressMax);
  for (const cancel of cancels) cancel();
  clock.advance(limits.authFailureDelayMs);
  assert.equal(checked.length, 2 * limits.authChecksPerAddressMax);
});

test('guesses from many addresses are limited in total, and another address gets its turn', () => {
  const { clock, checked, present } = testThrottle();
  for (let count = 0; count < 10_000; count++) present(`192.0.2.${count % 100}`, true);
  present('198.51.100.1', false);
  assert.equal(checked.length, limits.authChecksMax);
  clock.advance(limits.authFailureDelayMs);
  assert.ok(checked.includes('198.51.100.1'));
});
