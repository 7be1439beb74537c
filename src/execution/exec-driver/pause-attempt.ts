/** Pauses, resumes and kills an attempt: through its cgroup, or with signals on a node without cgroup v2. */

import { isSandboxed } from '../../domain/runtimes/isolation.ts';
import { sendKill, setFrozen } from '../../lib/linux/cgroup-freezer.ts';
import { cgroupOf } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import type { Runtime } from '../runtimes/runtime.ts';
import { keepFrozen } from '../volumes/freezer.ts';
import type { Attempt } from './attempt.ts';

/** Pausing with signals takes several rounds, because processes can fork while others are being stopped. */
const roundsMax = 20;
/** Interval and maximum number of polls while waiting for a process to stop. */
const startPollMs = 50;
const pollsMax = 200;

/** Rejects with the OS error if a process may be left in the other state. */
export async function setAttemptPaused(
  runtime: Runtime,
  clock: Clock,
  attempt: Attempt,
  isPaused: boolean,
): Promise<void> {
  const { freezer } = attempt.facts;
  if (freezer === undefined) {
    if (isPaused) return await stopProcesses(runtime, clock, attempt);
    // One round is enough, because stopped processes cannot fork.
    for (const { pid } of await runtime.processes(attempt)) signalOrThrow(pid, 'SIGCONT');
    return;
  }
  const directory = await (runtime.ownCgroup?.(attempt, 'wait') ?? freezer);
  if (attempt.hasEnded) return;
  if (directory === undefined) throw new Error('the cgroup of the container was not found');
  if (isPaused) keepFrozen(directory);
  setFrozen(directory, isPaused);
  attempt.frozenGroup = isPaused ? directory : undefined;
  if (!isSandboxed(attempt.facts.record.isolationLevel))
    await setStraysPaused(runtime, attempt, directory, isPaused);
}

/** Without a sandbox, a program can move to another cgroup, as a snap does. */
async function setStraysPaused(
  runtime: Runtime,
  attempt: Attempt,
  directory: string,
  isPaused: boolean,
): Promise<void> {
  for (const { pid } of await runtime.processes(attempt)) {
    if (attempt.hasEnded) return;
    // A process that was stopped while it joined the group must continue too.
    if (!isPaused) signalOrThrow(pid, 'SIGCONT');
    else if (cgroupOf(pid) !== directory) signalOrThrow(pid, 'SIGSTOP');
  }
}

/** Rejects with the OS error if the cgroup cannot be killed. */
export async function killAttempt(runtime: Runtime, attempt: Attempt): Promise<void> {
  const { freezer } = attempt.facts;
  const directory = freezer && (await (runtime.ownCgroup?.(attempt, 'now') ?? freezer));
  try {
    if (directory && !attempt.hasEnded) sendKill(directory);
  } finally {
    // The first process may not have joined the cgroup yet.
    await runtime.signal(attempt, 'SIGKILL');
  }
}

async function stopProcesses(runtime: Runtime, clock: Clock, attempt: Attempt): Promise<void> {
  for (let round = 0, polls = 0; round < roundsMax && !attempt.hasEnded;) {
    const all = await runtime.processes(attempt);
    const running = all.filter(({ isStopped }) => !isStopped);
    for (const { pid } of running) signalOrThrow(pid, 'SIGSTOP');
    if (running.length > 0) round += 1;
    else if (all.length > 0) return;
    else {
      // The command is about to start or has just exited.
      if (++polls === pollsMax) throw new Error('its processes were not found');
      await pause(clock, startPollMs);
    }
  }
}

function signalOrThrow(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'ESRCH')) throw error;
  }
}
