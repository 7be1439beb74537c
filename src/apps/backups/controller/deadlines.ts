/** Ends the work on a repository whose server or disk has stopped responding. */
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { Tracker } from '../../volumes/controller/operations.ts';

/** Aborts the signal of `work` after the time, and rejects with the error. `extend` restarts the time. */
export async function withDeadline<Result>(
  clock: Pick<Clock, 'after'>,
  { afterMs, error, signal }: { afterMs: number; error: MusterError; signal: AbortSignal },
  work: (signal: AbortSignal, extend: () => void) => Promise<Result>,
): Promise<Result> {
  const expired = new AbortController();
  const start = () => clock.after(afterMs, () => expired.abort(error));
  let cancel = start();
  try {
    return await work(AbortSignal.any([signal, expired.signal]), () => {
      cancel();
      cancel = start();
    });
  } catch (thrown) {
    throw expired.signal.aborted ? error : thrown;
  } finally {
    cancel();
  }
}

/** Rejects with TIMEOUT once `work` has neither begun a step nor reported a new number for some minutes. */
export function whileProgressing<Result>(
  clock: Pick<Clock, 'after'>,
  tracker: Tracker,
  work: (tracker: Tracker) => Promise<Result>,
): Promise<Result> {
  const afterMs = serviceLimits.stoppedBackupStallMsMax;
  const error = new MusterError(
    'TIMEOUT',
    `the backup made no progress for ${afterMs / 60_000} minutes, so the services were started again`,
    { details: 'check the disk or the server of the repository' },
  );
  let last = '';
  return withDeadline(clock, { afterMs, error, signal: tracker.signal }, (signal, extend) =>
    work({
      signal,
      begin(step) {
        extend();
        tracker.begin(step);
      },
      report(progress) {
        const numbers = JSON.stringify(progress);
        if (numbers !== last) extend();
        last = numbers;
        tracker.report(progress);
      },
    }),
  );
}
