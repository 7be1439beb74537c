/**
 * The interface to Linux control groups (cgroups), and helpers shared by the v1 and v2
 * implementations.
 */

import { accessSync, chmodSync, constants, mkdirSync, readFileSync } from 'node:fs';
import { readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { pause } from '../system/clock.ts';
import { signalTogether } from '../system/process-table.ts';

/** Limits for one attempt's cgroup. An omitted resource is unlimited. */
export interface GroupLimits {
  readonly memoryBytes?: number;
  /** CPU quota in cores, e.g. 0.5. */
  readonly cpus?: number;
  /** Processes and threads. */
  readonly pids?: number;
}

export type TotalLimits = Omit<GroupLimits, 'pids'>;

/** The kernel's counters for a group. A field is absent if the group does not track it. */
export interface GroupUsage {
  readonly cpuMs?: number;
  readonly memoryBytes?: number;
  readonly memoryPeakBytes?: number;
  /** Processes killed because the group ran out of memory. */
  readonly oomKills: number;
  /** Forks that failed because the group had too many processes. */
  readonly forksRefused: number;
}

/** The kernel's counters for a uid since its groups were created. */
export interface UidMeter {
  readonly cpuMs: number;
  /**
   * Processes killed by the OOM killer, whether the group or the whole machine ran out of memory.
   */
  readonly oomKills: number;
  /** Set if the kernel counts those kills for the uid. Otherwise `oomKills` is always 0. */
  readonly countsOomKills?: boolean;
}

/**
 * The cgroup of one attempt. Most operations are synchronous: control files never wait for a disk,
 * so the thread pool would cost more than the operation itself.
 */
export interface AttemptGroup {
  readonly name: string;
  /** The directory for the functions of cgroup-freezer.ts. Undefined if the kernel has no v2 freezer. */
  readonly freezer: string | undefined;
  /** The attempt's first process joins the group by writing `0` to each of these files. */
  readonly joinFiles: readonly string[];
  /**
   * Directory to expose as `/sys/fs/cgroup`, so that programs can read their limits. Undefined in
   * v1.
   */
  readonly exposedDirectory?: string;
  usage(): GroupUsage;
  /** Sends SIGKILL to every process in the group until it is empty. Rejects if a process remains. */
  kill(): Promise<void>;
  /** Removes the group once it is empty. Gives up after about a second. */
  remove(): Promise<void>;
}

/** Manages the cgroups that this daemon is permitted to create. */
export interface Cgroups {
  readonly kind: 'cgroup-v1' | 'cgroup-v2';
  /** Whether the groups have a `freezer`. */
  readonly canFreeze: boolean;
  /** Which of `memory`, `cpu` and `pids` the groups can limit. Absent: all of them. */
  readonly controllers?: readonly string[];
  /**
   * Creates the group `name` with the given limits, or changes the limits of an existing group. If
   * `ownerUid` is set, processes of that uid may join it.
   *
   * @throws The OS error, after cleaning up the partly created group.
   */
  create(name: string, limits: GroupLimits, ownerUid?: number): AttemptGroup;
  /**
   * Limits the sum over all groups. A limit that running attempts already exceed is not applied, so that
   * it kills none of them. Call this again before the next attempt starts.
   *
   * @throws The OS error.
   */
  limitTotal(limits: TotalLimits): void;
  /** Opens a group created by a previous daemon, if it still exists. */
  open(name: string, ownerUid?: number): AttemptGroup | undefined;
  /**
   * Allows a runner to start processes in its uid's groups and enables accounting for the uid. Call
   * once per runner.
   *
   * @throws The OS error.
   */
  admitRunner(pid: number, uid: number): void;
  /**
   * Returns the totals for everything that has run in the uid's groups, or undefined without
   * accounting.
   */
  meterOfUid(uid: number): UidMeter | undefined;
  /** Removes empty groups left by previous daemons. */
  clean(): Promise<void>;
}

/** Scheduling period of the CPU limit in µs: the kernel's default. */
export const cpuPeriodUs = 100_000;

/** Returns the CPU quota per period in µs. The kernel's minimum is 1 ms. */
export function cpuQuotaUs(cpus: number): number {
  return Math.max(1000, Math.round(cpus * cpuPeriodUs));
}

/** Returns the counter `name` from a file of `name value` lines, or 0 if it is absent. */
export function countOf(text: string, name: string): number {
  const line = text.split('\n').find((candidate) => candidate.startsWith(`${name} `));
  return line === undefined ? 0 : Number(line.slice(name.length + 1));
}

/**
 * A group's memory in bytes without its inactive page cache, which the kernel can reclaim. `docker stats`
 * shows the same figure.
 *
 * @param stat Content of `memory.stat`, of either version.
 */
export function workingSetOf(usedBytes: number, stat = ''): number {
  const cached = countOf(stat, 'total_inactive_file') || countOf(stat, 'inactive_file');
  return Math.max(0, usedBytes - cached);
}

/**
 * How many times removing a group is tried. An exiting process keeps its group busy briefly, and
 * for longer if it has a lot of memory.
 */
const removeTries = 50;
const removeRetryMs = 20;
/** A killed process remains while it frees its memory, or waits for a disk or an NFS server. */
const killMsMax = 30_000;
const killPollMsMax = 100;

/** Creates a group that other users can read, regardless of the daemon's umask. */
export function makeGroup(directory: string): void {
  mkdirSync(directory, { recursive: true });
  chmodSync(directory, 0o755);
}

/**
 * Reads a control file. Returns undefined if the kernel lacks the file or the group no longer
 * exists.
 */
export function readControl(directory: string, name: string): string | undefined {
  try {
    return readFileSync(join(directory, name), 'latin1');
  } catch {
    return undefined;
  }
}

export function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns the group's processes. Those of other PID namespaces, which are listed as 0, are left out. */
export function membersOf(directory: string): number[] {
  return readControl(directory, 'cgroup.procs')?.split('\n').map(Number).filter(Boolean) ?? [];
}

/** Calls `kill` until the group is empty. Rejects with TIMEOUT after `killMsMax`. */
export async function killGroup(
  directory: string,
  clock: Clock,
  kill = () => signalTogether(membersOf(directory), 'SIGKILL'),
): Promise<void> {
  const deadlineMs = clock.now() + killMsMax;
  for (let round = 1; membersOf(directory).length > 0; round++) {
    if (clock.now() > deadlineMs)
      throw new MusterError('TIMEOUT', `processes remain in the cgroup ${directory} after SIGKILL`);
    kill();
    await pause(clock, Math.min(round, killPollMsMax));
  }
}

/** Removes a group, retrying while it is busy. A missing group is not an error. */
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

/**
 * Removes all empty groups under `directory`, deepest first, and then `directory` itself if
 * possible.
 */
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
 * Returns the mount point of a cgroup hierarchy and a process's path in it. The path is undefined
 * if the process has exited.
 * @param mounts Content of /proc/self/mounts.
 * @param membership Content of /proc/PID/cgroup.
 * @param controller Selects a v1 hierarchy. Empty selects the v2 hierarchy.
 */
export function locateCgroup(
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
  const group = groups.find(([, names]) => names?.split(',').includes(controller));
  return { mountPoint: tree[1], path: group?.slice(2).join(':') };
}

/** Returns the directory of a process's group in the v2 hierarchy, if that is mounted. */
export function cgroupOf(pid: number | 'self'): string | undefined {
  const read = (path: string) => readControl('/proc', path) ?? '';
  const { mountPoint = '', path } =
    locateCgroup(read('self/mounts'), read(`${pid}/cgroup`), '') ?? {};
  return path === undefined ? undefined : join(mountPoint, path);
}

/** Reads the counters of one cgroup. They are absent once the group has been removed. */
export type UsageReader = () => Pick<GroupUsage, 'cpuMs' | 'memoryBytes' | 'memoryPeakBytes'> & {
  /** The memory that the kernel cannot reclaim without swap. */
  readonly anonBytes?: number;
};

/**
 * Locates the cgroup of a process, for groups that are managed by another program. Keep the result, because
 * this reads the mount table, which grows with every container.
 */
export function usageReaderOf(pid: number): UsageReader {
  const mounts = readControl('/proc', 'self/mounts') ?? '';
  const membership = readControl('/proc', `${pid}/cgroup`) ?? '';
  const [unified, cpuacct, memory] = ['', 'cpuacct', 'memory'].map((controller) => {
    const { mountPoint = '', path } = locateCgroup(mounts, membership, controller) ?? {};
    return path === undefined ? undefined : join(mountPoint, path);
  });
  const read = (directory: string | undefined, file: string) =>
    directory === undefined ? undefined : readControl(directory, file);
  const isUnified = read(unified, 'memory.current') !== undefined;
  const anonCounters = isUnified ? ['anon', 'shmem'] : ['total_rss', 'total_shmem'];
  return () => {
    const cpu = isUnified ? read(unified, 'cpu.stat') : read(cpuacct, 'cpuacct.usage');
    const current = isUnified
      ? read(unified, 'memory.current')
      : read(memory, 'memory.usage_in_bytes');
    const stat = read(isUnified ? unified : memory, 'memory.stat');
    const peak = isUnified
      ? read(unified, 'memory.peak')
      : read(memory, 'memory.max_usage_in_bytes');
    return {
      ...(cpu !== undefined && {
        cpuMs: isUnified ? countOf(cpu, 'usage_usec') / 1000 : Number(cpu) / 1e6,
      }),
      ...(current !== undefined && { memoryBytes: workingSetOf(Number(current), stat) }),
      ...(peak !== undefined && { memoryPeakBytes: Number(peak) }),
      ...(stat !== undefined && {
        anonBytes: anonCounters.reduce((sum, name) => sum + countOf(stat, name), 0),
      }),
    };
  };
}
