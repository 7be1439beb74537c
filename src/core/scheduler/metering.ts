/** Charges the resources of attempts to their accounts. */

import type { ActiveTask } from './active-task.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { type Amounts, powerByTask, UsageMeter, type UsageRow, unassigned } from './usage-meter.ts';

/** A longer gap between samples means that the controller stalled, so the power in between is unknown. */
const sampleGapMsMax = 60_000;

function gpuAmountsOf(
  { gpus }: SchedulerNode,
  taskId: string,
  elapsedMs: number,
): Partial<Amounts> {
  const amounts = { gpuMs: 0, gpuUsedMs: 0, gpuPeakBytes: gpus.activity.peakOf(taskId) };
  for (const uuid of gpus.reservations.of(taskId)) {
    const ms = elapsedMs / gpus.reservations.holdersOf(uuid).length;
    amounts.gpuMs += ms;
    amounts.gpuUsedMs += (ms * (gpus.all.find((gpu) => gpu.uuid === uuid)?.loadPercent ?? 0)) / 100;
  }
  return amounts;
}

export class Metering {
  readonly #meter = new UsageMeter();
  #sampledMs: number | null = null;

  /**
   * Charges an attempt for the time since it was last charged.
   * @param cpuMs The attempt's total CPU time, if the node has reported it.
   */
  charge(nowMs: number, node: SchedulerNode, task: ActiveTask, cpuMs: number | undefined): void {
    const { resources, gpus } = task.demand;
    const elapsedMs = node.allocation.waiting.has(task.id)
      ? 0
      : Math.max(0, nowMs - task.meteredMs);
    const meteredCpuMs = task.meteredCpuMs ?? cpuMs ?? 0;
    // Cap the reported CPU time at the node's capacity, with some allowance for late reports.
    const cpuMsMax = ((elapsedMs + sampleGapMsMax) * node.capacity.milliCpus) / 1000;
    this.#meter.add(task.account, node.id, {
      cpuMs: (elapsedMs * resources.milliCpus) / 1000,
      ...(gpus && gpuAmountsOf(node, task.id, elapsedMs)),
      cpuUsedMs: Math.min(cpuMsMax, Math.max(0, (cpuMs ?? 0) - meteredCpuMs)),
    });
    task.meteredMs = nowMs;
    if (cpuMs !== undefined) task.meteredCpuMs = Math.max(cpuMs, meteredCpuMs);
  }

  /** Charges all attempts on the online nodes and the measured energy, and returns the usage so far. */
  take(
    nowMs: number,
    nodes: Iterable<SchedulerNode>,
    taskOf: (id: string) => ActiveTask | undefined,
  ): readonly UsageRow[] {
    const seconds = Math.min(sampleGapMsMax, nowMs - (this.#sampledMs ?? nowMs)) / 1000;
    this.#sampledMs = nowMs;
    for (const node of nodes) {
      const loads = new Map(node.loads.map((load) => [load.task_id, load]));
      for (const task of [...node.allocation.tasks.keys()].flatMap((id) => taskOf(id) ?? [])) {
        const load = loads.get(task.id);
        // Do not charge for the time during which the node is offline.
        if (!node.online) task.meteredMs = nowMs;
        else
          this.charge(
            nowMs,
            node,
            task,
            load?.attempt === task.record.attempt ? load.cpu_ms : undefined,
          );
      }
      if (!node.online || seconds === 0) continue;
      for (const [taskId, watts] of powerByTask(node)) {
        const task =
          taskId !== null && node.allocation.tasks.has(taskId) ? taskOf(taskId) : undefined;
        this.#meter.add(task?.account ?? unassigned, node.id, { energyJoules: watts * seconds });
      }
    }
    return this.#meter.take();
  }
}
