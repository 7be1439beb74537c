/** Separates the measured load of a GPU from its constant properties, and divides it among tasks. */
import type { AttemptLoad, Gpu as MeasuredGpu } from '../../../../domain/nodes/inventory.ts';

const loadFields = [
  'memory_used_bytes',
  'memory_free_bytes',
  'utilization',
  'temperature',
  'power_watts',
  'processes',
] as const;

/** Empty if no process of the task is on a GPU. */
export function gpuLoadOf(
  gpus: readonly MeasuredGpu[],
  taskId: string,
): Pick<AttemptLoad, 'gpu_memory_bytes' | 'gpu_percent'> {
  let load: { gpu_memory_bytes: number; gpu_percent: number } | undefined;
  for (const { processes = [], utilization = 0 } of gpus) {
    const byTask = Map.groupBy(processes, (process) => process.task_id);
    const own = byTask.get(taskId);
    if (own === undefined) continue;
    load ??= { gpu_memory_bytes: 0, gpu_percent: 0 };
    for (const { memory_bytes: bytes = 0 } of own) load.gpu_memory_bytes += bytes;
    load.gpu_percent += utilization / byTask.size;
  }
  return load ?? {};
}

/** The last sample of a node that has gone says nothing about the load of its GPUs now. */
export function withoutLoad<Gpu extends Partial<Record<(typeof loadFields)[number], unknown>>>(
  gpu: Gpu,
): Gpu {
  const idle = { ...gpu };
  for (const field of loadFields) delete idle[field];
  return idle;
}
