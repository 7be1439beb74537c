/** Tests for the remote memory client's circuit breaker. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CircuitBreaker } from './remote-memory.ts';

test('the breaker opens after three consecutive failures and backs off until a success', () => {
  const breaker = new CircuitBreaker();
  const fail = () => {
    breaker.recordFailure(0);
    return breaker.remainingOpenMs(0);
  };
  assert.deepEqual([fail(), fail()], [0, 0]);
  breaker.recordSuccess();
  const openTimes = Array.from({ length: 10 }, fail);
  assert.deepEqual(openTimes, [0, 0, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000, 30_000]);
  assert.deepEqual([breaker.remainingOpenMs(29_000), breaker.remainingOpenMs(30_000)], [1000, 0]);
  breaker.recordSuccess();
  assert.equal(fail(), 30_000, 'a success does not shorten the current open period');
  breaker.recordFailure(40_000);
  assert.equal(breaker.remainingOpenMs(40_000), 0);
});
