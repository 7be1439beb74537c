/**
 * The rules for *prefetching*. If the transfers of an array's items would keep a slot idle, its bundle holds
 * a few items and is refilled as they end. The node then downloads the next inputs, and uploads the previous
 * outputs, while a command runs.
 *
 * Invariants: a bundle prefetches only while no other work waits for its node, and its waiting items are
 * recalled as soon as some does. It is refilled for a limited time, so that a changed quota or limit applies.
 */

import { taskLimits } from '../../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import type { ActiveTask } from './active-task.ts';
import { firstFailedRule } from './placement/place.ts';
import { waitingRules } from './reservation.ts';
import type { SchedulerNode } from './scheduler-node.ts';

/** Transfers that take less than this fraction of the run time cost less than a waiting item may. */
const transferFractionMin = 1 / 4;
/** Shorter items overlap their transfers in ordinary bundles. */
const itemMsMin = 100;
/** The inputs that wait on a node may use this fraction of its free disk space. */
const diskFractionMax = 1 / 10;

/** Whether the slot of an item that has ended was idle for long, because of the item's files. */
export function isTransferBound(
  { record }: ActiveTask,
  { transfers = {}, execution_ms: runMs }: AttemptOutcome,
): boolean {
  // The node does not renew the lease of an attempt that waits.
  if (record.spec.on_disconnect === 'exclusive') return false;
  const transferMs = (transfers.inputs?.ms ?? 0) + (transfers.outputs?.ms ?? 0);
  return transferMs >= transferFractionMin * runMs && transferMs + runMs >= itemMsMin;
}

/** How long a prefetched item may wait, if no earlier one has run for longer than `runMs`. */
export function prefetchWaitMs(runMs: number): number {
  return Math.round(taskLimits.bundleWaitMsMax + taskLimits.prefetchTasksMax * runMs);
}

/** The size of the inputs that each of an array's slots on a node may fetch ahead. */
export function prefetchBytes({ diskFreeBytes }: SchedulerNode, slotCount: number): number {
  return Math.max(taskLimits.bundleInputBytesMax, (diskFractionMax * diskFreeBytes) / slotCount);
}

/** Whether a queued task could get the slot of an item, once that item has ended. */
export function isRival(queued: ActiveTask, item: ActiveTask, node: SchedulerNode): boolean {
  return (
    queued.array?.id !== item.array?.id &&
    queued.priority >= item.priority &&
    firstFailedRule(node, queued.demand, waitingRules) === null
  );
}
