/** Tests of `SigninGuard`, the per-account throttle for password guessing. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { MusterError } from '../../lib/errors.ts';
import { FailedSignins, SigninGuard } from './signin-throttle.ts';

function setup() {
  const clock = new ManualClock();
  const guard = new SigninGuard(clock, new FailedSignins(clock));
  const signIn = (address: string, isRight: boolean, isKnownAddress = false) =>
    guard.attempt({ account: 'alice', address, isKnownAddress }, async () => {
      if (!isRight) throw new MusterError('UNAUTHENTICATED', 'incorrect user name or password');
    });
  /**
   * Guesses from each address as fast as the throttle allows. Returns how many guesses were
   * checked.
   */
  const attack = async (addresses: readonly string[], hours: number): Promise<number> => {
    let guesses = 0;
    for (let round = 0; round < hours * 120; round++) {
      for (const address of addresses) {
        for (let tries = 0; tries < 6; tries++) {
          const [tried] = await Promise.allSettled([signIn(address, false)]);
          if (tried.status === 'rejected' && tried.reason.code === 'UNAUTHENTICATED') guesses += 1;
        }
      }
      clock.advance(30_000);
    }
    return guesses;
  };
  return { clock, signIn, attack };
}

const addresses = (count: number) => Array.from({ length: count }, (_, i) => `198.51.100.${i}`);

test('an attacker with a few addresses cannot lock out a user at another address', async () => {
  const { signIn, attack } = setup();
  assert.ok((await attack(addresses(3), 2)) > 40);
  await signIn('192.0.2.7', true);
});

test('a node that forges addresses counts as one address', async () => {
  const { signIn, attack } = setup();
  const forged = addresses(100).map((address) => `${address} via laptop`);
  assert.ok((await attack(forged, 1)) <= 40);
  await signIn('192.0.2.7', true);
});

test('guesses from many addresses are bounded, and do not lock out a signed-in user', async () => {
  const { signIn, attack } = setup();
  assert.equal(await attack(addresses(30), 0.5), 200);
  await assert.rejects(signIn('192.0.2.7', true), { code: 'RESOURCE_EXHAUSTED' });
  await signIn('192.0.2.8', true, true);
  assert.ok((await attack(addresses(30), 2)) <= 400);
});
