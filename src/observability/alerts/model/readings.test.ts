/** Tests the sliding window counter and the readings of the virtual IP. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SlidingWindowCounter, virtualIpReadings } from './readings.ts';

test('events count only within the window, to the precision of one bucket', () => {
  const recent = new SlidingWindowCounter(900, 15);
  for (const atMs of [1000, 1000, 1300, 1800]) recent.add(atMs);
  assert.equal(recent.count(1800), 4);
  assert.equal(recent.count(1000 + 900 - 40), 2);
  assert.equal(recent.count(2300), 1);
  assert.equal(recent.count(1e9), 0);
  recent.add(1e9);
  assert.equal(recent.count(1e9), 1);
});

test('a virtual IP is lost if all of its candidates stand by', () => {
  const valuesOf = (...states: readonly string[]) =>
    virtualIpReadings(
      states.map((state) => ({ virtualIp: `10.0.0.9: ${state}` })),
      false,
    ).map(({ value }) => value);
  assert.deepEqual(valuesOf('standby', 'held'), [0]);
  assert.deepEqual(valuesOf('standby', 'standby'), [1]);
  assert.deepEqual(valuesOf('no gateway runs until a service has a port'), []);
});
