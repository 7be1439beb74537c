import type { Gpu } from '../../../cluster/inventory/model/schemas.ts';
import type { GpuDemand } from './demand.ts';
import { GpuReservations } from './gpu-reservations.ts';

/** A GPU that tasks can have. */
export interface LentGpu {
  readonly id: number;
  readonly uuid: string;
  readonly model: string;
  readonly memoryBytes: number;
  /** As measured last. */
  readonly freeBytes: number;
  /** 8.9; null: not known. */
  readonly computeCapability: number | null;
  /** How much of it is taken now, its processor or its memory, in quarters: measurements tremble. */
  readonly takenQuarters: number;
  /** °C, in steps of ten. */
  readonly warmth: number;
  /** It has its hands full, or is so hot that it slows down. */
  readonly isStrained: boolean;
  /** It takes one process at a time. */
  readonly isExclusive: boolean;
  /** Programs that are no tasks compute on it. */
  readonly hasOthers: boolean;
  /** What comes through to it, in lanes of the first generation of PCIe. */
  readonly lanes: number;
  /** What each process of ours uses of it, by task. */
  readonly usedByTask: ReadonlyMap<string, number>;
}

/** Broken GPUs of a node that are explained. */
const brokenMax = 4;
/** Smaller ones draw the picture of an office machine, with memory that is the machine's. */
const lentMemoryBytesMin = 2 ** 30;

/**
 * A GPU as the scheduler uses it; undefined when no task can have it: it is lost, has no driver, no memory of
 * its own, or is cut into instances (MIG), which are shown and not lent.
 */
export function lentGpu(gpu: Gpu): LentGpu | undefined {
  const { uuid, memory_free_bytes: freeBytes, is_memory_unified: isUnified = false } = gpu;
  // That of a machine which does not tell its memory is lent, but no part of it.
  const memoryBytes = gpu.memory_total_bytes ?? (isUnified ? 0 : undefined);
  const isUsable = whyNotUsable(gpu) === undefined && gpu.is_mig_enabled !== true;
  if (!isUsable || uuid === undefined || memoryBytes === undefined) return undefined;
  if (memoryBytes < lentMemoryBytesMin && !isUnified) return undefined;
  const capability = Number.parseFloat(gpu.compute_capability ?? '');
  const usedByTask = new Map<string, number>();
  for (const { task_id: taskId, memory_bytes: bytes = 0 } of gpu.processes ?? []) {
    if (taskId !== undefined) usedByTask.set(taskId, (usedByTask.get(taskId) ?? 0) + bytes);
  }
  return {
    id: gpu.id,
    uuid,
    model: gpu.model,
    memoryBytes,
    freeBytes: freeBytes ?? memoryBytes,
    takenQuarters: Math.round(4 * takenShare(gpu)),
    warmth: Math.floor((gpu.temperature ?? 0) / 10),
    isStrained: (gpu.utilization ?? 0) >= 90 || (gpu.temperature ?? 0) >= 85,
    isExclusive: gpu.compute_mode === 'exclusive',
    hasOthers: gpu.processes?.some(({ task_id: taskId }) => taskId === undefined) ?? false,
    lanes: lanesOf(gpu.pcie?.bottleneck),
    computeCapability: Number.isFinite(capability) ? capability : null,
    usedByTask,
  };
}

/** For people; undefined: nothing stands against it. */
function whyNotUsable({ state = 'ok', problem, compute_mode: mode }: Gpu): string | undefined {
  if (state !== 'ok') return problem ?? 'it does not answer';
  return mode === 'prohibited' ? 'nobody may compute on it (nvidia-smi -c 0)' : undefined;
}

function takenShare(gpu: Gpu): number {
  const { memory_total_bytes: total = 0, memory_free_bytes: free = total } = gpu;
  return Math.max((gpu.utilization ?? 0) / 100, total > 0 ? 1 - free / total : 0);
}

/** Of `3.0 x 4`: each generation is twice as fast as the one before. */
function lanesOf(link: string | undefined): number {
  const [, generation, width] = /^(\d)\.\d x (\d+)$/.exec(link ?? '') ?? [];
  return generation === undefined ? 0 : 2 ** (Number(generation) - 1) * Number(width);
}

/** The GPUs of one node: what they are, what was measured, and who holds them. */
export class NodeGpus {
  readonly reservations = new GpuReservations();
  #gpus: readonly LentGpu[] = [];
  /** Why others are not lent, for people. */
  #broken: readonly string[] = [];

  /** @returns whether a task that found no GPU might find one now */
  measured(gpus: readonly Gpu[]): boolean {
    const before = new Map(this.#gpus.map((gpu) => [gpu.uuid, gpu.freeBytes]));
    this.#gpus = gpus.map(lentGpu).filter((gpu) => gpu !== undefined);
    this.#broken = gpus
      .map((gpu) => ({ id: gpu.id, why: whyNotUsable(gpu) }))
      .filter(({ why }) => why !== undefined)
      .slice(0, brokenMax)
      .map(({ id, why }) => `GPU ${id} cannot be used: ${why}`);
    return this.#gpus.some(({ uuid, freeBytes }) => freeBytes > (before.get(uuid) ?? -1));
  }

  /** Is any of them so? Where there are none, none is asked for. */
  some(test: (gpu: LentGpu | null) => boolean): boolean {
    return this.#gpus.length === 0 ? test(null) : this.#gpus.some(test);
  }

  /** GPUs that are lent. */
  get count(): number {
    return this.#gpus.length;
  }

  /** For people: how many it lends, and why not the others. */
  get offer(): string {
    return [`it lends ${this.count}`, ...this.#broken].join('; ');
  }

  /** Those that somebody holds, alone or with others. */
  get heldCount(): number {
    return this.#gpus.filter(({ uuid }) => !this.reservations.isFree(uuid)).length;
  }

  /** Are there enough that could ever do, whoever holds them now? */
  couldFit(demand: GpuDemand): boolean {
    return this.#gpus.filter((gpu) => isOfKind(gpu, demand)).length >= demand.count;
  }

  /** UUIDs of the GPUs that the task would get; null: there are not enough now. */
  pick(demand: GpuDemand): readonly string[] | null {
    const fitting = this.#gpus.filter((gpu) => this.#fits(gpu, demand));
    if (fitting.length < demand.count) return null;
    // Who shares fills up one GPU before the next, unless that is strained.
    const isShared = (gpu: LentGpu) =>
      demand.memoryBytes !== null && !this.reservations.isFree(gpu.uuid) && !gpu.isStrained;
    const order = fitting.toSorted(
      (a, b) =>
        Number(isShared(b)) - Number(isShared(a)) ||
        (isShared(a) ? this.availableBytes(a) - this.availableBytes(b) : compareIdle(a, b)) ||
        a.id - b.id,
    );
    return order.slice(0, demand.count).map(({ uuid }) => uuid);
  }

  /**
   * Measured free memory less what is reserved and not used yet: other programs' use counts, and what our
   * own tasks use is not counted twice.
   */
  availableBytes(gpu: LentGpu): number {
    let bytes = gpu.freeBytes;
    for (const { taskId, memoryBytes } of this.reservations.holdersOf(gpu.uuid)) {
      if (memoryBytes === null) return 0;
      bytes -= Math.max(0, memoryBytes - (gpu.usedByTask.get(taskId) ?? 0));
    }
    return Math.max(0, bytes);
  }

  /** For people: what each of them has to give to this demand. */
  describe(demand: GpuDemand): string {
    if (this.#gpus.length === 0) return ['it lends no GPU', ...this.#broken].join('; ');
    return this.#gpus.map((gpu) => `GPU ${gpu.id} ${this.#state(gpu, demand)}`).join(', ');
  }

  #state(gpu: LentGpu, demand: GpuDemand): string {
    if (demand.isWanted?.(gpu) === false) return `is none that --on allows (${gpu.model})`;
    if (!isOfKind(gpu, demand)) return `is too small or too old (${kindText(gpu)})`;
    if (!this.reservations.isShareable(gpu.uuid)) return 'is held by a task';
    if (gpu.isExclusive && gpu.hasOthers) return 'takes one process at a time, and has one';
    if (demand.memoryBytes !== null) return `has ${mebibytes(this.availableBytes(gpu))} free`;
    return this.reservations.isFree(gpu.uuid) ? 'is free' : 'is shared by tasks';
  }

  #fits(gpu: LentGpu, demand: GpuDemand): boolean {
    if (!isOfKind(gpu, demand)) return false;
    if (gpu.isExclusive && (gpu.hasOthers || !this.reservations.isFree(gpu.uuid))) return false;
    if (demand.memoryBytes === null) return this.reservations.isFree(gpu.uuid);
    const isShareable = this.reservations.isShareable(gpu.uuid);
    return isShareable && this.availableBytes(gpu) >= demand.memoryBytes;
  }
}

/** Idle ones first, then cool ones, then those with the better connection, then the emptiest. */
function compareIdle(a: LentGpu, b: LentGpu): number {
  return (
    a.takenQuarters - b.takenQuarters ||
    a.warmth - b.warmth ||
    b.lanes - a.lanes ||
    b.freeBytes - a.freeBytes
  );
}

/** Is it large and new enough, were it empty? */
function isOfKind(gpu: LentGpu, demand: GpuDemand): boolean {
  const { memoryBytes, computeCapability } = demand;
  const isLarge = memoryBytes === null || gpu.memoryBytes >= memoryBytes;
  const isNew = computeCapability === null || (gpu.computeCapability ?? 0) >= computeCapability;
  return isLarge && isNew && demand.isWanted?.(gpu) !== false;
}

const mebibytes = (bytes: number) => `${Math.round(bytes / 2 ** 20)} MiB`;

function kindText({ memoryBytes, computeCapability }: LentGpu): string {
  return `${mebibytes(memoryBytes)}, compute capability ${computeCapability ?? 'unknown'}`;
}
