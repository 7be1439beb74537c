/** Runs the steps of the daemon's shutdown within a deadline. */

import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';

/** Deadline for all steps together. It is shorter than the time that `muster system down` waits. */
export const totalTimeoutMs = 5000;
/** Time that a step gets even after the deadline, so that the store can still close. */
const stepTimeoutMsMin = 250;

/**
 * Runs the steps one at a time. A step that fails or hangs is logged and skipped, so that a remote
 * client cannot keep the daemon alive through the API server, and the store is always closed.
 */
export async function runShutdownSteps(
  steps: Readonly<Record<string, () => Promise<unknown> | void>>,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
): Promise<void> {
  const deadlineMs = clock.now() + totalTimeoutMs;
  for (const [part, stop] of Object.entries(steps)) {
    const timeout = Promise.withResolvers<'timeout'>();
    const cancel = clock.after(Math.max(stepTimeoutMsMin, deadlineMs - clock.now()), () =>
      timeout.resolve('timeout'),
    );
    try {
      const stopped = (async () => void (await stop()))();
      if ((await Promise.race([stopped, timeout.promise])) === 'timeout') {
        log.warn('a module did not stop in time', { part });
        stopped.catch(() => {});
      }
    } catch (error) {
      log.error('a module failed to stop', {
        part,
        problem: toMusterError(error).message,
      });
    }
    cancel();
  }
}
