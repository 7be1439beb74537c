import { chmodSync, mkdirSync, readFileSync } from 'node:fs';
import { readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../ports/clock.ts';
import { pause } from '../system/clock.ts';
import { sendSignal } from '../system/process-table.ts';

/** Limits of one attempt's control group; what is absent is not limited. */
export interface GroupLimits {
  readonly memoryBytes?: number;
  /** CPUs' worth of time, e.g. 0.5. */
  readonly cpus?: number;
  /** Processes and threads. */
  readonly pids?: number;
}

/** What the kernel counted for a group. Absent: this group does not count it. */
export interface GroupUsage {
  readonly cpuMs?: number;
  readonly memoryBytes?: number;
  readonly memoryPeakBytes?: number;
  /** Processes that the kernel killed because the group had no memory left. */
  readonly oomKills: number;
  /** Forks that failed because the group had too many processes. */
  readonly forksRefused: number;
}

/** What the kernel has counted for a uid since its groups were made. */
export interface UidMeter {
  readonly cpuMs: number;
  /** Processes killed for want of memory, whether a group or the machine had none left. */
  readonly oomKills: number;
}

/**
 * The control group of one attempt. What is not a promise is done when it returns: control files live
 * in the kernel, which never waits for a disk, and a trip through the thread pool costs far more.
 */
export interface AttemptGroup {
  /** The attempt's first process enters the group by writing `0` to each of these files. */
  readonly joinFiles: readonly string[];
  /** What to show as `/sys/fs/cgroup` to programs that look for their limits; undefined in version 1. */
  readonly shownDirectory?: string;
  usage(): GroupUsage;
  /** SIGKILL to every process in it, until none is left. */
  kill(): Promise<void>;
  /** Removes the group once its last process is gone; gives up after about a second. */
  remove(): Promise<void>;
}

/** Control groups as far as this daemon may make them. */
export interface Cgroups {
  readonly kind: 'cgroup-v1' | 'cgroup-v2';
  /**
   * Makes the group `name` with its limits. With `ownerUid`, processes of that uid may enter it.
   *
   * @throws the system's error; nothing of the group is left behind then.
   */
  create(name: string, limits: GroupLimits, ownerUid?: number): AttemptGroup;
  /** A group made by an earlier daemon, if it still exists. */
  open(name: string, ownerUid?: number): AttemptGroup | undefined;
  /**
   * Lets a runner start processes in groups of its uid, and meters the uid; once per runner.
   *
   * @throws the system's error
   */
  admitRunner(pid: number, uid: number): void;
  /** Of all that ever ran in the groups of the uid; undefined when not metered. */
  meterOfUid(uid: number): UidMeter | undefined;
  /** Removes groups that earlier daemons left and that have no process any more. */
  clean(): Promise<void>;
}

/** Scheduling period of the CPU limit in µs: the kernel's default. */
export const cpuPeriodUs = 100_000;

/** CPU time per period in µs; the kernel accepts no less than 1 ms. */
export function cpuQuotaUs(cpus: number): number {
  return Math.max(1000, Math.round(cpus * cpuPeriodUs));
}

/** The number behind `name ` in a file of `name value` lines; 0 when absent. */
export function countOf(text: string, name: string): number {
  const line = text.split('\n').find((candidate) => candidate.startsWith(`${name} `));
  return line === undefined ? 0 : Number(line.slice(name.length + 1));
}

/** A dying process keeps its group busy for a moment, longer the more memory it has. */
const removeTries = 50;
const removeRetryMs = 20;
const killRounds = 100;

/** Makes a group that other users may look into, whatever the daemon's umask. */
export function makeGroup(directory: string): void {
  mkdirSync(directory, { recursive: true });
  chmodSync(directory, 0o755);
}

/** Text of a control file; undefined where the kernel does not offer it or the group is gone. */
export function readControl(directory: string, name: string): string | undefined {
  try {
    return readFileSync(join(directory, name), 'latin1');
  } catch {
    return undefined;
  }
}

/** SIGKILL to every process in the group until it is empty (bounded). */
export async function killGroup(directory: string, clock: Clock): Promise<void> {
  for (let round = 0; round < killRounds; round++) {
    const pids = readControl(directory, 'cgroup.procs')?.split('\n').filter(Boolean) ?? [];
    if (pids.length === 0) return;
    for (const pid of pids) sendSignal(Number(pid), 'SIGKILL');
    await pause(clock, 1);
  }
}

/** Removes a group and tries again while it is busy. A group that is gone is fine. */
export async function removeGroup(directory: string, clock: Clock): Promise<void> {
  for (let attempt = 0; attempt < removeTries; attempt++) {
    try {
      return await rmdir(directory);
    } catch (error) {
      const code = error instanceof Error && 'code' in error ? error.code : undefined;
      if (code === 'ENOENT') return;
      if (code !== 'EBUSY') throw error;
    }
    await pause(clock, removeRetryMs);
  }
}

/** Removes, innermost first, every group below `folder` that has no process, and `folder` if it can. */
export async function removeEmptyGroups(directory: string, clock: Clock): Promise<void> {
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => undefined);
  if (!entries) return;
  for (const entry of entries) {
    if (entry.isDirectory()) await removeEmptyGroups(join(directory, entry.name), clock);
  }
  const isInUse = readControl(directory, 'cgroup.procs')?.trim() !== '';
  const isBranch = (await readdir(directory, { withFileTypes: true }).catch(() => [])).some(
    (entry) => entry.isDirectory(),
  );
  if (!isInUse && !isBranch) await removeGroup(directory, clock);
}

/**
 * Where a tree of groups is, and where in it a process stands: nowhere once it is gone.
 * @param mounts text of /proc/self/mounts
 * @param membership text of /proc/PID/cgroup
 * @param controller whose tree of version 1; empty: the one of version 2
 */
export function placeInTree(
  mounts: string,
  membership: string,
  controller: string,
): { readonly mountPoint: string; readonly path: string | undefined } | undefined {
  const trees = mounts.split('\n').map((line) => line.split(' '));
  const tree = trees.find(([, , type, options = '']) =>
    controller === ''
      ? type === 'cgroup2'
      : type === 'cgroup' && options.split(',').includes(controller),
  );
  if (tree?.[1] === undefined) return undefined;
  const groups = membership.split('\n').map((line) => line.split(':'));
  const own = groups.find(([, names]) => names?.split(',').includes(controller));
  return { mountPoint: tree[1], path: own?.slice(2).join(':') };
}

/** What the kernel counts for the control group of a process that another program has put there. */
export function usageOfGroupOf(pid: number): Partial<GroupUsage> {
  const read = (path: string) => readControl('/', path) ?? '';
  const mounts = read('proc/self/mounts');
  const membership = read(`proc/${pid}/cgroup`);
  const directoryOf = (controller: string): string => {
    const { mountPoint = '', path } = placeInTree(mounts, membership, controller) ?? {};
    return path === undefined ? '' : join(mountPoint, path);
  };
  const number = (directory: string, file: string) =>
    Number(readControl(directory, file) ?? Number.NaN);
  const unified = directoryOf('');
  const cpu = readControl(unified, 'cpu.stat');
  const isUnified = readControl(unified, 'memory.current') !== undefined;
  const memory = isUnified ? unified : directoryOf('memory');
  const counted = {
    cpuMs: isUnified
      ? countOf(cpu ?? '', 'usage_usec') / 1000
      : number(directoryOf('cpuacct'), 'cpuacct.usage') / 1e6,
    memoryBytes: number(memory, isUnified ? 'memory.current' : 'memory.usage_in_bytes'),
    memoryPeakBytes: number(memory, isUnified ? 'memory.peak' : 'memory.max_usage_in_bytes'),
  };
  return Object.fromEntries(Object.entries(counted).filter(([, value]) => !Number.isNaN(value)));
}
