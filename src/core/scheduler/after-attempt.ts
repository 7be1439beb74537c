/**
 * The retry policy: what happens to a task after an attempt ends, and when an attempt counts as
 * lost.
 */

import { gossipLossMs, gossipSuspicionMs } from '../../domain/nodes/liveness.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { AttemptState } from '../../domain/tasks/states.ts';
import { writesToShare } from '../../domain/tasks/storage-spec.ts';
import { leaseExtensionMs, type Timing } from '../../domain/tasks/timing.ts';
import { backoffMs } from '../../lib/backoff.ts';
import type { ActiveTask } from './active-task.ts';
import { faultOf } from './fault.ts';
import { listed } from './placement/place.ts';
import type { SchedulerNode } from './scheduler-node.ts';

/** States in which an attempt can end. */
export type AttemptEnd = Exclude<AttemptState, 'assigned' | 'running'>;

/** A task's next state after an attempt has ended. */
export interface AfterAttempt extends Pick<TaskRecord, 'state' | 'reason' | 'retries' | 'losses'> {
  /** How long to wait before the next attempt. Used only if the state is `pending`. */
  readonly delayMs: number;
}

/** The search for a node that can start a task's command, or that is large enough for it. */
export interface NodeSearch {
  /** The names of the nodes that could not start it. */
  readonly tried: readonly string[];
  /** Whether another node could run the task. */
  readonly canContinue: boolean;
  /** Why the search has ended after a shortage. */
  readonly note?: string;
}

interface AttemptContext {
  /** Names of the nodes that died right after the task started on them, one per incident. */
  readonly crashedNodes?: readonly string[];
  readonly search?: NodeSearch | undefined;
}

const noSearch: NodeSearch = { tried: [], canContinue: false };

/** Applies the retry policy. It is pure, so it can also be used to predict what will happen. */
export function afterAttempt(
  record: TaskRecord,
  end: AttemptEnd,
  reason: string | null,
  timing: Timing,
  { crashedNodes = [], search = noSearch }: AttemptContext = {},
): AfterAttempt {
  const { retries, losses, spec, cancelReason } = record;
  const fault = faultOf(end, record.outcome);
  const unchanged = { reason, retries, losses, delayMs: 0 };
  if (end === 'completed' && spec.lifetime !== 'service') return { ...unchanged, state: end };
  if (end === 'cancelled') return { ...unchanged, state: end, reason: cancelReason ?? reason };
  if (cancelReason !== null) return { ...unchanged, state: 'cancelled', reason: cancelReason };
  if (spec.lifetime !== 'service' && spec.restart === 'no' && mayHaveBeenInterrupted(record, end)) {
    const givenUp = `not restarted after an interruption: ${reason}`;
    return { ...unchanged, state: 'failed', reason: givenUp, losses: record.attempt };
  }
  // `returned` means that the machine's owner stopped lending it to the cluster. Neither that nor
  // preemption is a failure of the task, so requeue it without backoff.
  if (end === 'returned' || end === 'preempted') return { ...unchanged, state: 'queued' };
  if (spec.lifetime === 'service' || end === 'completed') {
    // A move to another node is not a restart, so it has no backoff and does not roll back an update.
    if (fault === 'start' && search.canContinue && losses < taskLimits.lostAttemptsMax)
      return { ...unchanged, state: 'queued', losses: losses + 1 };
    const isFinal = end !== 'lost' && end !== 'rejected' && !isRestartedAfter(end, record);
    return isFinal ? { ...unchanged, state: end } : restartService(record, end, reason);
  }
  if (fault === 'node') {
    if (crashedNodes.length >= taskLimits.crashedNodesMax) {
      const names = [...new Set(crashedNodes)].join(', ');
      const givenUp = `not retried: ${names} stopped responding right after the task started there`;
      return { ...unchanged, state: 'failed', reason: givenUp };
    }
    if (losses >= taskLimits.lostAttemptsMax) {
      const givenUp = `not retried after ${losses + 1} lost or rejected attempts: ${reason}`;
      return { ...unchanged, state: 'failed', reason: givenUp };
    }
    const next = { ...unchanged, losses: losses + 1 };
    // Requeue immediately after the first loss. After that, back off, so that a persistent fault
    // does not use up all attempts.
    if (end === 'lost' && losses === 0) return { ...next, state: 'queued' };
    const delayMs = taskBackOffMs(placementBackoffMs, losses - (end === 'lost' ? 1 : 0), timing);
    return { ...next, state: 'pending', delayMs };
  }
  if (fault === 'task') return afterFailure(record, end, reason, timing);
  if (fault === 'shortage') return afterShortage(record, reason, timing, search);
  const { tried, canContinue } = search;
  // Sorted, so that the items of an array that failed on the same nodes have the same reason.
  const nodes = listed(tried.toSorted());
  const named = canContinue || tried.length > 1 ? `${reason} (tried ${nodes})` : reason;
  if (!canContinue || losses >= taskLimits.lostAttemptsMax)
    return afterFailure(record, end, named, timing);
  return { ...unchanged, state: 'queued', reason: named, losses: losses + 1 };
}

/** Like a lost node, a shortage interrupts the task, which runs again without using a retry. */
function afterShortage(
  record: TaskRecord,
  reason: string | null,
  timing: Timing,
  { canContinue, note }: NodeSearch,
): AfterAttempt {
  const { spec, retries, losses } = record;
  if (canContinue && spec.restart !== 'no' && losses < taskLimits.lostAttemptsMax)
    return { state: 'queued', reason, retries, losses: losses + 1, delayMs: 0 };
  return afterFailure(record, 'failed', note === undefined ? reason : `${reason}; ${note}`, timing);
}

/** Ends a task that has failed, or uses one of its retries. */
function afterFailure(
  { retries, losses, spec, outcome }: TaskRecord,
  end: AttemptEnd,
  reason: string | null,
  timing: Timing,
): AfterAttempt {
  const state = end === 'timeout' ? end : 'failed';
  const { max_retries: maxRetries = 0, retry_on: retryOn = ['failed', 'timeout'] } = spec;
  if (outcome?.lacks_outputs || retries >= maxRetries || !retryOn.includes(state))
    return { state, reason, retries, losses, delayMs: 0 };
  const delayMs = taskBackOffMs(spec.retry_delay_ms ?? retryDelayMs, retries, timing);
  return { state: 'pending', reason, retries: retries + 1, losses, delayMs };
}

/** Whether the node has returned the attempt without starting it, from a bundle or after a recall. */
export function isGivenBack(end: AttemptEnd, outcome: AttemptOutcome | null): boolean {
  return end === 'returned' && outcome?.reason_code === 'given_back';
}

/** A lost attempt may have started without a report, whereas a rejection is itself a report. */
function mayHaveBeenInterrupted(
  { spec, startedAt, outcome }: TaskRecord,
  end: AttemptEnd,
): boolean {
  // The other ranks of a multi-node job may have started even if this one has not.
  const hasPeers = spec.nodes !== undefined;
  if (outcome?.never_launched && !hasPeers) return false;
  if (end === 'rejected') return hasPeers || startedAt !== null;
  return end === 'lost' || end === 'returned' || end === 'preempted';
}

/** Applies the restart policy of a service whose process has exited. */
function isRestartedAfter(end: AttemptEnd, { spec, retries }: TaskRecord): boolean {
  const { restart = 'always', max_retries: retriesMax = Infinity } = spec;
  return restart === 'on-failure'
    ? end !== 'completed' && retries < retriesMax
    : restart === 'always';
}

/**
 * Restarts a service. The first time that an attempt is lost,
 * the restart is immediate. In all other cases it follows a backoff.
 */
function restartService(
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
 * Returns the longest backoff that is possible for the task's numbers of retries and lost attempts.
 * The stored end of a backoff (`notBefore`) is a wall-clock time, so a wrong clock can put it far
 * in the future. When a task is loaded from the store, its wait is therefore limited to this value.
 */
export function backOffMsMax({ retries, losses, spec }: TaskRecord, timing: Timing): number {
  if (spec.lifetime === 'service') return serviceBackOffMs(Math.max(retries, losses) - 1);
  return Math.max(
    retries === 0 ? 0 : taskBackOffMs(spec.retry_delay_ms ?? retryDelayMs, retries - 1, timing),
    losses === 0 ? 0 : taskBackOffMs(placementBackoffMs, losses - 1, timing),
  );
}

/** Maximum backoff of a service. */
const serviceDelayMsMax = 300_000;

/** Initial retry backoff if the spec sets none. */
const retryDelayMs = 1000;
/**
 * Initial backoff after a node rejects an attempt, or after the task loses more than one attempt.
 */
const placementBackoffMs = 1000;

export function serviceBackOffMs(timesBefore: number): number {
  return backoffMs({ firstMs: retryDelayMs, maxMs: serviceDelayMsMax }, timesBefore);
}

/** Exponential backoff, capped at `timing.retryDelayMaxMs`. */
function taskBackOffMs(firstMs: number, timesBefore: number, timing: Timing): number {
  return backoffMs({ firstMs, maxMs: timing.retryDelayMaxMs }, timesBefore);
}

type PlacedTask = Pick<ActiveTask, 'record' | 'demand'>;

/**
 * Whether the task waits for its node, however long the node is absent. A task that uses a volume,
 * writes to a directory of the node or names its node cannot run anywhere else, so
 * marking its attempt lost would only destroy work.
 */
function waitsForNode(node: Readonly<SchedulerNode>, task: PlacedTask): boolean {
  return tieToNode(node, task) !== null;
}

/** Returns why the task waits for its node, or null if it does not. */
export function tieToNode(
  node: Readonly<SchedulerNode>,
  { record, demand }: PlacedTask,
): string | null {
  if (record.spec.on_disconnect === 'wait') return 'it has --on-disconnect wait';
  if (writesToShare(record.spec, 'local')) return 'it writes to a directory of the node';
  if (demand.volumes.length > 0) return 'its volumes are on the node';
  const isOnlyWriter =
    node.shareWriters.excludesOtherNodes(record.id) ||
    node.shareWriters.exclusiveSources(node, demand).length > 0;
  if (isOnlyWriter && record.spec.on_disconnect !== 'exclusive')
    return 'it writes to a share that allows one writer';
  return demand.where?.names(node) ? 'it requires this node' : null;
}

/** Whether a copy of the task may run on another node while this attempt might still be running. */
export function mayRunElsewhere(node: Readonly<SchedulerNode>, task: PlacedTask): boolean {
  return task.record.spec.on_disconnect !== 'exclusive' && !waitsForNode(node, task);
}

/**
 * Returns the monotonic time at which an attempt counts as lost if its node stays silent. Infinity
 * means never, and -Infinity means that it is already lost. The spec's `on_disconnect` selects the
 * policy.
 */
export function lossMs(node: Readonly<SchedulerNode>, task: PlacedTask, timing: Timing): number {
  const { record } = task;
  const onDisconnect = record.spec.on_disconnect ?? 'reschedule';
  const leaseEndMs = node.contact.leaseUntilMs + leaseExtensionMs(record.spec);
  if (onDisconnect === 'exclusive') return leaseEndMs + timing.exclusiveMarginMs;
  if (node.removed) return Number.NEGATIVE_INFINITY;
  // A silent node has not received a cancellation, and may still reach the file server.
  if (node.shareWriters.excludesOtherNodes(record.id)) return Number.POSITIVE_INFINITY;
  if (waitsForNode(node, task) && record.cancelReason === null) return Number.POSITIVE_INFINITY;
  return absenceMs(node, record, timing);
}

/**
 * Returns the monotonic time from which an attempt counts as unreachable if its node stays silent.
 * An unreachable attempt is not stopped, so weaker evidence suffices than for `lossMs`.
 */
export function unreachableMs(
  node: Readonly<SchedulerNode>,
  record: TaskRecord,
  timing: Timing,
): number {
  const latestMs = absenceMs(node, record, timing);
  if (node.contact.session !== null) return Math.min(latestMs, gossipSuspicionMs(node.contact));
  const isExpected = node.hasRegistered || node.isOutbound || node.contact.gossip === 'alive';
  return isExpected
    ? latestMs
    : Math.min(latestMs, node.contact.lastContactMs + timing.firstContactMs);
}

/** Returns the time from which a silent node counts as absent. */
function absenceMs(node: Readonly<SchedulerNode>, record: TaskRecord, timing: Timing): number {
  const silenceDeadlineMs = Math.min(node.contact.leaseUntilMs, gossipLossMs(node.contact));
  if (node.contact.session !== null) return silenceDeadlineMs;
  if (node.contact.stopping) {
    return Math.max(node.contact.leaseUntilMs, node.contact.disconnectedMs + timing.stoppingMs);
  }
  const replaceAfterMs = record.spec.replace_after_ms ?? Number.POSITIVE_INFINITY;
  return Math.min(silenceDeadlineMs, node.contact.disconnectedMs + replaceAfterMs);
}
