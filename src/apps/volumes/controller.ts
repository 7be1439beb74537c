/** The controller's records of volumes and caches. */

import { hash, randomUUID } from 'node:crypto';
import type { AccountOf } from '../../core/scheduler/active-tasks.ts';
import { VolumeLocations } from '../../core/scheduler/placement/volume-locations.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { mountedVolumesOf } from '../../domain/tasks/storage-spec.ts';
import type { PathTarget, VolumeTarget } from '../../execution/volumes/model/jobs.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Owned, Ownership } from '../../lib/principals.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
  type Step,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import { serviceLimits } from '../services/limits.ts';
import type { MovedPath } from '../services/model/data-location.ts';
import type { ServiceRecord } from '../services/model/service.ts';
import { type ComposeProject, inProject } from '../services/projects/model/project.ts';
import { applicationOf, ownerKey } from './model/application.ts';
import type { ReplicationRecord } from './model/replication.ts';

/** A stored volume. */
export interface VolumeRecord extends Owned {
  readonly name: string;
  readonly nodeId: string;
  /**
   * The Compose project of the service that created or adopted the volume. It stays set after that
   * service is removed.
   */
  readonly project?: ComposeProject;
  /** True until an attempt has started with the volume. Until then, its directory may not exist. */
  readonly isUnused?: boolean;
  /** The volume held the data of a Compose bind mount, which has since moved to other storage. */
  readonly isSuperseded?: boolean;
  /** The volume that had these files until a copy on another node, which may be older, replaced them. */
  readonly setAsideFrom?: string;
  /**
   * The replication that may delete this set-aside volume, and the mount whose data it preserves. Cleared
   * when a task mounts the volume.
   */
  readonly rotatedBy?: { readonly id: string; readonly source: string } | undefined;
  /** Set if a node has created the volume for the files of a service's replicas. */
  readonly writtenBy?: { readonly serviceId: string; readonly hasData: boolean };
  /** When an import or a restore last wrote all files, in wall-clock ms. */
  readonly replacedAt?: number;
  /** The host path of another node whose files the volume holds. */
  readonly movedPath?: MovedPath | undefined;
}

/** A `--cache` directory, shared by one account's tasks on one node. */
export interface CacheRecord extends VolumeRecord {
  /** The account key, which distinguishes the account from earlier accounts with the same name. */
  readonly account: string;
  /**
   * When a task that uses the cache was last placed on the node, in wall-clock ms. Updated at most
   * daily.
   */
  readonly usedAt: number;
}

/** The files that a volume has left on its previous node. */
export interface StaleCopy extends Pick<VolumeRecord, 'name' | 'nodeId'> {
  /**
   * Why the files may be deleted. `moved`: another node has all of them. `copy`: `name` is the id of a
   * consistent copy that is no longer needed. `surplus`: see `surplusOf`. All other files are set aside.
   */
  readonly disposal?: 'moved' | 'copy' | 'surplus';
  /** For `moved`: the node that has received the files, and their owner. */
  readonly moved?: Ownership & { readonly toId: string };
  /** The volume that the files become. Absent if they have a `disposal`. */
  readonly keepAs?: string;
}

/** A copy that its node has yet to put into use. Until then, its services and volumes are not started. */
export interface Activation {
  /** The id of the copy. */
  readonly id: string;
  /** The project, service or volume. */
  readonly name: string;
  readonly nodeId: string;
  readonly services: readonly string[];
  readonly volumes: readonly VolumeTarget[];
  readonly targets: readonly PathTarget[];
  /** See the message `volume_job`. */
  readonly accounts: readonly string[];
  /** The records for the files that the node may set aside. */
  readonly asides: readonly VolumeRecord[];
  readonly isRestore?: boolean;
}

/** The set-aside volumes that an undo puts back. */
export const consumedBy = ({ volumes, targets }: Activation): readonly string[] =>
  [...volumes, ...targets].flatMap(({ from }) => from ?? []);

export const replacedPathsOf = ({ nodeId, targets }: Activation) =>
  targets.flatMap(({ source, is_read_only: isReadOnly }) => (isReadOnly ? [] : { nodeId, source }));

/** A name for the files that an operation sets aside. */
export const asideName = (name: string, token: string = randomUUID()): string =>
  `${name.slice(0, 46)}-aside-${hash('sha256', `${token} ${name}`).slice(0, 8)}`;

const staleCopyId = ({ name, nodeId }: StaleCopy) => `${name}@${nodeId}`;

/** Returns the Compose project of the service with this group ID, if there is one. */
type ProjectOf = (groupId: string) => ComposeProject | undefined;

const dayMs = 24 * 3_600_000;

/** Tracks which node holds each volume and cache. Both are directories that outlive their tasks. */
export class Volumes {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #accountOf: AccountOf;
  readonly #projectOf: ProjectOf;
  readonly #volumes = new Collection<VolumeRecord>('volumes');
  /** Ordered from least to most recently used. */
  readonly #caches = new Collection<CacheRecord>('caches');
  readonly #staleCopies = new Collection<StaleCopy>('stale-volumes', () => {
    const byNode = Map.groupBy(this.staleCopies, ({ nodeId }) => nodeId);
    this.locations.staleCopies = new Map(
      byNode
        .entries()
        .map(([nodeId, copies]) => [
          nodeId,
          copies.flatMap(({ name, keepAs = name }) => [name, keepAs]),
        ]),
    );
  });
  /** By id. They are loaded here, because they must apply before the first replica is planned. */
  readonly replications = new Collection<ReplicationRecord>('volume_replications');
  /** By the id of the copy. */
  readonly activations: Collection<Activation> = new Collection('volume_activations', () => {
    this.locations.activating = new Set(
      this.activations
        .all()
        .flatMap(([, it]) => [...it.volumes.map(({ name }) => name), ...consumedBy(it)]),
    );
    this.locations.activatingPaths = this.activations
      .all()
      .flatMap(([, it]) => replacedPathsOf(it));
  });
  /** The names of the services that are stopped for an operation on their data. */
  readonly stopped = new Set<string>();
  /** The node of each volume, for the scheduler. */
  readonly locations = new VolumeLocations();

  constructor(store: Store, clock: Clock, accountOf: AccountOf, projectOf: ProjectOf) {
    this.#projectOf = projectOf;
    this.#accountOf = accountOf;
    this.#store = store;
    this.#clock = clock;
  }

  async start(): Promise<void> {
    await Promise.all([this.#volumes.load(this.#store), this.#caches.load(this.#store)]);
    await Promise.all([this.#staleCopies.load(this.#store), this.replications.load(this.#store)]);
    await this.activations.load(this.#store);
    for (const { name, nodeId, isUnused } of this.all) {
      this.locations.put(name, nodeId);
      if (!isUnused) this.locations.markCreated(name);
    }
  }

  get all(): readonly VolumeRecord[] {
    return this.#volumes.all().map(([, volume]) => volume);
  }

  find(name: string): VolumeRecord | undefined {
    return this.#volumes.get(name);
  }

  /** Like `find`, but only for a volume that can hold data. */
  findUsed(name: string): VolumeRecord | undefined {
    const volume = this.find(name);
    return volume?.isUnused ? undefined : volume;
  }

  /** Returns steps that set `isSuperseded` on volumes of a project, by their names. */
  markSuperseded(values: ReadonlyMap<string, boolean>, project: ComposeProject): readonly Step[] {
    return [...values].flatMap(([name, isSuperseded]) => {
      const volume = this.find(name);
      return volume ? this.#volumes.put(name, { ...volume, project, isSuperseded }) : [];
    });
  }

  /** Returns steps that store the moved paths whose home is now another node. */
  stepsToSetHomes(movedPaths: readonly MovedPath[]): readonly Step[] {
    return this.all.flatMap((volume) => {
      const movedPath = movedPaths.find(({ name }) => name === volume.name);
      return movedPath && movedPath.homeId !== volume.movedPath?.homeId
        ? this.#volumes.put(volume.name, { ...volume, movedPath })
        : [];
    });
  }

  /** The caches that have not expired. Nodes delete expired ones in `VolumeDirectories.evictCaches`. */
  get caches(): readonly CacheRecord[] {
    const since = this.#clock.wallNow() - driverLimits.cacheDaysMax * dayMs;
    return this.#caches.all().flatMap(([, cache]) => (cache.usedAt < since ? [] : [cache]));
  }

  /**
   * Steps that record the volumes and caches of newly placed tasks, in the same commit as the
   * placement.
   */
  stepsForPlacedTasks(tasks: readonly TaskRecord[]): readonly Step[] {
    return [...this.#volumesOf(tasks), ...this.#firstUsesOf(tasks), ...this.#cachesOf(tasks)];
  }

  #cachesOf(tasks: readonly TaskRecord[]): readonly Step[] {
    const usedAt = this.#clock.wallNow();
    const used = new Map<string, CacheRecord>();
    for (const { spec, state, nodeId, owner, ownerId } of tasks) {
      if (spec.caches === undefined || state !== 'assigned' || nodeId === null) continue;
      const account = this.#accountOf(owner);
      for (const name of spec.caches) {
        const id = `${account}/${name}@${nodeId}`;
        const known = this.#caches.get(id);
        if (usedAt - (known?.usedAt ?? 0) < dayMs) continue;
        const { createdAt = usedAt } = known ?? {};
        used.set(id, { name, account, nodeId, owner, ownerId, createdAt, usedAt });
      }
    }
    if (used.size === 0) return [];
    const excess = Math.max(0, this.#caches.size + used.size - serviceLimits.cachesMax);
    const oldest = this.#caches.all().slice(0, excess);
    return [
      ...oldest.map(([id]) => this.#caches.delete(id)),
      ...[...used].map(([id, cache]) => this.#caches.put(id, cache)),
    ];
  }

  #volumesOf(tasks: readonly TaskRecord[]): readonly Step[] {
    return tasks.flatMap(({ spec, state, nodeId, owner, ownerId, group }) => {
      if (spec.volumes === undefined || state !== 'assigned' || nodeId === null) return [];
      const fresh = mountedVolumesOf(spec).filter((name) => this.find(name) === undefined);
      const createdAt = this.#clock.wallNow();
      const project = group === null ? undefined : this.#projectOf(group.id);
      const about = {
        nodeId,
        owner,
        ownerId,
        createdAt,
        isUnused: true,
        ...(project && { project }),
      };
      return fresh.map((name) => this.#create({ name, ...about }));
    });
  }

  /** Returns the step that records a volume, which the scheduler has already given a location. */
  #create(volume: VolumeRecord): Step {
    const { name } = volume;
    const step = this.#volumes.put(name, volume);
    return {
      write: step.write,
      apply: () => {
        const undo = step.apply();
        this.locations.setUnstored(name, false);
        return () => {
          undo();
          this.locations.setUnstored(name, this.find(name) === undefined);
        };
      },
    };
  }

  /** Records the volumes with which an attempt has started for the first time. */
  #firstUsesOf(tasks: readonly TaskRecord[]): readonly Step[] {
    return tasks.flatMap(({ spec, state, nodeId, outcome }) => {
      // A short attempt can start and end between two commits. An isolation level in its outcome proves
      // that a driver started it.
      const hasStarted = state === 'running' || outcome?.isolation_level !== undefined;
      if (spec.volumes === undefined || !hasStarted) return [];
      return mountedVolumesOf(spec).flatMap((name) => {
        const volume = this.find(name);
        if (volume?.nodeId !== nodeId || !(volume.isUnused || volume.rotatedBy)) return [];
        this.locations.markCreated(name);
        return this.#volumes.put(name, { ...volume, isUnused: false, rotatedBy: undefined });
      });
    });
  }

  /**
   * Returns steps that assign the named volumes to a Compose project. Volumes that do not exist yet
   * are skipped.
   */
  assign(names: readonly string[], project: ComposeProject | undefined): readonly Step[] {
    return names.flatMap((name) => {
      const volume = this.find(name);
      return volume === undefined ? [] : this.#volumes.put(name, inProject(volume, project));
    });
  }

  /**
   * Records a new volume while `create` writes its files, so that no other user can claim the name and
   * then store data in it. Removes the record if `create` rejects.
   */
  async reserve(volume: VolumeRecord, create: () => Promise<void>): Promise<void> {
    const { name } = volume;
    const commit = (step: Step) => commitWith().commit(this.#store, [], [step]);
    await commit(this.#volumes.put(name, { ...volume, isUnused: true }));
    try {
      await create();
    } catch (error) {
      await commit(this.#volumes.delete(name));
      throw error;
    }
  }

  get staleCopies(): readonly StaleCopy[] {
    return this.#staleCopies.all().map(([, copy]) => copy);
  }

  /** Whether an operation on its data keeps the service's replicas from starting. */
  isHeld(service: string): boolean {
    return (
      this.stopped.has(service) ||
      this.activations.all().some(([, { services }]) => services.includes(service))
    );
  }

  /** Whether an operation keeps the service's replicas from starting, or requires a lease for them. */
  replicaRule(
    service: ServiceRecord,
    all: readonly ServiceRecord[],
  ): 'held' | 'leased' | undefined {
    if (this.isHeld(service.name)) return 'held';
    const records = this.replications
      .all()
      .flatMap(([, record]) =>
        record.owners.includes(ownerKey(service)) &&
        applicationOf(record.ref, all).services.some(({ id }) => id === service.id)
          ? record
          : [],
      );
    return records.some(({ failover }) => failover === 'auto') ? 'leased' : undefined;
  }

  async commit(steps: readonly Step[]): Promise<void> {
    await commitWith().commit(this.#store, [], steps);
  }

  /** @param isMissing The node had no such files, so none were set aside. */
  async forgetStaleCopy(copy: StaleCopy, isMissing: boolean): Promise<void> {
    const empty = isMissing ? copy.keepAs : undefined;
    await this.commit([
      this.#staleCopies.delete(staleCopyId(copy)),
      ...(empty ? [this.#volumes.delete(empty)] : []),
    ]);
    if (empty) this.locations.delete(empty);
  }

  stepToDispose(copy: StaleCopy): Step {
    return this.#staleCopies.put(staleCopyId(copy), copy);
  }

  /** Returns the steps that make a new volume of the files that a node has under this volume's name. */
  stepsToSetAside({
    name,
    nodeId,
    owner,
    ownerId,
  }: Omit<VolumeRecord, 'createdAt'>): readonly Step[] {
    const keepAs = asideName(name);
    const createdAt = this.#clock.wallNow();
    return [
      this.#locate({ name: keepAs, nodeId, owner, ownerId, createdAt, setAsideFrom: name }),
      this.stepToDispose({ name, nodeId, keepAs }),
    ];
  }

  /**
   * Returns the steps that record the volume on `volume.nodeId`. No task may be using it.
   * @param isComplete The new node has every write. Otherwise the files on the previous node are set aside.
   */
  stepsToPlace(volume: VolumeRecord, isComplete: boolean): readonly Step[] {
    const left = this.find(volume.name) ?? volume;
    const leaving =
      left.nodeId === volume.nodeId ? [] : this.#stepsToLeave(left, volume.nodeId, isComplete);
    return [this.#locate(volume), ...leaving];
  }

  /** Like `stepsToPlace`, for the volume of a moved path that returns to the node `toId`. */
  stepsToRetire(volume: VolumeRecord, toId: string, isComplete: boolean): readonly Step[] {
    const isUnchanged = volume.movedPath?.isWritten === false && volume.movedPath.homeId === toId;
    return [
      this.#following(volume.name, this.#volumes.delete(volume.name)),
      ...this.#stepsToLeave(volume, toId, isComplete || isUnchanged),
    ];
  }

  #stepsToLeave(left: VolumeRecord, toId: string, isComplete: boolean): readonly Step[] {
    if (!isComplete) return this.stepsToSetAside(left);
    const { name, nodeId, owner, ownerId } = left;
    return [
      this.stepToDispose({ name, nodeId, disposal: 'moved', moved: { toId, owner, ownerId } }),
    ];
  }

  /** Records the volume on `volume.nodeId`, and sets aside its files on another node. */
  async place(volume: VolumeRecord): Promise<void> {
    await this.commit(this.stepsToPlace({ ...volume, isUnused: false }, false));
  }

  /** Returns the step that records a volume which its node has created, or changes its `writtenBy`. */
  stepToRecord(volume: VolumeRecord): Step {
    return this.find(volume.name) ? this.#volumes.put(volume.name, volume) : this.#locate(volume);
  }

  #locate(volume: VolumeRecord): Step {
    return this.#following(volume.name, this.#volumes.put(volume.name, volume));
  }

  /** Extends a step, so that it keeps the scheduler's location equal to the volume's record. */
  #following(name: string, step: Step): Step {
    const follow = () => {
      const stored = this.find(name);
      this.locations.delete(name);
      if (stored) this.locations.put(name, stored.nodeId);
      if (stored && !stored.isUnused) this.locations.markCreated(name);
    };
    return {
      write: step.write,
      apply: () => {
        const undo = step.apply();
        follow();
        return () => {
          undo();
          follow();
        };
      },
    };
  }

  async remove({ name }: VolumeRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#store, [], [this.#volumes.delete(name)]);
    this.locations.delete(name);
  }

  /** Removes the record now, and leaves the files to `StaleCopies`. */
  stepsToDiscard({ name, nodeId }: Pick<VolumeRecord, 'name' | 'nodeId'>): readonly Step[] {
    return [
      this.#following(name, this.#volumes.delete(name)),
      this.stepToDispose({ name, nodeId, disposal: 'surplus' }),
    ];
  }

  async discard(volume: VolumeRecord): Promise<void> {
    await this.commit(this.stepsToDiscard(volume));
  }

  async removeCache({ account, name, nodeId }: CacheRecord, commit: AuditedCommit): Promise<void> {
    const id = `${account}/${name}@${nodeId}`;
    await commit.commit(this.#store, [], [this.#caches.delete(id)]);
  }
}
