/** Pauses and resumes the processes of an attempt. */

import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import { sendSignal } from '../../lib/system/process-table.ts';
import type { Runtime } from '../runtimes/runtime.ts';
import type { Attempt } from './attempt.ts';

/** Pausing takes several rounds, because processes can fork while others are being stopped. */
const roundsMax = 20;
/** Interval and maximum number of polls while waiting for a process to stop. */
const startPollMs = 50;
const pollsMax = 200;

/**
 * Stops every process of the attempt. Uses SIGSTOP instead of the cgroup freezer, because it works
 * on every machine and SIGKILL still kills a stopped process.
 */
export async function pauseAttempt(
  runtime: Runtime,
  clock: Clock,
  attempt: Attempt,
): Promise<void> {
  for (let round = 0, polls = 0; round < roundsMax && polls < pollsMax && !attempt.hasEnded; ) {
    const all = await runtime.processes(attempt);
    const running = all.filter(({ isStopped }) => !isStopped);
    for (const { pid } of running) sendSignal(pid, 'SIGSTOP');
    if (running.length > 0) round += 1;
    else if (all.length > 0) return;
    else {
      // The command is about to start or has just exited.
      polls += 1;
      await pause(clock, startPollMs);
    }
  }
}

/** Resumes a paused attempt. One round is enough, because stopped processes cannot fork. */
export async function resumeAttempt(runtime: Runtime, attempt: Attempt): Promise<void> {
  for (const { pid } of await runtime.processes(attempt)) sendSignal(pid, 'SIGCONT');
}
