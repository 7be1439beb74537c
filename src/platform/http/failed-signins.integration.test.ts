/** Tests of `FailedSignins`, the per-address throttle for invalid credentials. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { MusterError } from '../../lib/errors.ts';
import { FailedSignins } from './signin-throttle.ts';

function setup() {
  const clock = new ManualClock();
  const failed = new FailedSignins(clock);
  const fails = (address: string, times: number) => {
    for (let i = 0; i < times; i++) failed.count(address);
  };
  return { clock, failed, fails };
}

test('an address is locked out for thirty seconds after its fifth failure', () => {
  const { clock, failed, fails } = setup();
  fails('192.0.2.1', 5);
  clock.advance(10_000);
  assert.throws(() => failed.count('192.0.2.1'), {
    code: 'RESOURCE_EXHAUSTED',
    retryAfterSeconds: 20,
  });
  clock.advance(20_000);
  fails('192.0.2.1', 5);
  assert.throws(() => failed.count('192.0.2.1'));
});

test('addresses are counted separately, except within one IPv6 network', () => {
  const { failed, fails } = setup();
  fails('192.0.2.1', 5);
  fails('192.0.2.2', 5);
  fails('2001:db8:1:2::1', 3);
  fails('2001:db8:1:2:ffff:0:0:9', 2);
  assert.throws(() => failed.count('2001:db8:1:2::abcd'));
  fails('2001:db8:1:3::1', 5);
  fails('::1', 5);
  assert.throws(() => failed.count('::1'));
});

test('the failure count resets after ten minutes', () => {
  const { clock, fails } = setup();
  fails('192.0.2.1', 4);
  clock.advance(600_000);
  fails('192.0.2.1', 5);
});

test('the number of tracked addresses is bounded', () => {
  const { failed, fails } = setup();
  fails('192.0.2.1', 5);
  for (let i = 0; i < 10_001; i++) failed.count(`host-${i}`);
  fails('192.0.2.1', 5);
});

test('guard counts only authentication failures, and skips the work during a lockout', async () => {
  const { failed } = setup();
  let started = 0;
  const failWith = (code: 'UNAUTHENTICATED' | 'INTERNAL') => () => {
    started += 1;
    return Promise.reject(new MusterError(code, 'no'));
  };
  for (let i = 0; i < 9; i++) {
    await assert.rejects(failed.guard('192.0.2.1', failWith('INTERNAL')), { code: 'INTERNAL' });
  }
  for (let i = 0; i < 5; i++) {
    await assert.rejects(failed.guard('192.0.2.1', failWith('UNAUTHENTICATED')));
  }
  await assert.rejects(failed.guard('192.0.2.1', failWith('UNAUTHENTICATED')), {
    code: 'RESOURCE_EXHAUSTED',
  });
  assert.equal(started, 14);
  assert.equal(await failed.guard('192.0.2.2', async () => 'in'), 'in');
});

test('a node that forges addresses is still throttled, and other nodes are unaffected', async () => {
  const { clock, failed } = setup();
  for (let address = 0; address < 25; address++) failed.count(`10.0.0.${address} via rogue`);
  assert.throws(() => failed.count('10.0.0.99 via rogue'), { code: 'RESOURCE_EXHAUSTED' });
  failed.count('10.0.0.99 via nas');
  failed.count('10.0.0.99');
  clock.advance(30_000);
  const waiting = Array.from({ length: 25 }, (_, address) =>
    failed.attempt(`10.0.1.${address} via rogue`, () => new Promise(() => {})),
  );
  await assert.rejects(failed.attempt('10.0.1.99 via rogue', async () => 'in'));
  assert.equal(waiting.length, 25);
});
