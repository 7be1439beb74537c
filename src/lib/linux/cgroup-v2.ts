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
  readonly #folder: string;
  readonly #clock: Clock;

  /** @param folder this daemon's own group; its parent has the controllers enabled for its children. */
  constructor(folder: string, clock: Clock) {
    this.#folder = folder;
    this.#clock = clock;
  }

  create(name: string, limits: GroupLimits, ownerUid?: number): AttemptGroup {
    const group = new V2Group(join(this.#parent(ownerUid), name), this.#clock);
    try {
      makeBase(this.#folder);
      makeGroup(group.folder);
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
    const folder = join(this.#parent(ownerUid), name);
    return existsSync(folder) ? new V2Group(folder, this.#clock) : undefined;
  }

  admitRunner(pid: number, uid: number): void {
    const parent = this.#parent(uid);
    makeBase(this.#folder);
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
    await removeEmptyGroups(this.#folder, this.#clock);
  }

  #parent(ownerUid: number | undefined): string {
    return ownerUid === undefined ? this.#folder : join(this.#folder, `uid-${ownerUid}`);
  }
}

class V2Group implements AttemptGroup {
  readonly folder: string;
  readonly shownFolder: string;
  readonly joinFiles: readonly string[];
  readonly #clock: Clock;

  constructor(folder: string, clock: Clock) {
    this.folder = folder;
    this.shownFolder = folder;
    this.#clock = clock;
    this.joinFiles = [join(folder, 'cgroup.procs')];
  }

  limit(limits: GroupLimits): void {
    const set = (file: string, value: string) => writeFileSync(join(this.folder, file), value);
    if (limits.memoryBytes !== undefined) {
      set('memory.max', String(limits.memoryBytes));
      // Without this bound the rest would go to swap; absent where the kernel has no swap.
      const swap = readControl(this.folder, 'memory.swap.max');
      if (swap !== undefined) set('memory.swap.max', '0');
    }
    if (limits.cpus !== undefined) {
      set('cpu.max', `${cpuQuotaUs(limits.cpus)} ${cpuPeriodUs}`);
    }
    if (limits.pids !== undefined) set('pids.max', String(limits.pids));
  }

  usage(): GroupUsage {
    const cpu = readControl(this.folder, 'cpu.stat');
    const current = readControl(this.folder, 'memory.current');
    const peak = readControl(this.folder, 'memory.peak');
    const memory = readControl(this.folder, 'memory.events');
    const pids = readControl(this.folder, 'pids.events');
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
      writeFileSync(join(this.folder, 'cgroup.kill'), '1');
    } catch {
      await killGroup(this.folder, this.#clock);
    }
  }

  async remove(): Promise<void> {
    await removeGroup(this.folder, this.#clock);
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
    const folder = join(parent, name);
    try {
      writeFileSync(join(parent, 'cgroup.subtree_control'), enableControllers);
      makeBase(folder);
      return new CgroupsV2(folder, clock);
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

function makeBase(folder: string): void {
  makeGroup(folder);
  writeFileSync(join(folder, 'cgroup.subtree_control'), enableControllers);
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
