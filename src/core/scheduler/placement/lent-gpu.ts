/** Decides whether tasks can use a GPU, and converts its measurement to the scheduler's view. */

import { gpuRestrictionOf, keptBackText } from '../../../domain/nodes/gpu-problem.ts';
import { type Gpu, gpuBusyPercent } from '../../../domain/nodes/inventory.ts';
import type { LentGpu } from '../../../domain/nodes/resources.ts';
import { printable } from '../../../lib/printable.ts';

const namedProcessesMax = 3;
/** A GPU with less memory than this is assumed to be integrated graphics that uses system RAM. */
const lentMemoryBytesMin = 2 ** 30;

/**
 * Converts an inventory GPU to the scheduler's view. Returns undefined if tasks cannot use it: it
 * is kept back, is not responding, has no driver, has no dedicated memory, or is partitioned with MIG.
 */
export function lentGpu(gpu: Gpu): LentGpu | undefined {
  const { uuid, memory_free_bytes: freeBytes, is_memory_unified: isUnified = false } = gpu;
  // Intel's cards, and some GPUs that share the system's RAM, report no memory size. Treat the size as 0,
  // so that a task can reserve the whole GPU but cannot request a specific amount of its memory.
  const needsNoSize = isUnified || (gpu.vendor === 'intel' && gpu.is_integrated === false);
  const memoryBytes = gpu.memory_total_bytes ?? (needsNoSize ? 0 : undefined);
  if (whyNotUsable(gpu) !== undefined || uuid === undefined || memoryBytes === undefined)
    return undefined;
  if (memoryBytes < lentMemoryBytesMin && !needsNoSize) return undefined;
  const capability = Number.parseFloat(gpu.compute_capability ?? '');
  const usedByTask = new Map<string, number>();
  for (const { task_id: taskId, memory_bytes: bytes = 0 } of gpu.processes ?? []) {
    if (taskId !== undefined) usedByTask.set(taskId, (usedByTask.get(taskId) ?? 0) + bytes);
  }
  const outsideUse = outsideUseOf(gpu);
  return {
    id: gpu.id,
    uuid,
    model: gpu.model,
    vendor: gpu.vendor,
    memoryBytes,
    freeBytes: freeBytes ?? memoryBytes,
    loadPercent: gpu.utilization ?? 0,
    utilisationQuarters: Math.round(4 * utilisation(gpu)),
    temperatureBucket: Math.floor((gpu.temperature ?? 0) / 10),
    isSaturatedOrHot: (gpu.utilization ?? 0) >= 90 || (gpu.temperature ?? 0) >= 85,
    isExclusive: gpu.compute_mode === 'exclusive',
    hasExternalProcesses:
      gpu.processes?.some(({ task_id: taskId }) => taskId === undefined) ?? false,
    isIntegrated: isIntegrated(gpu),
    outsideUse,
    isIdle: outsideUse === null && isNearlyEmpty(memoryBytes, freeBytes ?? memoryBytes),
    pcieLanes: lanesOf(gpu.pcie?.bottleneck),
    computeCapability: Number.isFinite(capability) ? capability : null,
    usedByTask,
    ...(gpu.self_tests && { selfTests: gpu.self_tests }),
  };
}

/** Returns the size under which a GPU is sold. Drivers report slightly less, and 1/16 less with ECC. */
export function nominalBytesOf(memoryBytes: number): number {
  const gibibytes = memoryBytes / 2 ** 30;
  const withoutEcc = Math.round((gibibytes * 16) / 15);
  const hasEcc = withoutEcc % 8 === 0 && Math.abs(withoutEcc * 15 - gibibytes * 16) < 0.5;
  return Math.max(memoryBytes, 2 ** 30 * (hasEcc ? withoutEcc : Math.ceil(gibibytes - 0.1)));
}

/** Whether only the driver, and perhaps an idle desktop, can be using the GPU's memory. */
export function isNearlyEmpty(memoryBytes: number, freeBytes: number): boolean {
  return memoryBytes - freeBytes <= Math.max(memoryBytes / 16, 2 ** 29);
}

/** NVIDIA's GPUs with unified memory, such as Jetson and DGX Spark, are built for computing. */
function isIntegrated(gpu: Gpu): boolean {
  return gpu.is_integrated ?? (gpu.is_memory_unified === true && gpu.vendor === 'amd');
}

/** A broken card counts, so that its work waits instead of running on the CPU or far more slowly. */
export function isDiscrete(gpu: Gpu): boolean {
  if (gpu.is_kept_back) return false;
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
  // The load is measured for the whole GPU, so it counts only while no task could have caused it.
  const isBusy = outside.length > 0 && own.length === 0 && (gpu.utilization ?? 0) >= gpuBusyPercent;
  if (isBusy || bytesOf(outside) > Math.max(total / 4, 2 ** 30)) {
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
export function whyNotUsable(gpu: Gpu): string | undefined {
  const { state = 'ok', problem = 'the device is not responding' } = gpu;
  if (gpu.is_kept_back) return `it ${keptBackText}`;
  if (state !== 'ok') return problem;
  const restriction = gpuRestrictionOf(gpu);
  return restriction && `it ${restriction}`;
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

export const mebibytes = (bytes: number) => `${Math.round(bytes / 2 ** 20)} MiB`;
