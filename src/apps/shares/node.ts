/** Repeats the requests with which a node obtains an export. */
import { isUnreachableError } from '../../core/worker/node/waiting.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';

/**
 * A request is repeated, because a node reconnects when its gateway has started. Several requests can time
 * out while a machine that has just booted starts its NFS server, which alone may take 30 seconds.
 */
const retry = { forMs: 20_000, afterMs: 500, triesMin: 6 };

export async function withRetries<Result>(
  clock: Clock,
  request: () => Promise<Result>,
): Promise<Result> {
  const deadlineMs = clock.now() + retry.forMs;
  for (let tries = 1; ; tries++) {
    try {
      return await request();
    } catch (thrown) {
      const error = toMusterError(thrown);
      // The controller has marked the attempt as lost, and could still adopt it with its result.
      if (error.code === 'CONFLICT') throw new MusterError('UNAVAILABLE', error.message);
      const isExhausted = tries >= retry.triesMin && clock.now() > deadlineMs;
      if (!isUnreachableError(error) || isExhausted) throw error;
    }
    await new Promise<void>((resolve) => clock.after(retry.afterMs, resolve));
  }
}
