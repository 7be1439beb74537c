import { chownSync, constants, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { access } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { succeeds } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import {
  type AttemptGroup,
  type Cgroups,
  countOf,
  cpuPeriodUs,
  cpuQuotaUs,
  type GroupLimits,
  type GroupUsage,
  killGroup,
  makeGroup,
  placeInTree,
  readControl,
  removeEmptyGroups,
  removeGroup,
  type UidMeter,
} from './cgroups.ts';

const controllers = ['memory', 'cpu', 'pids'];
/** The leaf with the daemon itself. The unit of `muster service` names it, too (`DelegateSubgroup=`). */
const daemonLeaf = 'muster-daemon';
const enableControllers = controllers.map((controller) => `+${controller}`).join(' ');

/**
 * Control groups of version 2: one tree. Only leaves hold processes, and a process may move itself
 * only within a subtree whose `cgroup.procs` it may write. So each uid has a subtree of its own:
 *
 *     FOLDER/uid-N/runner      the runner, put there by the daemon
 *     FOLDER/uid-N/ATTEMPT     one attempt, entered by its first process
 *
 * When runners share the daemon's uid, that uid owns all of it and attempts stand in FOLDER.
 */
export class CgroupsV2 implements Cgroups {
  readonly kind = 'cgroup-v2';
  readonly #directory: string;
  readonly #clock: Clock;

  /** @param directory this daemon's own group; its parent has the controllers enabled for its children. */
  constructor(directory: string, clock: Clock) {
    this.#directory = directory;
    this.#clock = clock;
  }

  create(name: string, limits: GroupLimits, ownerUid?: number): AttemptGroup {
    const group = new V2Group(join(this.#parent(ownerUid), name), this.#clock);
    try {
      makeBase(this.#directory);
      makeGroup(group.directory);
      group.limit(limits);
      if (ownerUid !== undefined) {
        for (const file of group.joinFiles) chownSync(file, ownerUid, ownerUid);
      }
      return group;
    } catch (error) {
      void group.remove().catch(() => undefined);
      throw error;
    }
  }

  open(name: string, ownerUid?: number): AttemptGroup | undefined {
    const directory = join(this.#parent(ownerUid), name);
    return existsSync(directory) ? new V2Group(directory, this.#clock) : undefined;
  }

  admitRunner(pid: number, uid: number): void {
    const parent = this.#parent(uid);
    makeBase(this.#directory);
    makeGroup(parent);
    makeGroup(join(parent, 'runner'));
    writeFileSync(join(parent, 'runner', 'cgroup.procs'), String(pid));
    writeFileSync(join(parent, 'cgroup.subtree_control'), enableControllers);
    chownSync(join(parent, 'cgroup.procs'), uid, uid);
  }

  meterOfUid(uid: number): UidMeter | undefined {
    const stat = readControl(this.#parent(uid), 'cpu.stat');
    if (stat === undefined) return undefined;
    const memory = readControl(this.#parent(uid), 'memory.events') ?? '';
    return { cpuMs: countOf(stat, 'usage_usec') / 1000, oomKills: countOf(memory, 'oom_kill') };
  }

  async clean(): Promise<void> {
    await removeEmptyGroups(this.#directory, this.#clock);
  }

  #parent(ownerUid: number | undefined): string {
    return ownerUid === undefined ? this.#directory : join(this.#directory, `uid-${ownerUid}`);
  }
}

class V2Group implements AttemptGroup {
  readonly directory: string;
  readonly shownDirectory: string;
  readonly joinFiles: readonly string[];
  readonly #clock: Clock;

  constructor(directory: string, clock: Clock) {
    this.directory = directory;
    this.shownDirectory = directory;
    this.#clock = clock;
    this.joinFiles = [join(directory, 'cgroup.procs')];
  }

  limit(limits: GroupLimits): void {
    const set = (file: string, value: string) => writeFileSync(join(this.directory, file), value);
    if (limits.memoryBytes !== undefined) {
      set('memory.max', String(limits.memoryBytes));
      // Without this bound the rest would go to swap; absent where the kernel has no swap.
      const swap = readControl(this.directory, 'memory.swap.max');
      if (swap !== undefined) set('memory.swap.max', '0');
    }
    if (limits.cpus !== undefined) {
      set('cpu.max', `${cpuQuotaUs(limits.cpus)} ${cpuPeriodUs}`);
    }
    if (limits.pids !== undefined) set('pids.max', String(limits.pids));
  }

  usage(): GroupUsage {
    const cpu = readControl(this.directory, 'cpu.stat');
    const current = readControl(this.directory, 'memory.current');
    const peak = readControl(this.directory, 'memory.peak');
    const memory = readControl(this.directory, 'memory.events');
    const pids = readControl(this.directory, 'pids.events');
    return {
      ...(cpu === undefined ? {} : { cpuMs: countOf(cpu, 'usage_usec') / 1000 }),
      ...(current === undefined ? {} : { memoryBytes: Number(current) }),
      ...(peak === undefined ? {} : { memoryPeakBytes: Number(peak) }),
      oomKills: countOf(memory ?? '', 'oom_kill'),
      forksRefused: countOf(pids ?? '', 'max'),
    };
  }

  async kill(): Promise<void> {
    try {
      writeFileSync(join(this.directory, 'cgroup.kill'), '1');
    } catch {
      await killGroup(this.directory, this.#clock);
    }
  }

  async remove(): Promise<void> {
    await removeGroup(this.directory, this.#clock);
  }
}

/**
 * Where this process may make groups of version 2: beside its own group, if that is the leaf that a
 * systemd unit gave it; in its own group, if it is alone in it (a scope with `Delegate=yes`); else at
 * the root of the tree (root only).
 *
 * @param mounts text of /proc/self/mounts
 * @param membership text of /proc/self/cgroup
 * @param name of this daemon's folder
 * @returns undefined when there is no such place, or not all of memory, cpu and pids.
 */
export async function findCgroupsV2(
  mounts: string,
  membership: string,
  name: string,
  clock: Clock,
): Promise<CgroupsV2 | undefined> {
  const place = placeInTree(mounts, membership, '');
  if (place === undefined) return undefined;
  const { mountPoint, path = '/' } = place;
  for (const parent of [await privateGroup(join(mountPoint, path)), mountPoint]) {
    if (parent === undefined || !offersControllers(parent)) continue;
    const directory = join(parent, name);
    try {
      writeFileSync(join(parent, 'cgroup.subtree_control'), enableControllers);
      makeBase(directory);
      return new CgroupsV2(directory, clock);
    } catch {
      // Not delegated to this user, or read-only: the next place may do.
    }
  }
  return undefined;
}

function offersControllers(parent: string): boolean {
  const offered = readControl(parent, 'cgroup.controllers')?.trim().split(' ') ?? [];
  return controllers.every((controller) => offered.includes(controller));
}

function makeBase(directory: string): void {
  makeGroup(directory);
  writeFileSync(join(directory, 'cgroup.subtree_control'), enableControllers);
}

/**
 * Makes the daemon's own group able to have children with limits, by moving the daemon to a leaf of
 * it. Resolves to undefined when the group is shared with other programs, or not writable.
 */
async function privateGroup(own: string): Promise<string | undefined> {
  if (basename(own) === daemonLeaf) return dirname(own);
  // While attempts run in it, systemd could not start the service in its group again: a group whose
  // children have limits takes no process.
  if (own.endsWith('.service')) return undefined;
  const members = readControl(own, 'cgroup.procs')?.trim().split('\n') ?? [];
  if (members.length !== 1 || members[0] !== String(process.pid)) return undefined;
  const writable = await succeeds(access(own, constants.W_OK));
  if (!writable) return undefined;
  try {
    const leaf = join(own, daemonLeaf);
    mkdirSync(leaf, { recursive: true });
    writeFileSync(join(leaf, 'cgroup.procs'), String(process.pid));
    return own;
  } catch {
    return undefined;
  }
}
