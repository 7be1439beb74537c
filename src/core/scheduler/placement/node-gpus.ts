/** Decides which of a node's GPUs are schedulable, and selects GPUs for a task. */

import type { Gpu } from '../../../domain/nodes/inventory.ts';
import type { GpuDemand, LentGpu } from '../../../domain/nodes/resources.ts';
import { gpuFailures } from '../../../domain/runtimes/gpu-runtimes.ts';
import { printable } from '../../../lib/printable.ts';
import { GpuReservations } from './gpu-reservations.ts';

/** Maximum number of unusable GPUs per node that an explanation lists. */
const brokenMax = 4;
const namedProcessesMax = 3;
/** A GPU with less memory than this is assumed to be integrated graphics that uses system RAM. */
const lentMemoryBytesMin = 2 ** 30;

/**
 * Converts an inventory GPU to the scheduler's view. Returns undefined if tasks cannot use it: it
 * is not responding, has no driver, has no dedicated memory, or is partitioned with MIG.
 */
export function lentGpu(gpu: Gpu): LentGpu | undefined {
  const { uuid, memory_free_bytes: freeBytes, is_memory_unified: isUnified = false } = gpu;
  // Intel's cards, and some GPUs that share the system's RAM, report no memory size. Treat the size as 0,
  // so that a task can reserve the whole GPU but cannot request a specific amount of its memory.
  const needsNoSize = isUnified || (gpu.vendor === 'intel' && gpu.is_integrated === false);
  const memoryBytes = gpu.memory_total_bytes ?? (needsNoSize ? 0 : undefined);
  const isUsable = whyNotUsable(gpu) === undefined && gpu.is_mig_enabled !== true;
  if (!isUsable || uuid === undefined || memoryBytes === undefined) return undefined;
  if (memoryBytes < lentMemoryBytesMin && !needsNoSize) return undefined;
  const capability = Number.parseFloat(gpu.compute_capability ?? '');
  const usedByTask = new Map<string, number>();
  for (const { task_id: taskId, memory_bytes: bytes = 0 } of gpu.processes ?? []) {
    if (taskId !== undefined) usedByTask.set(taskId, (usedByTask.get(taskId) ?? 0) + bytes);
  }
  return {
    id: gpu.id,
    uuid,
    model: gpu.model,
    vendor: gpu.vendor,
    memoryBytes,
    freeBytes: freeBytes ?? memoryBytes,
    utilisationQuarters: Math.round(4 * utilisation(gpu)),
    temperatureBucket: Math.floor((gpu.temperature ?? 0) / 10),
    isSaturatedOrHot: (gpu.utilization ?? 0) >= 90 || (gpu.temperature ?? 0) >= 85,
    isExclusive: gpu.compute_mode === 'exclusive',
    hasExternalProcesses:
      gpu.processes?.some(({ task_id: taskId }) => taskId === undefined) ?? false,
    isIntegrated: isIntegrated(gpu),
    outsideUse: outsideUseOf(gpu),
    pcieLanes: lanesOf(gpu.pcie?.bottleneck),
    computeCapability: Number.isFinite(capability) ? capability : null,
    usedByTask,
    ...(gpu.self_tests && { selfTests: gpu.self_tests }),
  };
}

/** NVIDIA's GPUs with unified memory, such as Jetson and DGX Spark, are built for computing. */
function isIntegrated(gpu: Gpu): boolean {
  return gpu.is_integrated ?? (gpu.is_memory_unified === true && gpu.vendor === 'amd');
}

/** A broken card counts, so that its work waits instead of running on the CPU or far more slowly. */
function isDiscrete(gpu: Gpu): boolean {
  return (
    gpu.vendor === 'nvidia' ||
    (!isIntegrated(gpu) && (gpu.state === 'lost' || lentGpu(gpu) !== undefined))
  );
}

/**
 * Drivers list only compute processes. A desktop with a browser uses up to about 2 GiB without being listed,
 * and so does a game with far more. Memory without a process therefore has the higher threshold.
 */
function outsideUseOf(gpu: Gpu): string | null {
  const { memory_total_bytes: total = 0, memory_free_bytes: free = total, processes = [] } = gpu;
  const bytesOf = (some: typeof processes) =>
    some.reduce((sum, { memory_bytes: bytes = 0 }) => sum + bytes, 0);
  const { outside = [], own = [] } = Object.groupBy(processes, (it) =>
    it.task_id === undefined ? 'outside' : 'own',
  );
  if (bytesOf(outside) > Math.max(total / 4, 2 ** 30)) {
    return outside
      .toSorted((a, b) => bytesOf([b]) - bytesOf([a]))
      .slice(0, namedProcessesMax)
      .map((it) => `${printable(it.name)} (pid ${it.pid}, ${mebibytes(bytesOf([it]))})`)
      .join(', ');
  }
  // Unified memory also holds the programs that do not use the GPU.
  const usedBytes = gpu.is_memory_unified ? 0 : total - free - bytesOf(own);
  return usedBytes > Math.max(total / 2, 2 ** 31)
    ? `programs that the driver does not list (${mebibytes(usedBytes)})`
    : null;
}

/** Returns a human-readable reason why the GPU is unusable, or undefined if it is usable. */
function whyNotUsable({ state = 'ok', problem, compute_mode: mode }: Gpu): string | undefined {
  if (state !== 'ok') return problem ?? 'the device is not responding';
  return mode === 'prohibited'
    ? 'its compute mode is prohibited (to allow it, run nvidia-smi -c 0)'
    : undefined;
}

function utilisation(gpu: Gpu): number {
  const { memory_total_bytes: total = 0, memory_free_bytes: free = total } = gpu;
  return Math.max((gpu.utilization ?? 0) / 100, total > 0 ? 1 - free / total : 0);
}

/**
 * Converts a PCIe link such as `3.0 x 4` to the number of PCIe 1.0 lanes with the same bandwidth.
 * Each generation doubles the bandwidth.
 */
function lanesOf(link: string | undefined): number {
  const [, generation, width] = /^(\d)\.\d x (\d+)$/.exec(link ?? '') ?? [];
  return generation === undefined ? 0 : 2 ** (Number(generation) - 1) * Number(width);
}

/** The GPUs of one node, with their latest measurements and reservations. */
export class NodeGpus {
  readonly reservations = new GpuReservations();
  #gpus: readonly LentGpu[] = [];
  /** Human-readable reasons why other GPUs of the node are unusable. */
  #broken: readonly string[] = [];
  #discrete: readonly Gpu[] = [];
  /** Describes a discrete GPU on any node that the task may use, if there is one. See `DiscreteGpus`. */
  discreteAlternative = (demand: GpuDemand): string | undefined =>
    this.findDiscrete(demand) && 'the node has a discrete GPU';

  /** Stores a new measurement. Returns true if a task that did not fit before might fit now. */
  recordMeasurement(gpus: readonly Gpu[]): boolean {
    const before = new Map(this.#gpus.map((gpu) => [gpu.uuid, gpu]));
    this.#gpus = gpus.map(lentGpu).filter((gpu) => gpu !== undefined);
    this.#discrete = gpus.filter(isDiscrete);
    this.#broken = gpus
      .map((gpu) => ({ id: gpu.id, why: whyNotUsable(gpu) }))
      .filter(({ why }) => why !== undefined)
      .slice(0, brokenMax)
      .map(({ id, why }) => `GPU ${id} cannot be used: ${why}`);
    return this.#gpus.some(({ uuid, freeBytes, outsideUse }) => {
      const old = before.get(uuid);
      return !old || freeBytes > old.freeBytes || (old.outsideUse !== null && outsideUse === null);
    });
  }

  /** Whether any GPU passes the test. On a node without GPUs, the test is called once with null. */
  some(test: (gpu: LentGpu | null) => boolean): boolean {
    return this.#gpus.length === 0 ? test(null) : this.#gpus.some(test);
  }

  /** Returns a discrete GPU of the requested kind and size, even a busy or broken one. */
  findDiscrete({
    memoryBytes: neededBytes,
    matchesSelector,
  }: Partial<GpuDemand> = {}): Gpu | undefined {
    return this.#discrete.find((gpu) => {
      // Only a broken GPU may turn out to have any size.
      const memoryBytes = gpu.memory_total_bytes ?? lentGpu(gpu)?.memoryBytes ?? Infinity;
      const { vendor, model } = gpu;
      return (
        memoryBytes >= (neededBytes ?? 0) &&
        matchesSelector?.({ vendor, model, memoryBytes }) !== false
      );
    });
  }

  #isEligible(gpu: LentGpu, demand: GpuDemand): boolean {
    return isSuitable(gpu, demand) && !(gpu.isIntegrated && this.discreteAlternative(demand));
  }

  #failuresOf(gpu: LentGpu, demand: GpuDemand): readonly string[] {
    if (!isSuitable(gpu, demand) || this.#isEligible(gpu, demand)) return failureOf(gpu, demand);
    return [
      `is integrated, and ${this.discreteAlternative(demand)}; to use the integrated GPU, pass --on 'model:"${printable(gpu.model).replace(/['"].*/, '')}"'`,
    ];
  }

  /** The GPUs that tasks can use. */
  get all(): readonly LentGpu[] {
    return this.#gpus;
  }

  /** Number of GPUs that tasks can use. */
  get count(): number {
    return this.#gpus.length;
  }

  /** Describes how many of the node's GPUs tasks can use, and why the others are unusable. */
  get offer(): string {
    return [`usable GPUs on the node: ${this.count}`, ...this.#broken].join('; ');
  }

  /** Describes the GPUs that are integrated, or whose driver does not work in the task's runtime. */
  failuresFor(demand: GpuDemand): readonly string[] {
    return this.#gpus
      .flatMap((gpu) => this.#failuresOf(gpu, demand).map((text) => `GPU ${gpu.id} ${text}`))
      .slice(0, brokenMax);
  }

  /** Changes whenever a GPU is added or removed, or the result of a self-test changes. */
  get signature(): string {
    return this.#gpus
      .map(({ selfTests }) => `[${selfTests?.map(({ state }) => state).join()}]`)
      .concat(String(this.#discrete.length))
      .join();
  }

  /** Number of GPUs with an exclusive or shared reservation. */
  get heldCount(): number {
    return this.#gpus.filter(({ uuid }) => !this.reservations.isFree(uuid)).length;
  }

  /** Whether the node has enough suitable GPUs, ignoring current reservations. */
  couldFit(demand: GpuDemand): boolean {
    return this.#gpus.filter((gpu) => this.#isEligible(gpu, demand)).length >= demand.count;
  }

  /**
   * Returns the UUIDs of the GPUs that the task would get, or null if too few are available now.
   */
  pick(demand: GpuDemand): readonly string[] | null {
    const fitting = this.#gpus.filter((gpu) => this.#fits(gpu, demand));
    const suitable = demand.isAll ? this.#gpus.filter((gpu) => this.#isEligible(gpu, demand)) : [];
    const count = Math.max(demand.count, suitable.length);
    if (fitting.length < count) return null;
    // For a task that can share a GPU, prefer a GPU that other tasks already share, so that the
    // remaining GPUs stay free. Do not prefer a GPU that is saturated or hot.
    const isShared = (gpu: LentGpu) =>
      Boolean(demand.memoryBytes) && !this.reservations.isFree(gpu.uuid) && !gpu.isSaturatedOrHot;
    // A request without a size may need any amount, so such requests are spread instead.
    const crowd = (gpu: LentGpu) =>
      demand.memoryBytes === 0 ? this.reservations.holdersOf(gpu.uuid).length : 0;
    const order = fitting.toSorted(
      (a, b) =>
        crowd(a) - crowd(b) ||
        Number(isShared(b)) - Number(isShared(a)) ||
        (isShared(a) ? this.availableBytes(a) - this.availableBytes(b) : compareIdle(a, b)) ||
        a.id - b.id,
    );
    return order.slice(0, count).map(({ uuid }) => uuid);
  }

  /**
   * Predicts the state of the GPUs after these tasks have ended. Memory that the last measurement attributes
   * to tasks that have already ended also counts as free.
   */
  without(taskIds: ReadonlySet<string>): NodeGpus {
    const next = new NodeGpus();
    next.discreteAlternative = this.discreteAlternative;
    for (const [taskId, reservation] of this.reservations.entries())
      if (!taskIds.has(taskId)) next.reservations.reserve(taskId, reservation);
    next.#gpus = this.#gpus.map((gpu) => {
      const ended = [...gpu.usedByTask].filter(
        ([taskId]) => next.reservations.of(taskId).length === 0,
      );
      // A node cannot attribute every process to its task. Assume that such a task uses its reservation.
      const unattributed = this.reservations
        .holdersOf(gpu.uuid)
        .filter(({ taskId }) => taskIds.has(taskId) && !gpu.usedByTask.has(taskId));
      const freedBytes = [
        ...ended.map(([, bytes]) => bytes),
        ...unattributed.map(({ memoryBytes }) => memoryBytes || gpu.memoryBytes),
      ].reduce((sum, bytes) => sum + bytes, 0);
      const freeBytes = Math.min(gpu.memoryBytes, gpu.freeBytes + freedBytes);
      return { ...gpu, freeBytes, outsideUse: unattributed.length > 0 ? null : gpu.outsideUse };
    });
    return next;
  }

  /**
   * Returns the GPU memory available for new tasks: the measured free memory, minus memory that
   * tasks have reserved but do not use yet. The measurement already reflects what tasks and other
   * programs use.
   */
  availableBytes(gpu: LentGpu): number {
    let bytes = gpu.freeBytes;
    for (const { taskId, memoryBytes } of this.reservations.holdersOf(gpu.uuid)) {
      if (memoryBytes === null) return 0;
      bytes -= Math.max(0, memoryBytes - (gpu.usedByTask.get(taskId) ?? 0));
    }
    return Math.max(0, bytes);
  }

  /** Describes the availability of each GPU for this demand. */
  describe(demand: GpuDemand): string {
    if (this.#gpus.length === 0) return ['the node lends no GPU', ...this.#broken].join('; ');
    return this.#gpus.map((gpu) => `GPU ${gpu.id} ${this.#state(gpu, demand)}`).join(', ');
  }

  #state(gpu: LentGpu, demand: GpuDemand): string {
    if (demand.matchesSelector?.(gpu) === false) return `does not match --on (${gpu.model})`;
    const [failure] = this.#failuresOf(gpu, demand);
    if (failure !== undefined) return failure;
    if (!this.#isEligible(gpu, demand)) return `is too small or too old (${kindText(gpu)})`;
    if (!this.reservations.isShareable(gpu.uuid)) return 'is held by a task';
    if (gpu.isExclusive && gpu.hasExternalProcesses)
      return 'allows one process at a time and is in use';
    if (demand.memoryBytes !== null) return `has ${mebibytes(this.availableBytes(gpu))} free`;
    if (!this.reservations.isFree(gpu.uuid)) return 'is shared by tasks';
    return gpu.outsideUse === null ? 'is free' : `is in use by ${gpu.outsideUse}`;
  }

  #fits(gpu: LentGpu, demand: GpuDemand): boolean {
    if (!this.#isEligible(gpu, demand)) return false;
    if (gpu.isExclusive && (gpu.hasExternalProcesses || !this.reservations.isFree(gpu.uuid)))
      return false;
    if (demand.memoryBytes === null)
      return gpu.outsideUse === null && this.reservations.isFree(gpu.uuid);
    const isShareable = this.reservations.isShareable(gpu.uuid);
    return isShareable && this.availableBytes(gpu) >= demand.memoryBytes;
  }
}

/**
 * Orders GPUs by lowest utilisation, then lowest temperature, highest bandwidth and most free
 * memory.
 */
function compareIdle(a: LentGpu, b: LentGpu): number {
  return (
    a.utilisationQuarters - b.utilisationQuarters ||
    a.temperatureBucket - b.temperatureBucket ||
    b.pcieLanes - a.pcieLanes ||
    b.freeBytes - a.freeBytes
  );
}

/**
 * Whether the GPU matches the demand's size, compute capability and selector, ignoring current use.
 */
function isSuitable(gpu: LentGpu, demand: GpuDemand): boolean {
  const { memoryBytes, computeCapability } = demand;
  const isLarge = memoryBytes === null || gpu.memoryBytes >= memoryBytes;
  const isNew = computeCapability === null || (gpu.computeCapability ?? 0) >= computeCapability;
  return (
    isLarge &&
    isNew &&
    demand.matchesSelector?.(gpu) !== false &&
    failureOf(gpu, demand).length === 0
  );
}

/** Empty unless the GPU has failed its test in the runtime that the task would use. */
function failureOf({ selfTests = [] }: LentGpu, { runtimes = [] }: GpuDemand): readonly string[] {
  const tests = runtimes.flatMap((name) => selfTests.filter(({ runtime }) => runtime === name));
  return gpuFailures(tests.slice(0, 1));
}

const mebibytes = (bytes: number) => `${Math.round(bytes / 2 ** 20)} MiB`;

function kindText({ memoryBytes, computeCapability }: LentGpu): string {
  const size = memoryBytes === 0 ? 'unknown memory size' : mebibytes(memoryBytes);
  return `${size}, compute capability ${computeCapability ?? 'unknown'}`;
}
