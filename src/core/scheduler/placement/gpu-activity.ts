/** Follows the measurements of one node's GPUs: each task's peak, and the load that one task adds. */

import type { LentGpu } from '../../../domain/nodes/resources.ts';
import type { GpuReservations } from './gpu-reservations.ts';

/** A peak is steady once it has grown by less than this factor in each of `steadySamples` samples. */
const steadyFactor = 1.1;
const steadySamples = 2;
/** The weight that the earlier samples keep. Nodes report every second, so it covers about ten. */
const decay = 0.9;

interface Peak {
  readonly bytes: number;
  /** The number of samples since it last grew. */
  readonly age: number;
}

export class GpuActivity {
  /** By task id. Only the tasks that have been seen on a GPU. */
  #peaks = new Map<string, Peak>();
  /** Decaying sums over the samples since each GPU was last without a task, by UUID. */
  #loads = new Map<string, { readonly percent: number; readonly tasks: number }>();

  record(gpus: readonly LentGpu[], reservations: GpuReservations): void {
    const peaks = new Map<string, Peak>();
    for (const [taskId] of reservations.entries()) {
      const { bytes: before = 0, age = 0 } = this.#peaks.get(taskId) ?? {};
      const bytes = Math.max(before, ...gpus.map((gpu) => gpu.usedByTask.get(taskId) ?? 0));
      if (bytes > 0) peaks.set(taskId, { bytes, age: bytes > steadyFactor * before ? 0 : age + 1 });
    }
    this.#peaks = peaks;
    this.#loads = new Map(
      gpus.flatMap(({ uuid, loadPercent }) => {
        const { length } = reservations.holdersOf(uuid);
        const { percent = 0, tasks = 0 } = this.#loads.get(uuid) ?? {};
        const sums = { percent: decay * percent + loadPercent, tasks: decay * tasks + length };
        return length === 0 ? [] : [[uuid, sums] as const];
      }),
    );
  }

  /** 0 until the task has been seen on a GPU. */
  peakOf(taskId: string): number {
    return this.#peaks.get(taskId)?.bytes ?? 0;
  }

  isSteady(taskId: string): boolean {
    return (this.#peaks.get(taskId)?.age ?? 0) >= steadySamples;
  }

  /** The GPU's recent utilisation in percent, divided by the number of its tasks. */
  loadPerTask(uuid: string): number {
    const { percent = 0, tasks = 1 } = this.#loads.get(uuid) ?? {};
    return percent / tasks;
  }
}
