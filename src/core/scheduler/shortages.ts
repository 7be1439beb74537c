/**
 * Fits jobs without a memory limit to each node's memory, and handles a *shortage*: a job has failed because
 * its node had no memory or disk space left. gpu-packing.ts does the same for GPU memory.
 *
 * Measured peaks decide how many jobs start on a node. A shortage shows that they were missing or too low:
 * - If the job had company, it runs again and expects to need more. Its array gets a *ceiling* on that node,
 *   which rises again after some successes.
 * - If it was alone, it needs a larger node, and fails if there is none.
 *
 * Invariants: an estimate never keeps a job off every node that is otherwise empty, and a job runs again at
 * most `taskLimits.shortageRerunsMax` times.
 */
import { defaultMemoryBytes, memoryReserveOf } from '../../domain/nodes/resources.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { type AttemptOutcome, type Shortage, shortageOf } from '../../domain/tasks/outcome.ts';
import { companyFractionMin, hasMemoryLimit, shortageNames } from '../../domain/tasks/shortage.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import { formatSize } from '../../lib/size.ts';
import type { ActiveTask, Contender } from './active-task.ts';
import type { Ceiling, NodeLimit } from './array-results.ts';
import type { ArrayRun, Bundles } from './bundles.ts';
import type { Experience } from './experience.ts';
import type { NodeSet } from './node-set.ts';
import {
  atLeast,
  bytesTogether,
  largerFactor,
  type MemoryUse,
  memoryBytesMax,
  needAfter,
  noUse,
} from './placement/memory-use.ts';
import { firstFailedRule } from './placement/place.ts';
import { isTrustedFor } from './placement/trust.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { jobsOn } from './vacancies.ts';

/** Results arrive in any order, so a job that has ended this recently may have caused the shortage. */
const companyMs = 5000;
/** A ceiling rises after this many successes of the array. The number grows with each rise that fails. */
const riseSuccesses = 16;
const riseBackoffFactor = 4;

/** Why a job does not fit on a node that passes every placement rule. */
export interface Misfit extends NodeLimit {
  /** A `crowded` node fits the job once others have ended. */
  readonly rule: 'crowded' | 'too small';
}

interface Sources {
  readonly nodeSet: Pick<NodeSet, 'values'>;
  readonly bundles: Bundles;
  readonly experience: Pick<Experience, 'memoryUseOf'>;
  taskOf(this: void, id: string): ActiveTask | undefined;
}

/** Returns null if the job is expected to fit. */
export function misfitOn(sources: Sources, task: Contender, node: SchedulerNode): Misfit | null {
  const run = sources.bundles.runOf(task);
  const use = expectedUseOf(sources, task);
  if (use.max <= defaultMemoryBytes && !run?.ceilings.size) return null;
  const slots = run?.slots.get(node)?.size ?? 0;
  const needBytes = Math.round(bytesTogether([use]));
  const misfit = (rule: Misfit['rule'], resource: Shortage = 'memory'): Misfit => ({
    rule,
    resource,
    slots,
    ...(resource === 'memory' && needBytes > defaultMemoryBytes && { needBytes }),
  });
  const ceiling = run?.ceilings.get(node.id);
  if (run && ceiling && slots >= slotsNow(ceiling, run))
    return misfit(slots === 0 ? 'too small' : 'crowded', ceiling.resource);
  const { jobs, services } = usesOn(sources, node);
  if (bytesTogether([use, ...jobs, ...services]) <= usableBytesOf(node)) return null;
  const hasCompany = slots > 0 || bytesTogether(jobs) > companyFractionMin * usableBytesOf(node);
  return misfit(hasCompany ? 'crowded' : 'too small');
}

/** Whether `waiting` lacks only memory on the node, of which `task` is expected to take almost none. */
export function mayOvertake(
  sources: Sources,
  task: Contender,
  waiting: Contender,
  node: SchedulerNode,
): boolean {
  const bytes = Math.max(expectedUseOf(sources, task).max, task.demand.resources.memoryBytes);
  return (
    bytes <= defaultMemoryBytes &&
    misfitOn(sources, waiting, node)?.rule === 'crowded' &&
    firstFailedRule(node, waiting.demand) === null
  );
}

/** Whether `other` has more of the resource for a job than `node` has. */
export function isLarger(
  sources: Sources,
  resource: Shortage,
  other: SchedulerNode,
  node: SchedulerNode,
): boolean {
  if (other === node) return false;
  if (resource === 'disk') return other.diskFreeBytes > largerFactor * node.diskFreeBytes;
  const sizeOf = (one: SchedulerNode) =>
    usableBytesOf(one) - bytesTogether(usesOn(sources, one).services);
  return sizeOf(other) > largerFactor * sizeOf(node);
}

/**
 * Learns from an attempt that has ended with a shortage. Call this while the task still has its slot.
 * @returns Why the task fails if no other node can run it, or null if it had company and may run here again.
 */
export function recordShortage(
  sources: Sources,
  at: Moment,
  task: ActiveTask,
  node: SchedulerNode,
  outcome: AttemptOutcome,
): string | null {
  const resource = shortageOf(outcome) ?? 'memory';
  const { anon_peak_bytes: reportedBytes = 0 } = outcome.usage ?? {};
  const peakBytes = Math.min(reportedBytes, memoryBytesMax);
  const isAlone = !hadCompany(sources, at, task, node);
  const isFirst = task.shortages.count === 0;
  const room = { wholeBytes: usableBytesOf(node), jobCount: node.attemptCount, isAlone };
  const needBytes =
    resource === 'memory' ? needAfter({ ...task.shortages, ...room, peakBytes }) : 0;
  // An untrusted node could invent its peak and its size, and so make the job claim a whole trusted node.
  task.recordShortage(node.isUntrusted ? {} : { needBytes: Math.round(needBytes) });
  const isOtherLarger = (other: SchedulerNode) =>
    isTrustedFor(other, task.template) && isLarger(sources, resource, other, node);
  const run = sources.bundles.runOf(task);
  const killedAt = outcome.exit_code === 0 ? run?.ceilings.get(node.id)?.killedAt : at.wallMs;
  // Without a count of kills, a node also reports the items that have outlived a killed one. They did fit.
  const isSurvivor = outcome.exit_code === 0 && (killedAt ?? -1) >= (task.record.assignedAt ?? 0);
  // One item that never fits must not take the array's slots one by one.
  if (run && isAlone && sources.nodeSet.values().some(isOtherLarger))
    lowerCeiling(run, node, { resource, slots: 0, killedAt });
  else if (run && !isAlone && !isSurvivor && (isFirst || resource === 'disk')) {
    const slots = Math.max(1, (run.slots.get(node)?.size ?? 1) - 1);
    lowerCeiling(run, node, { resource, slots, killedAt });
  }
  if (!isAlone) return null;
  const used = peakBytes > 0 ? ` and used at least ${formatSize(peakBytes)}` : '';
  const reason =
    resource === 'memory'
      ? `it ran alone on ${node.name}, which has ${formatSize(node.capacity.memoryBytes)} of memory${used ? `,${used}` : ''}`
      : `it ran alone on ${node.name}`;
  const tooSmall = sources.nodeSet.values().filter((other) => !isOtherLarger(other));
  task.recordFailure([...tooSmall.map(({ id }) => id)], {
    fault: 'size',
    reason: `the task needs a node with more ${shortageNames[resource]} than ${node.name}`,
    at: at.wallMs,
  });
  return reason;
}

export function mayRunAgain({ shortages }: ActiveTask): boolean {
  return shortages.count <= taskLimits.shortageRerunsMax;
}

function hadCompany(sources: Sources, at: Moment, task: ActiveTask, node: SchedulerNode): boolean {
  const { allocation } = node;
  const sinceAt = Math.max(task.record.assignedAt ?? 0, at.wallMs - companyMs);
  const { lastEnd } = allocation;
  if (lastEnd.at > sinceAt && lastEnd.taskId !== task.id) return true;
  const others = jobsOn(node, sources.taskOf).filter((other) => other !== task);
  // A job that has not been measured yet may be of any size.
  const usedBytes = others.reduce(
    (sum, { id }) => sum + (allocation.usedBytesOf(id) ?? Infinity),
    0,
  );
  const hasSibling =
    task.array !== undefined && others.some((it) => it.array?.id === task.array?.id);
  return hasSibling || usedBytes > companyFractionMin * usableBytesOf(node);
}

function slotsNow(ceiling: Ceiling, { results }: ArrayRun): number {
  const { slots, successesThen, successesPerRise } = ceiling;
  const rises = Math.floor((results.successes - successesThen) / successesPerRise);
  return slots + rises * Math.max(1, Math.floor(slots / 4));
}

function lowerCeiling(
  run: ArrayRun,
  node: SchedulerNode,
  to: Pick<Ceiling, 'resource' | 'slots' | 'killedAt'>,
): void {
  const before = run.ceilings.get(node.id);
  const slotsBefore = before ? slotsNow(before, run) : Number.POSITIVE_INFINITY;
  const backoff = before && slotsBefore > before.slots ? riseBackoffFactor : 1;
  run.ceilings.set(node.id, {
    ...to,
    slots: Math.min(to.slots, slotsBefore),
    successesThen: run.results.successes,
    successesPerRise: backoff * (before?.successesPerRise ?? riseSuccesses),
  });
}

function expectedUseOf({ experience }: Sources, task: Contender): MemoryUse {
  if (task.demand.isService || hasMemoryLimit(task.template)) return noUse;
  return atLeast(experience.memoryUseOf(task), task.shortages.needBytes);
}

/** The node's memory for tasks, without the part that its worker keeps free. */
function usableBytesOf({ allocation, capacity }: SchedulerNode): number {
  const totalBytes = Math.min(capacity.memoryBytes, allocation.memoryPoolBytes);
  return Math.max(0, totalBytes - memoryReserveOf(capacity.memoryBytes));
}

/** What each task on the node uses, has reserved, or is expected to use, whichever is most. */
function usesOn(sources: Sources, { allocation }: SchedulerNode) {
  const jobs: MemoryUse[] = [];
  const services: MemoryUse[] = [];
  for (const id of allocation.tasks.keys()) {
    const task = sources.taskOf(id);
    if (task === undefined || allocation.waiting.has(id)) continue;
    const { isService, resources } = task.demand;
    const reservedBytes = hasMemoryLimit(task.template) ? resources.memoryBytes : 0;
    const knownBytes = Math.max(reservedBytes, allocation.usedBytesOf(id) ?? 0);
    (isService ? services : jobs).push(atLeast(expectedUseOf(sources, task), knownBytes));
  }
  return { jobs, services };
}
