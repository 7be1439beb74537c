/** Measures the memory of processes. */
import { readFileSync } from 'node:fs';

/** The proportional set size, which divides shared pages among the processes that use them. */
export function pssMegabytes(pid: number): number {
  const text = readFileSync(`/proc/${pid}/smaps_rollup`, 'latin1');
  return Math.round((Number(/^Pss:\s+(\d+)/m.exec(text)?.[1]) * 1024) / 1e6);
}
