/** The resource types that tasks request and nodes offer. */

import type { GpuRuntime, GpuTest } from '../runtimes/gpu-runtimes.ts';

/** A GPU that is available to tasks. */
export interface LentGpu {
  readonly id: number;
  readonly uuid: string;
  readonly model: string;
  readonly vendor?: string | undefined;
  readonly memoryBytes: number;
  /** Free memory at the last measurement. */
  readonly freeBytes: number;
  /** The CUDA compute capability, such as 8.9, or null if unknown. */
  readonly computeCapability: number | null;
  /** Compute utilisation at the last measurement, in percent. */
  readonly loadPercent: number;
  /** The higher of compute and memory utilisation, rounded to quarters (0–4) to ignore noise. */
  readonly utilisationQuarters: number;
  /** Temperature in tens of °C, rounded down. */
  readonly temperatureBucket: number;
  /** Whether the GPU is saturated, or hot enough to throttle. */
  readonly isSaturatedOrHot: boolean;
  /** Whether the GPU is in exclusive compute mode, which allows one process at a time. */
  readonly isExclusive: boolean;
  /** Whether processes that are not Muster tasks are using the GPU. */
  readonly hasExternalProcesses: boolean;
  /** Whether this is the graphics unit of an AMD or Intel processor. */
  readonly isIntegrated: boolean;
  /** Names the programs outside Muster if they hold much memory, or keep the GPU busy. Otherwise null. */
  readonly outsideUse: string | null;
  /** Whether the GPU is so empty that it satisfies a request for its nominal size. */
  readonly isIdle: boolean;
  /** PCIe bandwidth, as the equivalent number of PCIe 1.0 lanes. */
  readonly pcieLanes: number;
  readonly selfTests?: readonly GpuTest[];
  /** GPU memory in use, in bytes, by task id. */
  readonly usedByTask: ReadonlyMap<string, number>;
}

/** Countable resources. CPUs are counted in thousandths, so that sums are exact. */
export interface Resources {
  readonly milliCpus: number;
  readonly memoryBytes: number;
}

/** A task's GPU request. */
export interface GpuDemand {
  readonly count: number;
  /** Whether the task gets every suitable GPU of its node. `count` is then the minimum. */
  readonly isAll?: boolean;
  /** Memory to reserve on each shared GPU, which may be 0, or null for exclusive use. */
  readonly memoryBytes: number | null;
  /** Whether the task shares GPUs by its measured use. `memoryBytes` is then 0. */
  readonly isPacked?: boolean;
  /** Minimum compute capability, such as 8.6, or null for any. */
  readonly computeCapability: number | null;
  /** The task uses the first of these that the node has. */
  readonly runtimes?: readonly GpuRuntime[];
  /** The text of the task's node selector. */
  readonly selector?: string | undefined;
  /** Filter from the node selector. If absent, any GPU is acceptable. */
  readonly matchesSelector?: (gpu: Pick<LentGpu, 'vendor' | 'model' | 'memoryBytes'>) => boolean;
}

/** Default memory reservation of a task: enough for a small interpreter. */
export const defaultMemoryBytes = 64 * 2 ** 20;

/** The memory that jobs without a limit must leave available on a machine: 5%, from 64 MiB to 1 GiB. */
export function memoryReserveOf(totalBytes: number): number {
  return Math.min(2 ** 30, Math.max(64 * 2 ** 20, totalBytes / 20));
}

/**
 * A file system with fewer free inodes than this counts as full. Most file systems have a fixed
 * number of inodes, and one task attempt needs about 12.
 */
export const freeInodesMin = 100;
