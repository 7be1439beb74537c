/** Accumulates the resources that each account uses on each node. */
import type { SchedulerNode } from './scheduler-node.ts';

/** Amounts of use. Reserved resources count whether or not the work uses them, as in Slurm. */
export interface Amounts {
  /** Reserved CPUs multiplied by time. */
  cpuMs: number;
  /** Measured CPU time. */
  cpuUsedMs: number;
  /** Reserved GPUs multiplied by time. The tasks on a shared GPU have equal parts of it. */
  gpuMs: number;
  /** The same, multiplied by the GPUs' utilisation. */
  gpuUsedMs?: number;
  /** The most memory that one task has used on one GPU. */
  gpuPeakBytes?: number;
  energyJoules: number;
}

export interface UsageRow extends Amounts {
  /** `unassigned` for energy that no task used. */
  readonly account: string;
  readonly nodeId: string;
}

export const unassigned = '';

export const noAmounts = (): Amounts => ({ cpuMs: 0, cpuUsedMs: 0, gpuMs: 0, energyJoules: 0 });

export function addAmounts(sum: Amounts, more: Partial<Amounts>): void {
  sum.cpuMs += more.cpuMs ?? 0;
  sum.cpuUsedMs += more.cpuUsedMs ?? 0;
  sum.gpuMs += more.gpuMs ?? 0;
  if (more.gpuUsedMs) sum.gpuUsedMs = (sum.gpuUsedMs ?? 0) + more.gpuUsedMs;
  if (more.gpuPeakBytes) sum.gpuPeakBytes = Math.max(sum.gpuPeakBytes ?? 0, more.gpuPeakBytes);
  sum.energyJoules += more.energyJoules ?? 0;
}

export class UsageMeter {
  #rows = new Map<string, UsageRow>();

  add(account: string, nodeId: string, amounts: Partial<Amounts>): void {
    const key = `${nodeId} ${account}`;
    const row = this.#rows.get(key) ?? { account, nodeId, ...noAmounts() };
    this.#rows.set(key, row);
    addAmounts(row, amounts);
  }

  get rows(): readonly UsageRow[] {
    return [...this.#rows.values()];
  }

  /** Returns the rows, and starts again from zero. */
  take(): readonly UsageRow[] {
    const { rows } = this;
    this.#rows = new Map();
    return rows;
  }
}

/** No single device draws more. This bounds what a faulty or hostile node can charge to an account. */
const deviceWattsMax = 5000;

type MeasuredNode = Pick<
  SchedulerNode,
  'metrics' | 'reportedGpus' | 'loads' | 'gpus' | 'registration'
>;

/**
 * Divides the power that a node measures among its tasks. A GPU's power is divided equally among the tasks
 * that hold it, and the CPU's power in proportion to CPU usage.
 * @returns Watts by task id, with null for the rest.
 */
export function powerByTask(node: MeasuredNode): readonly (readonly [string | null, number])[] {
  const shares: (readonly [string | null, number])[] = [];
  for (const { uuid = '', power_watts: measured = 0 } of node.reportedGpus) {
    const watts = Math.min(measured, deviceWattsMax);
    const holders = node.gpus.reservations.holdersOf(uuid);
    if (holders.length === 0) shares.push([null, watts]);
    for (const { taskId } of holders) shares.push([taskId, watts / holders.length]);
  }
  const { cpu_power_watts: measured = 0, cpu_usage: usage = 0 } = node.metrics;
  const cpuWatts = Math.min(measured, deviceWattsMax);
  // Both values are in percent of one core.
  const ofTasks = node.loads.reduce((sum, load) => sum + (load.cpu_percent ?? 0), 0);
  const ofMachine = Math.max(ofTasks, usage * (node.registration?.machine?.cpu.threads ?? 0), 1);
  for (const { task_id: taskId, cpu_percent: percent = 0 } of node.loads)
    shares.push([taskId, cpuWatts * (percent / ofMachine)]);
  shares.push([null, cpuWatts * (1 - ofTasks / ofMachine)]);
  return shares.filter(([, watts]) => watts > 0);
}
