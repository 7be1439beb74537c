import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CircuitBreaker } from './remote-memory.ts';

test('after three failures in a row it is shut, and longer each time until something works', () => {
  const breaker = new CircuitBreaker();
  const fail = () => {
    breaker.failed(0);
    return breaker.shutMs(0);
  };
  assert.deepEqual([fail(), fail()], [0, 0]);
  breaker.worked();
  const shut = Array.from({ length: 10 }, fail);
  assert.deepEqual(shut, [0, 0, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000, 30_000]);
  assert.deepEqual([breaker.shutMs(29_000), breaker.shutMs(30_000)], [1000, 0]);
  breaker.worked();
  assert.equal(fail(), 30_000, 'what was said is not taken back');
  breaker.failed(40_000);
  assert.equal(breaker.shutMs(40_000), 0);
});
