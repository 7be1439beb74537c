/** Tests for garbage collection in idle processes. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';

/**
 * Exits once its heap has shrunk. The check interval is shortened, and the process is idle between checks.
 */
const program = `
  import assert from 'node:assert/strict';
  import { createSystemClock } from ${JSON.stringify(import.meta.resolve('./clock.ts'))};
  import { returnIdleMemory } from ${JSON.stringify(import.meta.resolve('./current-process.ts'))};
  let burst = Array.from({ length: 2_000_000 }, (_, index) => ({ index }));
  const burstBytes = process.memoryUsage().heapTotal;
  assert.ok(burst.length > 0 && burstBytes > 40e6);
  burst = [];
  const clock = createSystemClock();
  const stop = returnIdleMemory({ ...clock, after: (_, callback) => clock.after(50, callback) });
  while (process.memoryUsage().heapTotal > burstBytes / 2) await Bun.sleep(50);
  stop();
`;

test('an idle process releases the heap that a burst of work left behind', () => {
  // The test runner's own process also has the heap and the timers of other test files.
  const { status, stderr } = spawnSync(process.execPath, ['--eval', program], {
    encoding: 'utf8',
    timeout: 60_000,
  });
  assert.equal(status, 0, stderr || 'the heap did not shrink');
});
