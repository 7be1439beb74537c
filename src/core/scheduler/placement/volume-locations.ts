/** Tracks the location and current users of each volume, for placement. */
import { accessConflicts, type VolumeAccess } from '../../../domain/tasks/storage-spec.ts';

interface VolumeLocation {
  readonly nodeId: string;
  /** The tasks that are using the volume, by id. */
  readonly users: Map<string, VolumeAccess>;
  /** See `setUnstored`. */
  isUnstored?: boolean;
}

/** A host path to which no task may start to write, because an operation moves or replaces its files. */
export interface PathLock {
  readonly nodeId: string;
  readonly source: string;
}

interface VolumeDemand {
  readonly volumes: readonly string[];
  readonly volumeAccess: VolumeAccess;
}

/**
 * Records each volume's node and the tasks that use it. Two replicas of a service never use a volume at the
 * same time, because two databases on the same files would corrupt them. See `VolumeAccess`. A volume is
 * created on the node where the first task that names it is placed.
 */
export class VolumeLocations {
  readonly #locations = new Map<string, VolumeLocation>();
  readonly #created = new Set<string>();
  /** Volume name → the operation that keeps all tasks from starting with it. */
  readonly locks = new Map<string, string>();

  /** The volumes whose node has yet to put their new files in place. */
  activating: ReadonlySet<string> = new Set();

  /** Like `locks` and `activating`, for host paths. Report a change with the input `volumes`. */
  readonly pathLocks = new Set<PathLock>();
  activatingPaths: readonly PathLock[] = [];

  /** Node id → the names of volumes that have left that node, and whose files it has not yet deleted. */
  staleCopies: ReadonlyMap<string, readonly string[]> = new Map();

  put(name: string, nodeId: string): void {
    this.#locations.set(name, { nodeId, users: new Map() });
  }

  nodeOf(name: string): string | undefined {
    return this.#locations.get(name)?.nodeId;
  }

  delete(name: string): void {
    this.#locations.delete(name);
    this.#created.delete(name);
  }

  /**
   * Sets whether the commit with a new volume's record has failed. No attempt has then been sent with the
   * volume, so its location is forgotten as soon as no task is placed with it.
   */
  setUnstored(name: string, isUnstored: boolean): void {
    const location = this.#locations.get(name);
    if (location) location.isUnstored = isUnstored;
    this.#forgetIfAbandoned(name);
  }

  #forgetIfAbandoned(name: string): void {
    const location = this.#locations.get(name);
    if (location?.isUnstored && location.users.size === 0) this.delete(name);
  }

  /** Records that the volume's node has created its directory. */
  markCreated(name: string): void {
    this.#created.add(name);
  }

  /** Returns those of the volumes whose directories have been created. */
  created(names: readonly string[]): readonly string[] {
    return names.filter((name) => this.#created.has(name));
  }

  /** Returns the first of the volumes that is on a different node. */
  findOnOtherNode(nodeId: string, names: readonly string[]): string | undefined {
    return names.find((name) => (this.#locations.get(name)?.nodeId ?? nodeId) !== nodeId);
  }

  /** Returns the first of the volumes of which the node still has an outdated copy. */
  findStaleOn(nodeId: string, names: readonly string[]): string | undefined {
    return names.find((name) => this.staleCopies.get(nodeId)?.includes(name));
  }

  /** Describes the operation that keeps all tasks from starting with the volume. */
  lockOf(name: string): string | undefined {
    return this.locks.get(name) ?? (this.activating.has(name) ? 'a move or a restore' : undefined);
  }

  /** Returns the first of the volumes that has a conflicting user, and describes that user. */
  inUse({ volumes, volumeAccess }: VolumeDemand) {
    for (const name of volumes) {
      const lock = this.lockOf(name);
      if (lock !== undefined) return { name, user: lock };
      for (const [taskId, access] of this.#locations.get(name)?.users ?? [])
        if (accessConflicts(access, volumeAccess)) return { name, user: `task ${taskId}` };
    }
    return undefined;
  }

  /** The ids of the tasks that are placed with the volume. */
  usersOf(name: string): readonly string[] {
    return [...(this.#locations.get(name)?.users.keys() ?? [])];
  }

  /** Marks the volumes as used by a task. A new volume is located on the task's node. */
  hold(taskId: string, { volumes, volumeAccess }: VolumeDemand, nodeId: string): void {
    for (const name of volumes) {
      if (!this.#locations.has(name)) this.put(name, nodeId);
      this.#locations.get(name)?.users.set(taskId, volumeAccess);
    }
  }

  release(taskId: string, names: readonly string[]): void {
    for (const name of names) {
      this.#locations.get(name)?.users.delete(taskId);
      this.#forgetIfAbandoned(name);
    }
  }
}
