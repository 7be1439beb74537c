/** Tests for CPU pinning. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { CpuPins, parseCpuList } from './cpu-pins.ts';

test('attempts get separate processors while any are free', () => {
  const pins = new CpuPins([0, 1, 4, 5]);
  pins.keep('earlier', [0]);
  assert.deepEqual(pins.take('a', 2), [1, 4]);
  assert.deepEqual(pins.take('b', 1), [5]);
  assert.deepEqual(pins.take('c', 2), [0, 1]);
  pins.release('b');
  assert.deepEqual(pins.take('d', 1), [5]);
});

test('attempts with fractional CPUs or all CPUs are not pinned', () => {
  const pins = new CpuPins([0, 1]);
  for (const cpus of [undefined, 0.5, 1.5, 2, 64]) assert.equal(pins.take('a', cpus), undefined);
  assert.equal(new CpuPins([]).take('a', 1), undefined);
});

test('the kernel’s CPU list format is parsed', () => {
  assert.deepEqual(parseCpuList('0-2,5,8-9'), [0, 1, 2, 5, 8, 9]);
  assert.deepEqual(parseCpuList(''), []);
});
