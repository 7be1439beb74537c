import { gossipLossMs } from '../../../cluster/nodes/model/liveness.ts';
import { limits } from '../../../lib/limits.ts';
import type { TaskRecord } from '../records.ts';
import type { AttemptState } from '../states.ts';
import type { Timing } from '../timing.ts';
import type { FleetNode } from './fleet-node.ts';

/** States in which an attempt can end. */
export type AttemptEnd = Exclude<AttemptState, 'assigned' | 'running'>;

/** Where a task goes when its attempt has ended. */
interface AfterAttempt extends Pick<TaskRecord, 'state' | 'reason' | 'retries' | 'losses'> {
  /** Only with state `pending`: how long it backs off. */
  readonly delayMs: number;
}

/**
 * The retry policy: pure, so that people can be told beforehand what will happen.
 *
 * @param felled names of nodes that died right after it began there, one for each time
 */
export function afterAttempt(
  record: TaskRecord,
  end: AttemptEnd,
  reason: string | null,
  timing: Timing,
  felled: readonly string[] = [],
): AfterAttempt {
  const { retries, losses, spec, cancelReason } = record;
  const stay = { reason, retries, losses, delayMs: 0 };
  if (end === 'completed' && spec.lifetime !== 'service') return { ...stay, state: end };
  if (end === 'cancelled') return { ...stay, state: end, reason: cancelReason ?? reason };
  if (cancelReason !== null) return { ...stay, state: 'cancelled', reason: cancelReason };
  // Its owner wanted the machine back: nobody's fault, and the next node may have it at once.
  if (end === 'returned') return { ...stay, state: 'queued' };
  if (spec.lifetime === 'service' || end === 'completed') return beginAgain(record, end, reason);
  if (end === 'lost' || end === 'rejected') {
    if (felled.length >= limits.felledNodesMax) {
      const names = [...new Set(felled)].join(', ');
      const givenUp = `given up: ${names} fell silent right after it began there`;
      return { ...stay, state: 'failed', reason: givenUp };
    }
    if (losses >= limits.lostAttemptsMax) {
      const givenUp = `given up after ${losses + 1} lost or rejected attempts: ${reason}`;
      return { ...stay, state: 'failed', reason: givenUp };
    }
    const next = { ...stay, losses: losses + 1 };
    // At once the first time; then ever slower, so that a lasting fault does not use up all tries.
    if (end === 'lost' && losses === 0) return { ...next, state: 'queued' };
    const delayMs = backOffMs(misplacedDelayMs, losses - (end === 'lost' ? 1 : 0), timing);
    return { ...next, state: 'pending', delayMs };
  }
  const { max_retries: maxRetries = 0, retry_on: retryOn = ['failed', 'timeout'] } = spec;
  const isDone = record.outcome?.lacks_outputs === true;
  if (isDone || retries >= maxRetries || !retryOn.includes(end)) return { ...stay, state: end };
  const delayMs = backOffMs(spec.retry_delay_ms ?? retryDelayMs, retries, timing);
  return { ...stay, state: 'pending', retries: retries + 1, delayMs };
}

/** Kept running, however it ended: at once when its node was lost, else ever slower. */
function beginAgain(
  { retries, losses }: TaskRecord,
  end: AttemptEnd,
  reason: string | null,
): AfterAttempt {
  if (end !== 'lost' && end !== 'rejected') {
    const delayMs = serviceBackOffMs(retries);
    return { state: 'pending', reason, retries: retries + 1, losses, delayMs };
  }
  const next = { reason, retries, losses: losses + 1 };
  if (end === 'lost' && losses === 0) return { ...next, state: 'queued', delayMs: 0 };
  return { ...next, state: 'pending', delayMs: serviceBackOffMs(losses) };
}

/**
 * The longest that a task with these counts was told to back off. Its end is stored as a time of day, which
 * says nothing where the clock was wrong then, or is now.
 */
export function backOffMsMax({ retries, losses, spec }: TaskRecord, timing: Timing): number {
  if (spec.lifetime === 'service') return serviceBackOffMs(Math.max(retries, losses) - 1);
  return Math.max(
    retries === 0 ? 0 : backOffMs(spec.retry_delay_ms ?? retryDelayMs, retries - 1, timing),
    losses === 0 ? 0 : backOffMs(misplacedDelayMs, losses - 1, timing),
  );
}

/** Longest back-off of a service. */
const serviceDelayMsMax = 300_000;

/** First back-off of a retry when the task names none. */
const retryDelayMs = 1000;
/** First back-off after an attempt that was rejected, or lost once more. */
const misplacedDelayMs = 1000;

function serviceBackOffMs(timesBefore: number): number {
  return Math.min(retryDelayMs * 2 ** timesBefore, serviceDelayMsMax);
}

/** Doubles with each time. */
function backOffMs(firstMs: number, timesBefore: number, timing: Timing): number {
  return Math.min(firstMs * 2 ** timesBefore, timing.retryDelayMaxMs);
}

/**
 * When an attempt counts as lost if its node stays as silent as it is, on the monotonic clock;
 * Infinity: never, -Infinity: it is lost already. See `on_disconnect` in architecture §5.
 */
export function lossMs(node: Readonly<FleetNode>, record: TaskRecord, timing: Timing): number {
  const onDisconnect = record.spec.on_disconnect ?? 'reschedule';
  if (onDisconnect === 'exclusive') return node.leaseUntilMs + timing.exclusiveMarginMs;
  if (node.removed) return Number.NEGATIVE_INFINITY;
  if (onDisconnect === 'wait' && record.cancelReason === null) return Number.POSITIVE_INFINITY;
  const unheardMs = Math.min(node.leaseUntilMs, gossipLossMs(node));
  if (node.session !== null) return unheardMs;
  if (node.stopping) {
    return Math.max(node.leaseUntilMs, node.disconnectedMs + timing.stoppingMs);
  }
  const replaceAfterMs = record.spec.replace_after_ms ?? Number.POSITIVE_INFINITY;
  return Math.min(unheardMs, node.disconnectedMs + replaceAfterMs);
}
