/** Tests for the remote memory client's circuit breaker. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CircuitBreaker } from './remote-memory.ts';

test('the breaker opens after three consecutive failures and backs off until a success', () => {
  const breaker = new CircuitBreaker();
  const fail = () => {
    breaker.failed(0);
    return breaker.shutMs(0);
  };
  assert.deepEqual([fail(), fail()], [0, 0]);
  breaker.worked();
  const openTimes = Array.from({ length: 10 }, fail);
  assert.deepEqual(openTimes, [0, 0, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000, 30_000]);
  assert.deepEqual([breaker.shutMs(29_000), breaker.shutMs(30_000)], [1000, 0]);
  breaker.worked();
  assert.equal(fail(), 30_000, 'a success does not shorten the current open period');
  breaker.failed(40_000);
  assert.equal(breaker.shutMs(40_000), 0);
});
