/** The limit on the processes and threads of an attempt that sets none. */
import { availableParallelism } from 'node:os';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { readControl } from '../../../lib/linux/cgroups.ts';

let limit: number | undefined;

/** Libraries size their thread pools by the machine's CPUs. A fork bomb must still leave pids for others. */
export function defaultProcessLimit(): number {
  const { processesPerCpuDefault: perCpu } = driverLimits;
  const portionOf = (name: string) =>
    Math.floor(Number(readControl('/proc/sys/kernel', name) ?? Infinity) / 4);
  limit ??= Math.min(
    perCpu * availableParallelism(),
    portionOf('pid_max'),
    portionOf('threads-max'),
  );
  return Math.max(perCpu, limit);
}
