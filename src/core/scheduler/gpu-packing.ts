/**
 * Packs jobs with `gpu_memory_auto` onto GPUs by their measured use, as shortages.ts does for RAM.
 *
 * A job expects the peak of finished jobs of its kind, or else of those that are running on the node. Until
 * one has been measured, it expects half of a GPU. It joins other jobs while their memory fits together and
 * the GPU has idle time. If it runs out of memory in company, it runs again and expects more. If it was
 * alone, it needs a larger GPU, and fails if there is none.
 *
 * Invariant: an estimate never keeps a job off the largest GPU while no other job is using that.
 */
import type { GpuDemand, LentGpu } from '../../domain/nodes/resources.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { formatSize } from '../../lib/size.ts';
import type { ActiveTask, Contender } from './active-task.ts';
import type { Experience } from './experience.ts';
import type { NodeSet } from './node-set.ts';
import type { PackedGpus } from './placement/gpu-reservations.ts';
import {
  atLeast,
  bytesTogether,
  largerFactor,
  type MemoryUse,
  needAfter,
  noUse,
} from './placement/memory-use.ts';
import { kindOf } from './placement/run-history.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import type { Misfit } from './shortages.ts';

/** Samples miss short peaks, so jobs fill only this part of a GPU. */
const fillFraction = 0.95;
/** A job that is still running may not have reached its peak. */
const runningFactor = 1.5;
/** CUDA cannot even start in less. */
const roomBytesMin = 2 ** 29;
/** From this utilisation, another job would only take time from the others. */
const saturatedPercent = 90;
/** Each job that has reached the GPU admits this many, because those that are starting add no load yet. */
const jobsPerMeasured = 8;

/** The GPUs of a node have no idle time, or their first jobs have not been measured yet. */
export interface BusyGpus {
  readonly rule: 'crowded';
  readonly areGpusBusy: true;
}

interface Sources {
  readonly nodeSet: Pick<NodeSet, 'values'>;
  readonly experience: Pick<Experience, 'gpuUseOf'>;
  taskOf(this: void, id: string): ActiveTask | undefined;
}

/** What one GPU offers a job. A GPU that is `small` has no other job, but less than the job expects. */
interface Offer {
  readonly gpu: LentGpu;
  readonly fit: 'fits' | 'small' | 'full' | 'busy';
  readonly jobCount: number;
  readonly sizeBytes: number;
  /** Undefined unless it comes from measurements. */
  readonly needBytes: number | undefined;
}

/**
 * Returns null if the job is not packed, or is expected to fit.
 * @param usableNodes The nodes that could run the job once they have room.
 */
export function gpuMisfitOn(
  sources: Sources,
  task: Contender,
  node: SchedulerNode,
  usableNodes: () => Iterable<SchedulerNode>,
): Misfit | BusyGpus | null {
  const { gpus: demand } = task.demand;
  if (!demand?.isPacked) return null;
  const offers = offersOn(sources, task, demand, node);
  const count = node.gpus.countFor(demand);
  const isLargest = ({ sizeBytes }: Offer): boolean =>
    ![...usableNodes()].some((other) => hasLargerGpu(sources, demand, other, sizeBytes));
  const open = offers.filter((it) => it.fit === 'fits' || (it.fit === 'small' && isLargest(it)));
  if (open.length >= count) return null;
  if (offers.some(({ fit }) => fit === 'busy')) return { rule: 'crowded', areGpusBusy: true };
  const isTooSmall =
    offers.length === node.gpus.eligible(demand).length &&
    offers.every(({ fit }) => fit === 'small');
  const [{ needBytes } = {}] = offers;
  if (needBytes === undefined) return { rule: 'crowded', areGpusBusy: true };
  const slots = offers.reduce((sum, { jobCount }) => sum + jobCount, 0);
  return { rule: isTooSmall ? 'too small' : 'crowded', resource: 'gpu_memory', slots, needBytes };
}

/** Selects the GPUs for a job that `gpuMisfitOn` has accepted, or undefined if it is not packed. */
export function packedGpusOf(
  sources: Sources,
  task: Contender,
  node: SchedulerNode,
): PackedGpus | undefined {
  const { gpus: demand } = task.demand;
  if (!demand?.isPacked) return undefined;
  const rank = ({ fit }: Offer): number => ['fits', 'small', 'busy', 'full'].indexOf(fit);
  const offers = offersOn(sources, task, demand, node)
    .toSorted((a, b) => rank(a) - rank(b) || a.jobCount - b.jobCount || b.sizeBytes - a.sizeBytes)
    .slice(0, node.gpus.countFor(demand));
  return { uuids: offers.map(({ gpu }) => gpu.uuid), expectedBytes: offers[0]?.needBytes ?? 0 };
}

/** Like `recordShortage`, for GPU memory. Call this while the task still has its GPUs. */
export function recordGpuShortage(
  sources: Sources,
  wallMs: number,
  task: ActiveTask,
  node: SchedulerNode,
  { usage }: AttemptOutcome,
): string | null {
  const { gpus: demand } = task.demand;
  const { reservations } = node.gpus;
  const gpu = node.gpus.all.find(({ uuid }) => reservations.of(task.id).includes(uuid));
  if (!demand?.isPacked || gpu === undefined) {
    task.recordShortage({});
    return null;
  }
  const wholeBytes = sizeOf(sources, node, gpu);
  const isAlone = !reservations.hadCompany(task.id);
  const needBytes = needAfter({
    count: task.shortages.count,
    needBytes: task.shortages.gpuNeedBytes,
    peakBytes: Math.min(usage?.gpu_memory_peak_bytes ?? 0, wholeBytes),
    wholeBytes,
    jobCount: reservations.holdersOf(gpu.uuid).length,
    isAlone,
  });
  task.recordShortage({ gpuNeedBytes: Math.round(needBytes) });
  if (!isAlone) return null;
  const tooSmall = sources.nodeSet
    .values()
    .filter((other) => !hasLargerGpu(sources, demand, other, wholeBytes));
  const size = formatSize(wholeBytes);
  task.recordFailure([...tooSmall.map(({ id }) => id)], {
    fault: 'size',
    reason: `the task needs more than ${size} of GPU memory`,
    at: wallMs,
  });
  return `it ran alone on a GPU of ${node.name}, which has ${size} for jobs`;
}

function offersOn(
  sources: Sources,
  task: Contender,
  demand: GpuDemand,
  node: SchedulerNode,
): readonly Offer[] {
  const { activity, reservations } = node.gpus;
  const expectedOf = estimatorFor(sources, node);
  const measured = expectedOf(task);
  return node.gpus.fitting(demand).map((gpu) => {
    const holders = reservations.holdersOf(gpu.uuid);
    const jobs = holders.flatMap(({ taskId, memoryBytes }) => {
      const job = sources.taskOf(taskId);
      return job && !job.demand.isService ? { job, reservedBytes: memoryBytes ?? 0 } : [];
    });
    const roomBytes = roomOf(sources, node, gpu);
    const unknown = atLeast(noUse, roomBytes / 2);
    const use = atLeast(measured ?? unknown, task.shortages.gpuNeedBytes);
    const uses = jobs.map(({ job, reservedBytes }) => {
      const expected = job.demand.gpus?.isPacked ? (expectedOf(job) ?? unknown) : noUse;
      const { gpuNeedBytes } = job.shortages;
      return atLeast(expected, Math.max(reservedBytes, gpuNeedBytes, activity.peakOf(job.id)));
    });
    const packed = jobs.filter(({ job }) => job.demand.gpus?.isPacked);
    const measuredCount = packed.filter(({ job }) => activity.peakOf(job.id) > 0).length;
    const loadPercent = Math.max(gpu.loadPercent, holders.length * activity.loadPerTask(gpu.uuid));
    const isBusy =
      (packed.length > 0 && loadPercent >= saturatedPercent) ||
      packed.length >= jobsPerMeasured * Math.max(1, measuredCount);
    const fitOf = (): Offer['fit'] => {
      if (roomBytes < roomBytesMin) return 'full';
      if (jobs.length === 0) return use.mean <= fillFraction * roomBytes ? 'fits' : 'small';
      if (isBusy) return 'busy';
      return bytesTogether([use, ...uses]) <= fillFraction * roomBytes ? 'fits' : 'full';
    };
    const isKnown = measured !== undefined || task.shortages.gpuNeedBytes > 0;
    return {
      gpu,
      fit: fitOf(),
      jobCount: packed.length,
      sizeBytes: sizeOf(sources, node, gpu),
      needBytes: isKnown ? Math.round(bytesTogether([use])) : undefined,
    };
  });
}

/** Returns a function that gives the use of a packed job, or undefined if nothing has been measured. */
function estimatorFor(
  { experience, taskOf }: Sources,
  { gpus: { activity, reservations } }: SchedulerNode,
): (task: Contender) => MemoryUse | undefined {
  const keyOf = ({ array, account, template }: Contender): string =>
    array?.id ?? kindOf(account, template);
  const running = new Map<string, number>();
  for (const [taskId, { isPacked }] of reservations.entries()) {
    const job = isPacked && activity.isSteady(taskId) ? taskOf(taskId) : undefined;
    if (job)
      running.set(keyOf(job), Math.max(running.get(keyOf(job)) ?? 0, activity.peakOf(taskId)));
  }
  return (task) => {
    const peakBytes = running.get(keyOf(task));
    return (
      experience.gpuUseOf(task) ??
      (peakBytes ? atLeast(noUse, runningFactor * peakBytes) : undefined)
    );
  };
}

/** What each service on a GPU uses or has reserved. An exclusive one reserves everything. */
function servicesOn({ taskOf }: Sources, node: SchedulerNode, gpu: LentGpu): readonly number[] {
  return node.gpus.reservations
    .holdersOf(gpu.uuid)
    .filter(({ taskId }) => taskOf(taskId)?.demand.isService)
    .map(({ taskId, memoryBytes }) =>
      Math.max(memoryBytes ?? gpu.memoryBytes, gpu.usedByTask.get(taskId) ?? 0),
    );
}

/** The GPU's memory without that of its services, which do not end. */
function sizeOf(sources: Sources, node: SchedulerNode, gpu: LentGpu): number {
  return servicesOn(sources, node, gpu).reduce(
    (rest, bytes) => Math.max(0, rest - bytes),
    gpu.memoryBytes,
  );
}

/** The part of `sizeOf` that the driver and other programs leave. A GPU without a size counts as 1 GiB. */
function roomOf(sources: Sources, node: SchedulerNode, gpu: LentGpu): number {
  if (gpu.memoryBytes === 0) return 2 ** 30;
  const ofTasks = gpu.usedByTask.values().reduce((sum, bytes) => sum + bytes, 0);
  const outsideBytes = Math.max(0, gpu.memoryBytes - gpu.freeBytes - ofTasks);
  return sizeOf(sources, node, gpu) - outsideBytes;
}

function hasLargerGpu(
  sources: Sources,
  demand: GpuDemand,
  node: SchedulerNode,
  bytes: number,
): boolean {
  const larger = node.gpus
    .eligible(demand)
    .filter((gpu) => sizeOf(sources, node, gpu) > largerFactor * bytes);
  return larger.length >= node.gpus.countFor(demand);
}
