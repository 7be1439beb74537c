/** Implements `Cgroups` for cgroup v2. */

import { chownSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Clock } from '../ports/clock.ts';
import { sendKill } from './cgroup-freezer.ts';
import {
  type AttemptGroup,
  type Cgroups,
  countOf,
  cpuPeriodUs,
  cpuQuotaUs,
  type GroupLimits,
  type GroupUsage,
  isWritable,
  killGroup,
  locateCgroup,
  makeGroup,
  readControl,
  removeEmptyGroups,
  removeGroup,
  type TotalLimits,
  type UidMeter,
  workingSetOf,
} from './cgroups.ts';
import { helpersLeaf, scopeBeside } from './workload-scope.ts';

const controllers = ['memory', 'cpu', 'pids'];
const enable = (names: readonly string[]) => names.map((name) => `+${name}`).join(' ');

/**
 * Manages groups in the unified cgroup v2 hierarchy. Only leaves hold processes, and a process can move
 * itself only within a subtree whose `cgroup.procs` it may write. Each uid therefore has its own subtree:
 *
 *     BASE/uid-N/runner      the runner, moved there by the daemon
 *     BASE/uid-N/ATTEMPT     one attempt, joined by its first process
 *
 * If runners share the daemon's uid, that uid owns the whole tree and attempts are directly under BASE.
 */
class CgroupsV2 implements Cgroups {
  readonly kind = 'cgroup-v2';
  readonly controllers: readonly string[];
  readonly canFreeze: boolean;
  readonly #directory: string;
  readonly #clock: Clock;

  /**
   * @param directory This daemon's base group, which exists and has the controllers `offered`.
   */
  constructor(directory: string, clock: Clock, offered: readonly string[]) {
    this.canFreeze = existsSync(join(directory, 'cgroup.freeze'));
    this.controllers = offered;
    this.#directory = directory;
    this.#clock = clock;
  }

  create(name: string, limits: GroupLimits, ownerUid?: number): AttemptGroup {
    const group = new V2Group(join(this.#parent(ownerUid), name), this.#clock, this.canFreeze);
    try {
      if (!existsSync(this.#directory)) makeBase(this.#directory, this.controllers);
      makeGroup(group.directory);
      group.limit(limits, this.controllers);
      if (ownerUid !== undefined) {
        for (const file of group.joinFiles) chownSync(file, ownerUid, ownerUid);
      }
      return group;
    } catch (error) {
      void group.remove().catch(() => undefined);
      throw error;
    }
  }

  limitTotal({ cpus, memoryBytes }: TotalLimits): void {
    makeBase(this.#directory, this.controllers);
    const set = (controller: string, value: string) => {
      if (this.controllers.includes(controller))
        writeFileSync(join(this.#directory, `${controller}.max`), value);
    };
    set('cpu', `${cpus === undefined ? 'max' : cpuQuotaUs(cpus)} ${cpuPeriodUs}`);
    const stat = readControl(this.#directory, 'memory.stat') ?? '';
    const unreclaimableBytes = countOf(stat, 'anon') + countOf(stat, 'shmem');
    if (unreclaimableBytes < (memoryBytes ?? Infinity)) set('memory', String(memoryBytes ?? 'max'));
  }

  open(name: string, ownerUid?: number): AttemptGroup | undefined {
    const directory = join(this.#parent(ownerUid), name);
    return existsSync(directory) ? new V2Group(directory, this.#clock, this.canFreeze) : undefined;
  }

  admitRunner(pid: number, uid: number): void {
    const parent = this.#parent(uid);
    makeBase(this.#directory, this.controllers);
    makeGroup(parent);
    makeGroup(join(parent, 'runner'));
    writeFileSync(join(parent, 'runner', 'cgroup.procs'), String(pid));
    writeFileSync(join(parent, 'cgroup.subtree_control'), enable(this.controllers));
    chownSync(join(parent, 'cgroup.procs'), uid, uid);
  }

  meterOfUid(uid: number): UidMeter | undefined {
    const stat = readControl(this.#parent(uid), 'cpu.stat');
    if (stat === undefined) return undefined;
    const memory = readControl(this.#parent(uid), 'memory.events') ?? '';
    return {
      cpuMs: countOf(stat, 'usage_usec') / 1000,
      oomKills: countOf(memory, 'oom_kill'),
      ...(memory.includes('oom_kill') && { countsOomKills: true }),
    };
  }

  async clean(): Promise<void> {
    await removeEmptyGroups(this.#directory, this.#clock);
  }

  #parent(ownerUid: number | undefined): string {
    return ownerUid === undefined ? this.#directory : join(this.#directory, `uid-${ownerUid}`);
  }
}

class V2Group implements AttemptGroup {
  readonly name: string;
  readonly freezer: string | undefined;
  readonly directory: string;
  readonly exposedDirectory: string;
  readonly joinFiles: readonly string[];
  readonly #clock: Clock;
  #hasMemoryLimit: boolean | undefined;

  constructor(directory: string, clock: Clock, canFreeze: boolean) {
    this.name = basename(directory);
    this.freezer = canFreeze ? directory : undefined;
    this.directory = directory;
    this.exposedDirectory = directory;
    this.#clock = clock;
    this.joinFiles = [join(directory, 'cgroup.procs')];
  }

  limit(limits: GroupLimits, offered: readonly string[]): void {
    const set = (file: string, value: string) => writeFileSync(join(this.directory, file), value);
    if (limits.memoryBytes !== undefined && offered.includes('memory')) {
      set('memory.max', String(limits.memoryBytes));
      // Disable swap, or excess memory would be swapped out. The file is absent if the kernel has
      // no swap.
      const swap = readControl(this.directory, 'memory.swap.max');
      if (swap !== undefined) set('memory.swap.max', '0');
    }
    if (limits.cpus !== undefined && offered.includes('cpu')) {
      set('cpu.max', `${cpuQuotaUs(limits.cpus)} ${cpuPeriodUs}`);
    }
    if (limits.pids !== undefined) set('pids.max', String(limits.pids));
  }

  usage(): GroupUsage {
    const cpu = readControl(this.directory, 'cpu.stat');
    // Without a limit, these counters grow with the page cache, and say nothing about the memory needed.
    this.#hasMemoryLimit ??= readControl(this.directory, 'memory.max')?.trim() !== 'max';
    const [current, peak, stat] = this.#hasMemoryLimit
      ? ['memory.current', 'memory.peak', 'memory.stat'].map((file) =>
          readControl(this.directory, file),
        )
      : [];
    const memory = readControl(this.directory, 'memory.events');
    const pids = readControl(this.directory, 'pids.events');
    return {
      ...(cpu === undefined ? {} : { cpuMs: countOf(cpu, 'usage_usec') / 1000 }),
      ...(current === undefined ? {} : { memoryBytes: workingSetOf(Number(current), stat) }),
      ...(peak === undefined ? {} : { memoryPeakBytes: Number(peak) }),
      oomKills: countOf(memory ?? '', 'oom_kill'),
      forksRefused: countOf(pids ?? '', 'max'),
    };
  }

  async kill(): Promise<void> {
    await killGroup(this.directory, this.#clock, () => sendKill(this.directory));
  }

  async remove(): Promise<void> {
    await removeGroup(this.directory, this.#clock);
  }
}

/**
 * Finds where this process may create cgroup v2 groups. In order of preference: in the workloads' systemd
 * scope; inside its own group, if it is the only member (a scope with `Delegate=yes`); or at the root of the
 * hierarchy (root only).
 *
 * @param mounts Content of /proc/self/mounts.
 * @param membership Content of /proc/self/cgroup.
 * @param name Name of this daemon's base group.
 * @returns Undefined if no location is writable and offers the pids controller with memory or cpu.
 */
export function findCgroupsV2(
  mounts: string,
  membership: string,
  name: string,
  clock: Clock,
): Cgroups | undefined {
  const location = locateCgroup(mounts, membership, '');
  if (location === undefined) return undefined;
  const { mountPoint, path = '/' } = location;
  const own = join(mountPoint, path);
  for (const parent of [scopeOf(own) ?? privateGroup(own), mountPoint]) {
    const offered = parent === undefined ? [] : controllersOf(parent);
    if (parent === undefined || !offered.includes('pids') || offered.length < 2) continue;
    const directory = join(parent, name);
    try {
      writeFileSync(join(parent, 'cgroup.subtree_control'), enable(offered));
      makeBase(directory, offered);
      return new CgroupsV2(directory, clock, offered);
    } catch {
      // Not delegated to this user, or read-only. Try the next location.
    }
  }
  return undefined;
}

/**
 * Finds groups that only freeze and kill. A machine whose controllers belong to cgroup v1 usually mounts the
 * v2 hierarchy as well. The parameters are those of `findCgroupsV2`.
 */
export function findFreezers(
  mounts: string,
  membership: string,
  name: string,
  clock: Clock,
): Cgroups | undefined {
  const { mountPoint = '', path } = locateCgroup(mounts, membership, '') ?? {};
  if (path === undefined) return undefined;
  const own = join(mountPoint, path);
  const parent = [scopeOf(own) ?? own, mountPoint].find(isWritable);
  if (parent === undefined) return undefined;
  try {
    makeGroup(join(parent, name));
  } catch {
    // A container may forbid further groups.
    return undefined;
  }
  const groups = new CgroupsV2(join(parent, name), clock, []);
  return groups.canFreeze ? groups : undefined;
}

/** Returns the delegated group that has been prepared for a process in the group `own`. */
function scopeOf(own: string): string | undefined {
  return basename(own) === helpersLeaf ? dirname(own) : scopeBeside(own);
}

function controllersOf(parent: string): string[] {
  const offered = readControl(parent, 'cgroup.controllers')?.trim().split(' ') ?? [];
  return controllers.filter((controller) => offered.includes(controller));
}

function makeBase(directory: string, offered: readonly string[]): void {
  makeGroup(directory);
  writeFileSync(join(directory, 'cgroup.subtree_control'), enable(offered));
}

/**
 * Moves the daemon into a leaf so that its group can have children with limits, and returns that
 * group. Returns undefined if the group is shared with other processes or is not writable.
 */
function privateGroup(daemonGroup: string): string | undefined {
  // Do not subdivide a systemd service's cgroup. A cgroup with controllers enabled for its children
  // cannot hold processes, so restarting the service would fail while attempts run.
  if (daemonGroup.endsWith('.service')) return undefined;
  const members = readControl(daemonGroup, 'cgroup.procs')?.trim().split('\n') ?? [];
  if (members.length !== 1 || members[0] !== String(process.pid)) return undefined;
  try {
    const leaf = join(daemonGroup, helpersLeaf);
    mkdirSync(leaf, { recursive: true });
    writeFileSync(join(leaf, 'cgroup.procs'), String(process.pid));
    return daemonGroup;
  } catch {
    return undefined;
  }
}
