/** Retries the upload of a result. */
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { waitingForSpace } from '../../../../domain/tasks/reasons.ts';
import { toMusterError } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { ExitedAttempt } from '../attempt-hook.ts';
import { reasonLengthMax } from '../attempt-report.ts';
import { isUnreachableError, pauseBeforeRetry } from '../waiting.ts';

export interface RetryDeps {
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * Resolves with the hash of the uploaded file. Retries while the controller is unreachable, and for a limited
 * time while it has no space, which becomes the task's reason. Other errors are final.
 */
export async function uploadWithRetry(
  { clock, log }: RetryDeps,
  { abort, reportProgress }: Pick<ExitedAttempt, 'abort' | 'reportProgress'>,
  upload: () => Promise<string>,
  { waitsForSpace = true } = {},
): Promise<string> {
  let fullUntilMs: number | undefined;
  for (;;) {
    try {
      return await upload();
    } catch (error) {
      const problem = toMusterError(error);
      if (problem.code === 'STORAGE_FULL' && waitsForSpace) {
        fullUntilMs ??= clock.now() + taskLimits.fullDiskTimeoutMs;
        if (clock.now() >= fullUntilMs) throw problem;
        const parts = [problem.message, problem.suggestion ?? []].flat();
        reportProgress(`${waitingForSpace}: ${parts.join('; ')}`.slice(0, reasonLengthMax));
      } else if (!isUnreachableError(problem)) throw problem;
      if (abort.aborted) throw problem;
      log.warn('output upload failed; retrying', { problem: problem.message });
      await pauseBeforeRetry(clock, abort);
    }
  }
}
