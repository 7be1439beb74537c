/** Tests the counting and timing of memory requests. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { commands, memoryErrors } from './frames.ts';
import { RequestStats, RequestTimer } from './request-stats.ts';

test('each region request is timed once, until the turn that completes it', () => {
  let nowMs = 0;
  const stats = new RequestStats(() => nowMs);
  const timer = new RequestTimer(stats);
  for (const command of [commands.READ, commands.READ, commands.WRITE]) timer.begin(command);
  nowMs = 1;
  timer.endTurn(true);
  nowMs = 500;
  timer.endTurn(true);
  nowMs = 2000;
  timer.begin(commands.PROC_WAIT);
  timer.endTurn(true);
  nowMs = 60_000;
  timer.endTurn(false);
  stats.countError(memoryErrors.NOTFOUND);
  assert.deepEqual(stats.counts, {
    requests: { READ: 2, WRITE: 1, PROC_WAIT: 1 },
    errors: { NOTFOUND: 1 },
    durations: [0, 0, 2, 0, 0, 0, 0, 1, 0, 0],
    seconds: 2.002,
  });
});
