/** Measures the CPU time of all processes together, including those that exit. It needs an idle machine. */
import { readFileSync } from 'node:fs';
import { countOf, locateCgroup, readControl } from '../../src/lib/linux/cgroups.ts';

/** Reads this process's group in cgroup v1, which contains all that it starts, and otherwise the root. */
function usedMs(): number {
  const own = (name: string) => readFileSync(`/proc/self/${name}`, 'utf8');
  const legacy = locateCgroup(own('mounts'), own('cgroup'), 'cpuacct');
  if (legacy) return Number(readControl(legacy.mountPoint + legacy.path, 'cpuacct.usage')) / 1e6;
  return countOf(readFileSync('/sys/fs/cgroup/cpu.stat', 'utf8'), 'usage_usec') / 1000;
}

/** Returns the CPU time in ms that is used while `work` runs. */
export async function cpuMsOf(work: () => Promise<unknown>): Promise<number> {
  const beforeMs = usedMs();
  await work();
  return usedMs() - beforeMs;
}
