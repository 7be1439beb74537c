/** Waits that end early when an attempt is stopped. */
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';

/**
 * Waits for `work`, but rejects as soon as the signal aborts, because a remote sender can prolong a
 * transfer indefinitely.
 */
export async function unlessAborted<Result>(
  abort: AbortSignal,
  work: Promise<Result>,
): Promise<Result> {
  const { promise: aborted, resolve } = Promise.withResolvers<void>();
  const stop = () => resolve();
  abort.addEventListener('abort', stop, { once: true });
  try {
    throwIfAborted(abort);
    const done = await Promise.race([work.then((result) => ({ result })), aborted]);
    throwIfAborted(abort);
    if (done) return done.result;
    throw new Error('unreachable: the race settled without a result or an abort');
  } finally {
    abort.removeEventListener('abort', stop);
  }
}

export function throwIfAborted(abort: AbortSignal): void {
  if (!abort.aborted) return;
  throw new MusterError('CONFLICT', 'the attempt was stopped before its process started');
}

/** Delay between retries to reach the controller. */
const retryMs = 2000;

/** Whether the error means that the controller is unreachable, so that a retry may succeed. */
export function isUnreachableError({ code }: MusterError): boolean {
  return code === 'UNAVAILABLE' || code === 'TIMEOUT';
}

/** Waits for the retry delay, or until `stopping` aborts. */
export async function pauseBeforeRetry(clock: Clock, stopping: AbortSignal): Promise<void> {
  if (stopping.aborted) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const stop = () => resolve();
  const cancel = clock.after(retryMs, resolve);
  stopping.addEventListener('abort', stop, { once: true });
  await promise;
  stopping.removeEventListener('abort', stop);
  cancel();
}
