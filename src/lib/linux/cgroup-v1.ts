/** Implements `Cgroups` for cgroup v1. */

import { chownSync, constants, existsSync, writeFileSync } from 'node:fs';
import { access } from 'node:fs/promises';
import { join } from 'node:path';
import { succeeds } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { findFreezers } from './cgroup-v2.ts';
import {
  type AttemptGroup,
  type Cgroups,
  countOf,
  cpuPeriodUs,
  cpuQuotaUs,
  type GroupLimits,
  type GroupUsage,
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

const unlimited = -1;

type Controller = 'memory' | 'cpu' | 'pids';

/** For each controller, the directory in which this daemon may create groups. */
export type ControllerDirectories = Readonly<Record<Controller, string>> & {
  /** Directory for CPU accounting. Absent if this daemon cannot write there. */
  readonly cpuacct?: string;
};

/** Manages groups in cgroup v1, which has a separate hierarchy for each controller. */
export class CgroupsV1 implements Cgroups {
  readonly kind = 'cgroup-v1';
  readonly canFreeze: boolean;
  readonly #freezers: Cgroups | undefined;
  readonly #directories: ControllerDirectories;
  readonly #clock: Clock;

  /**
   * @param directories This daemon's directory for each controller, created together with the first
   *   group.
   * @param freezers See `findFreezers`.
   */
  constructor(directories: ControllerDirectories, clock: Clock, freezers?: Cgroups) {
    this.canFreeze = freezers !== undefined;
    this.#freezers = freezers;
    this.#directories = directories;
    this.#clock = clock;
  }

  create(name: string, limits: GroupLimits, ownerUid?: number): AttemptGroup {
    const unified = this.#freezers?.create(name, {}, ownerUid);
    const group = this.#group(name, limitedControllers(limits), unified);
    try {
      for (const [controller, directory] of group.directories) {
        makeGroup(this.#directories[controller]);
        makeGroup(directory);
      }
      this.#limit(group.directories, limits);
      if (ownerUid !== undefined) {
        for (const file of group.joinFiles) chownSync(file, ownerUid, ownerUid);
      }
      return group;
    } catch (error) {
      void group.remove().catch(() => undefined);
      throw error;
    }
  }

  limitTotal({ cpus, memoryBytes = unlimited }: TotalLimits): void {
    const { cpu, memory } = this.#directories;
    setTotal(cpu, 'cpu.cfs_quota_us', cpus === undefined ? unlimited : cpuQuotaUs(cpus));
    setTotal(memory, 'memory.limit_in_bytes', memoryBytes);
  }

  #limit(directories: ReadonlyMap<Controller, string>, limits: GroupLimits): void {
    const set = (controller: Controller, file: string, value: number) =>
      writeFileSync(join(directories.get(controller) ?? '', file), String(value));
    if (limits.memoryBytes !== undefined) {
      // Limit swap too, or excess memory would be swapped out. The file is absent without swap
      // accounting.
      const swap = 'memory.memsw.limit_in_bytes';
      const swapLimit = readControl(directories.get('memory') ?? '', swap);
      // The kernel rejects a memory limit above the memory+swap limit, so raise the latter first.
      if (Number(swapLimit) < limits.memoryBytes) set('memory', swap, limits.memoryBytes);
      set('memory', 'memory.limit_in_bytes', limits.memoryBytes);
      if (swapLimit !== undefined) set('memory', swap, limits.memoryBytes);
    }
    if (limits.cpus !== undefined) {
      set('cpu', 'cpu.cfs_period_us', cpuPeriodUs);
      set('cpu', 'cpu.cfs_quota_us', cpuQuotaUs(limits.cpus));
    }
    if (limits.pids !== undefined) set('pids', 'pids.max', limits.pids);
  }

  open(name: string, ownerUid?: number): AttemptGroup | undefined {
    const present = (['memory', 'cpu', 'pids'] as const).filter((controller) =>
      existsSync(join(this.#directories[controller], name)),
    );
    const unified = this.#freezers?.open(name, ownerUid);
    return present.length > 0 || unified ? this.#group(name, present, unified) : undefined;
  }

  #group(
    name: string,
    controllers: readonly Controller[],
    unified: AttemptGroup | undefined,
  ): V1Group {
    return new V1Group(
      name,
      new Map(
        controllers.map((controller) => [controller, join(this.#directories[controller], name)]),
      ),
      unified,
      this.#clock,
    );
  }

  /**
   * Sets up CPU accounting for a runner's uid. No permissions need to change, because in v1 joining
   * a group needs nothing but write access to its `cgroup.procs`.
   */
  admitRunner(pid: number, uid: number): void {
    this.#freezers?.admitRunner(pid, uid);
    const { cpuacct } = this.#directories;
    if (cpuacct === undefined) return;
    const directory = join(cpuacct, `uid-${uid}`);
    makeGroup(directory);
    writeFileSync(join(directory, 'cgroup.procs'), String(pid));
  }

  meterOfUid(uid: number): UidMeter | undefined {
    const { cpuacct } = this.#directories;
    if (cpuacct === undefined) return undefined;
    const cpuMs = nanosecondsAsMs(readControl(join(cpuacct, `uid-${uid}`), 'cpuacct.usage'));
    return cpuMs === undefined ? undefined : { cpuMs, oomKills: 0 };
  }

  async clean(): Promise<void> {
    await this.#freezers?.clean();
    await Promise.all(
      Object.values(this.#directories).map((directory) =>
        removeEmptyGroups(directory, this.#clock),
      ),
    );
  }
}

class V1Group implements AttemptGroup {
  readonly name: string;
  readonly freezer: string | undefined;
  readonly #unified: AttemptGroup | undefined;
  readonly directories: ReadonlyMap<Controller, string>;
  readonly joinFiles: readonly string[];
  readonly #clock: Clock;

  constructor(
    name: string,
    directories: ReadonlyMap<Controller, string>,
    unified: AttemptGroup | undefined,
    clock: Clock,
  ) {
    this.name = name;
    this.freezer = unified?.freezer;
    this.#unified = unified;
    this.directories = directories;
    this.#clock = clock;
    this.joinFiles = [...directories.values()]
      .map((directory) => join(directory, 'cgroup.procs'))
      .concat(unified?.joinFiles ?? []);
  }

  usage(): GroupUsage {
    const read = (controller: Controller, file: string) => {
      const directory = this.directories.get(controller);
      return directory === undefined ? undefined : readControl(directory, file);
    };
    const memory = read('memory', 'memory.usage_in_bytes');
    const peak = read('memory', 'memory.max_usage_in_bytes');
    const stat = read('memory', 'memory.stat');
    const oom = read('memory', 'memory.oom_control');
    const pids = read('pids', 'pids.events');
    // `cpuacct.usage` is in the cpu directory only if the two controllers are mounted together, as
    // they are under systemd.
    const cpuMs = nanosecondsAsMs(read('cpu', 'cpuacct.usage'));
    return {
      ...(cpuMs === undefined ? {} : { cpuMs }),
      ...(memory === undefined ? {} : { memoryBytes: workingSetOf(Number(memory), stat) }),
      ...(peak === undefined ? {} : { memoryPeakBytes: Number(peak) }),
      oomKills: countOf(oom ?? '', 'oom_kill'),
      forksRefused: countOf(pids ?? '', 'max'),
    };
  }

  async kill(): Promise<void> {
    if (this.#unified) return await this.#unified.kill();
    const [directory] = this.directories.values();
    if (directory !== undefined) await killGroup(directory, this.#clock);
  }

  async remove(): Promise<void> {
    await Promise.all([
      this.#unified?.remove(),
      ...this.directories.values().map((directory) => removeGroup(directory, this.#clock)),
    ]);
  }
}

function setTotal(directory: string, file: string, value: number): void {
  if (value === unlimited && !existsSync(directory)) return;
  makeGroup(directory);
  try {
    writeFileSync(join(directory, file), String(value));
  } catch (error) {
    // The kernel rejects a limit below the CPU quota of a child, or below the memory in use.
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code !== 'EINVAL' && code !== 'EBUSY') throw error;
  }
}

function nanosecondsAsMs(text: string | undefined): number | undefined {
  return text === undefined ? undefined : Number(text) / 1e6;
}

function limitedControllers(limits: GroupLimits): Controller[] {
  const controllers: Controller[] = [];
  if (limits.memoryBytes !== undefined) controllers.push('memory');
  if (limits.cpus !== undefined) controllers.push('cpu');
  if (limits.pids !== undefined) controllers.push('pids');
  return controllers;
}

/**
 * Finds where this process may create cgroup v1 groups.
 *
 * @param mounts Content of /proc/self/mounts.
 * @param membership Content of /proc/self/cgroup.
 * @param name Name of this daemon's directory under each controller.
 * @returns Undefined if the memory, cpu or pids controller is missing or not writable.
 */
export async function findCgroupsV1(
  mounts: string,
  membership: string,
  name: string,
  clock: Clock,
): Promise<CgroupsV1 | undefined> {
  const directories: Partial<Record<Controller, string>> = {};
  for (const controller of ['memory', 'cpu', 'pids'] as const) {
    const parent = await writableDirectory(mounts, membership, controller);
    if (parent === undefined) return undefined;
    directories[controller] = join(parent, name);
  }
  const { memory, cpu, pids } = directories;
  if (!memory || !cpu || !pids) return undefined;
  const cpuacct = await writableDirectory(mounts, membership, 'cpuacct');
  const meter = cpuacct === undefined ? {} : { cpuacct: join(cpuacct, name) };
  return new CgroupsV1(
    { memory, cpu, pids, ...meter },
    clock,
    findFreezers(mounts, membership, name, clock),
  );
}

/**
 * Returns a writable directory in a controller's hierarchy. Prefers the daemon's own group, so that
 * its limits also apply to attempts, and falls back to the hierarchy's root.
 */
async function writableDirectory(
  mounts: string,
  membership: string,
  controller: Controller | 'cpuacct',
): Promise<string | undefined> {
  const location = locateCgroup(mounts, membership, controller);
  if (location === undefined) return undefined;
  const { mountPoint, path = '' } = location;
  for (const directory of [join(mountPoint, path), mountPoint]) {
    const writable = await succeeds(access(directory, constants.W_OK));
    if (writable) return directory;
  }
  return undefined;
}
