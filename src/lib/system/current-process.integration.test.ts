/** Tests for garbage collection in idle processes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { createSystemClock } from './clock.ts';
import { returnIdleMemory } from './current-process.ts';

test('an idle process releases the heap that a burst of work left behind', async () => {
  let burst: object[] = Array.from({ length: 2_000_000 }, (_, index) => ({ index }));
  const burstBytes = process.memoryUsage().heapTotal;
  assert.ok(burst.length > 0 && burstBytes > 40e6);
  burst = [];
  // Shorten the check interval. The process is still idle between checks.
  const clock = createSystemClock();
  const stop = returnIdleMemory({
    ...clock,
    after: (_delayMs, callback) => clock.after(50, callback),
  });
  while (process.memoryUsage().heapTotal > burstBytes / 2) await delay(50);
  stop();
});
