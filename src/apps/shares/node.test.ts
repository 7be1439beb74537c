/** Tests how long a launch waits for a serving node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { withRetries } from './node.ts';

function requestExport(failureMs: number, readyAtMs: number): Promise<void> {
  let nowMs = 0;
  const clock: Clock = {
    now: () => nowMs,
    wallNow: () => nowMs,
    after(delayMs, callback) {
      nowMs += delayMs;
      callback();
      return () => {};
    },
  };
  return withRetries(clock, async () => {
    if (nowMs >= readyAtMs) return;
    nowMs += failureMs;
    throw new MusterError('UNAVAILABLE', 'no export');
  });
}

test('a launch outlasts the slow start of a server, but not refusals or lasting silence', async () => {
  await requestExport(10_000, 40_000);
  await assert.rejects(requestExport(1, 40_000), /no export/);
  await assert.rejects(requestExport(10_000, 120_000), /no export/);
});
