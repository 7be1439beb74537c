/** Selects the GPUs of a node for a task. */

import type { Gpu } from '../../../domain/nodes/inventory.ts';
import type { GpuDemand, LentGpu } from '../../../domain/nodes/resources.ts';
import { gpuFailures } from '../../../domain/runtimes/gpu-runtimes.ts';
import { printable } from '../../../lib/printable.ts';
import { GpuActivity } from './gpu-activity.ts';
import { GpuReservations } from './gpu-reservations.ts';
import {
  isDiscrete,
  isNearlyEmpty,
  lentGpu,
  mebibytes,
  nominalBytesOf,
  whyNotUsable,
} from './lent-gpu.ts';

/** Maximum number of unusable GPUs per node that an explanation lists. */
const brokenMax = 4;

/** The GPUs of one node, with their latest measurements and reservations. */
export class NodeGpus {
  readonly reservations = new GpuReservations();
  readonly activity = new GpuActivity();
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
    this.activity.record(this.#gpus, this.reservations);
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
        nominalBytesOf(memoryBytes) >= (neededBytes ?? 0) &&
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
    return this.eligible(demand).length >= demand.count;
  }

  /** The GPUs that suit the demand, ignoring current reservations. */
  eligible(demand: GpuDemand): readonly LentGpu[] {
    return this.#gpus.filter((gpu) => this.#isEligible(gpu, demand));
  }

  /** The GPUs that the reservations and other programs leave open for the demand. */
  fitting(demand: GpuDemand): readonly LentGpu[] {
    return this.#gpus.filter((gpu) => this.#fits(gpu, demand));
  }

  /** The number of GPUs that the task would get. */
  countFor(demand: GpuDemand): number {
    return Math.max(demand.count, demand.isAll ? this.eligible(demand).length : 0);
  }

  /**
   * Returns the UUIDs of the GPUs that the task would get, or null if too few are available now.
   */
  pick(demand: GpuDemand): readonly string[] | null {
    const fitting = this.fitting(demand);
    const count = this.countFor(demand);
    if (fitting.length < count) return null;
    // For a task that can share a GPU, prefer a GPU that other tasks already share, so that the
    // remaining GPUs stay free. Do not prefer a GPU that is saturated or hot.
    const isShared = (gpu: LentGpu) =>
      Boolean(demand.memoryBytes) && !this.reservations.isFree(gpu.uuid) && !gpu.isSaturatedOrHot;
    // A request without a size may need any amount, so such requests are spread instead.
    const crowd = (gpu: LentGpu) =>
      demand.memoryBytes === 0 ? this.reservations.holdersOf(gpu.uuid).length : 0;
    const isNominal = (gpu: LentGpu) => this.availableBytes(gpu) < (demand.memoryBytes ?? 0);
    const order = fitting.toSorted(
      (a, b) =>
        Number(isNominal(a)) - Number(isNominal(b)) ||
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
      const outsideUse = unattributed.length > 0 ? null : gpu.outsideUse;
      const isIdle = outsideUse === null && isNearlyEmpty(gpu.memoryBytes, freeBytes);
      return { ...gpu, freeBytes, outsideUse, isIdle };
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
      const claimedBytes = Math.max(memoryBytes, this.reservations.expectedBytesOf(taskId));
      bytes -= Math.max(0, claimedBytes - (gpu.usedByTask.get(taskId) ?? 0));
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
    if (demand.isPacked && gpu.outsideUse !== null) return `is in use by ${gpu.outsideUse}`;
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
    if (demand.isPacked && gpu.outsideUse !== null) return false;
    // The driver keeps some memory, so no GPU ever has its nominal size free.
    if (gpu.isIdle && this.reservations.isFree(gpu.uuid)) return true;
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
  const isLarge = memoryBytes === null || nominalBytesOf(gpu.memoryBytes) >= memoryBytes;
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

function kindText({ memoryBytes, computeCapability }: LentGpu): string {
  const size = memoryBytes === 0 ? 'unknown memory size' : mebibytes(memoryBytes);
  return `${size}, compute capability ${computeCapability ?? 'unknown'}`;
}
