/** Tests how the health check of an untrusted image is read. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { imageCheckOf } from './image-check.ts';

test('a shell test runs in the shell of the image, and NONE is no check', () => {
  const Healthcheck = { Test: ['CMD-SHELL', 'a || b'], Interval: 5e9, Timeout: 0 };
  assert.deepEqual(imageCheckOf({ Healthcheck }), {
    command: ['/bin/sh', '-c', 'a || b'],
    interval_ms: 5000,
  });
  assert.deepEqual(imageCheckOf({ Healthcheck, Shell: ['bash', '-ec'] }), {
    command: ['bash', '-ec', 'a || b'],
    interval_ms: 5000,
  });
  for (const none of [undefined, null, {}, { Test: null }, { Test: [] }, { Test: ['NONE'] }])
    assert.equal(imageCheckOf({ Healthcheck: none }), null);
});

test('the values of a hostile image are bounded or rejected', () => {
  const extreme = {
    Interval: 1,
    Timeout: 1e300,
    StartPeriod: 9e18,
    StartInterval: -1,
    Retries: 1e9,
  };
  assert.deepEqual(imageCheckOf({ Healthcheck: { Test: ['CMD', 'a'], ...extreme } }), {
    command: ['a'],
    interval_ms: 1000,
    timeout_ms: 600_000,
    start_period_ms: 3_600_000,
    retries: 1000,
  });
  const tests = ['a', [1], ['RUN', 'a'], ['CMD'], ['CMD', 'a\0'], ['CMD', 'a'.repeat(20_000)]];
  for (const Test of tests) assert.ok('problem' in (imageCheckOf({ Healthcheck: { Test } }) ?? {}));
});
