import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { createSystemClock } from './clock.ts';
import { returnIdleMemory } from './current-process.ts';

test('a process that has become idle gives back the heap of its burst', async () => {
  let burst: object[] = Array.from({ length: 2_000_000 }, (_, index) => ({ index }));
  const burstBytes = process.memoryUsage().heapTotal;
  assert.ok(burst.length > 0 && burstBytes > 40e6);
  burst = [];
  // A clock that is in a hurry: between two looks the process is idle all the same.
  const clock = createSystemClock();
  const stop = returnIdleMemory({
    ...clock,
    after: (_delayMs, callback) => clock.after(50, callback),
  });
  while (process.memoryUsage().heapTotal > burstBytes / 2) await delay(50);
  stop();
});
