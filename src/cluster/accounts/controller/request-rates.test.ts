/** Tests the counting of requests against the rate limits of keys and accounts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RequestRates } from './request-rates.ts';

function setUp(keyPerMinute: number, accountPerMinute: number) {
  const common = { role: 'viewer', createdAt: 0 } as const;
  const key = {
    ...common,
    id: 'a',
    name: 'ci',
    hash: '',
    expiresAt: null,
    requestsPerMinute: keyPerMinute,
  };
  const user = {
    ...common,
    name: 'ann',
    passwordChangedAt: 0,
    requestsPerMinute: accountPerMinute,
  };
  const time = { nowMs: 0 };
  const clock = { now: () => time.nowMs, wallNow: () => 0, after: () => () => {} };
  return { time, rates: new RequestRates({ byId: () => key }, { find: () => user }, clock) };
}

test('a limit admits a burst of one minute and then refills continuously', () => {
  const { time, rates } = setUp(2, 100);
  const take = () => rates.take('a', 'ann', false);
  assert.deepEqual([take(), take()], [null, null]);
  assert.equal(Math.round(take()?.waitMs ?? 0), 30_000);
  time.nowMs = 30_001;
  assert.deepEqual([take(), take()?.kind], [null, 'key']);
});

test('requests that a key limit rejects do not count against the account', () => {
  const { rates } = setUp(1, 2);
  for (let count = 0; count < 10; count++) rates.take('a', 'ann', false);
  assert.equal(rates.take(null, 'ann', false), null);
  assert.equal(rates.take(null, 'ann', false)?.kind, 'account');
});

test('urgent requests overdraw a limit by at most one minute', () => {
  const { rates } = setUp(2, 100);
  const admitted = Array.from({ length: 10 }, () => rates.take('a', null, true) === null);
  assert.equal(admitted.filter(Boolean).length, 4);
  assert.equal(Math.round(rates.take('a', null, false)?.waitMs ?? 0), 90_000);
});
