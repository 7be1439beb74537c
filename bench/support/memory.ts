/** Measures the memory of processes. */
import { readControl } from '../../src/lib/linux/cgroups.ts';

/**
 * The proportional set size, which divides shared pages among the processes that use them. 0 if the process
 * has exited.
 */
export function pssMegabytes(pid: number): number {
  const text = readControl(`/proc/${pid}`, 'smaps_rollup') ?? '';
  return (Number(/^Pss:\s+(\d+)/m.exec(text)?.[1] ?? 0) * 1024) / 1e6;
}
