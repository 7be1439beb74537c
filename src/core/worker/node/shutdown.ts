/** The two ways to end all attempts of a node: killing them at once, and stopping them in order. */

import { noResources } from '../../scheduler/placement/candidate.ts';
import { orderedStopMsMax, stopAllMsMax } from '../model/stop-order.ts';
import type { ActiveAttempts } from './active-attempts.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import type { WorkerDeps } from './worker-deps.ts';

/**
 * How long `endAllAttempts` waits for attempts to exit. A busy container engine can take 10 s per removal.
 */
const endAllTimeoutMs = 20_000;
const stopAllPollMs = 50;
/** How long `stopAllAttempts` waits for acknowledgements. The next daemon resends the remaining results. */
const acknowledgementMsMax = 5000;

type Deps = Pick<WorkerDeps, 'clock' | 'directories' | 'driver' | 'log'>;

/**
 * Kills every attempt and accepts no new ones. Their tasks are requeued, as when the owner
 * reclaims the machine. Resolves when all have exited or after a timeout, because a process in
 * uninterruptible disk sleep cannot be killed.
 */
export async function endAllAttempts(
  { driver, directories, clock }: Deps,
  loop: Pick<ExecutorLoop, 'handle' | 'executor'>,
  attempts: Pick<ActiveAttempts, 'values'>,
): Promise<void> {
  const closedReason = 'the node is being stopped';
  const lent = { capacity: noResources, closedReason, whenClosed: 'return' } as const;
  loop.handle({ type: 'shutdown' });
  loop.handle({ type: 'lent', lent });
  const timeout = Promise.withResolvers<void>();
  const cancel = clock.after(endAllTimeoutMs, timeout.resolve);
  const exits = [...attempts.values()].map(async ({ assignment, ended }) => {
    // The executor resends a signal that could not be delivered.
    await driver.signal(assignment, 'SIGKILL').catch(() => undefined);
    await ended.promise;
  });
  await Promise.race([timeout.promise, Promise.all(exits)]);
  cancel();
  // Retire the stopped attempts now. Otherwise, if no controller receives their results, the next
  // daemon would find them and report them as failed.
  for (const assignment of loop.executor?.returned ?? []) {
    await directories.retire(assignment, { output: true, work: false }).catch(() => undefined);
  }
}

/**
 * Stops every attempt in dependency order, with its signal and grace period, and accepts no new ones.
 * Resolves when the machine can shut down.
 */
export async function stopAllAttempts(
  { clock, log }: Deps,
  loop: Pick<ExecutorLoop, 'handle' | 'executor' | 'isStopped'>,
): Promise<void> {
  const startMs = clock.now();
  let busyAtMs = startMs;
  log.info('stopping all workloads', { attempts: loop.executor?.activeCount ?? 0 });
  while (!loop.isStopped && clock.now() - startMs < stopAllMsMax) {
    loop.handle({ type: 'stop_all', isOrdered: clock.now() - startMs < orderedStopMsMax });
    const awaited = loop.executor?.awaited ?? null;
    if (awaited === 'attempts') busyAtMs = clock.now();
    if (awaited === null || clock.now() - busyAtMs > acknowledgementMsMax) return;
    await new Promise<void>((resolve) => clock.after(stopAllPollMs, resolve));
  }
  log.warn('some workloads did not stop in time', { attempts: loop.executor?.activeCount ?? 0 });
}
