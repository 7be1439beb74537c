/** The controller's records of volumes and caches, and the handlers for the volume endpoints. */
import type { Call } from '../../accounts/controller/audit.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime } from '../../lib/wall-time.ts';
import { requireRole } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
  type Step,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import {
  type Starters,
  specUsers,
  usersTold,
  usersToldMax,
} from '../../tasks/controller/spec-references.ts';
import type { TaskOperations } from '../../tasks/controller/tasks.ts';
import { VolumePlaces } from '../../tasks/model/placement/volume-locations.ts';
import type { TaskRecord } from '../../tasks/model/records.ts';
import type { AccountOf } from '../../tasks/model/scheduler/active-tasks.ts';
import type { NodeStatus } from '../../tasks/model/scheduler/fleet-node.ts';
import { type ComposeProject, inProject } from '../compose/model/project.ts';
import type { volumes as endpoints, VolumeView } from './api.ts';

/** A stored volume. */
interface VolumeRecord {
  readonly name: string;
  readonly nodeId: string;
  readonly owner: string;
  /** Wall-clock milliseconds since 1970. */
  readonly createdAt: number;
  /** The Compose project of the service that created or adopted it. It outlives that service. */
  readonly project?: ComposeProject;
}

/** A `--cache` directory, shared by one account's tasks on one node. */
interface CacheRecord extends VolumeRecord {
  /** The account key, which distinguishes the account from earlier accounts with the same name. */
  readonly account: string;
  /**
   * When a task that uses the cache was last placed on the node, in wall-clock ms. Updated at most
   * daily.
   */
  readonly usedAt: number;
}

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
  /** The node of each volume, for the scheduler. */
  readonly places = new VolumePlaces();

  constructor(store: Store, clock: Clock, accountOf: AccountOf, projectOf: ProjectOf) {
    this.#projectOf = projectOf;
    this.#accountOf = accountOf;
    this.#store = store;
    this.#clock = clock;
  }

  async start(): Promise<void> {
    await Promise.all([this.#volumes.load(this.#store), this.#caches.load(this.#store)]);
    for (const { name, nodeId } of this.all) this.places.put(name, nodeId);
  }

  get all(): readonly VolumeRecord[] {
    return this.#volumes.all().map(([, volume]) => volume);
  }

  find(name: string): VolumeRecord | undefined {
    return this.#volumes.get(name);
  }

  /** The caches that have not expired. Nodes delete expired ones in `VolumeDirectories.tidyCaches`. */
  get caches(): readonly CacheRecord[] {
    const since = this.#clock.wallNow() - limits.cacheDaysMax * dayMs;
    return this.#caches.all().flatMap(([, cache]) => (cache.usedAt < since ? [] : [cache]));
  }

  /**
   * Steps that record the volumes and caches of newly placed tasks, in the same commit as the
   * placement.
   */
  madeFor(tasks: readonly TaskRecord[]): readonly Step[] {
    return [...this.#volumesOf(tasks), ...this.#cachesOf(tasks)];
  }

  #cachesOf(tasks: readonly TaskRecord[]): readonly Step[] {
    const usedAt = this.#clock.wallNow();
    const used = new Map<string, CacheRecord>();
    for (const { spec, state, nodeId, owner } of tasks) {
      if (spec.caches === undefined || state !== 'assigned' || nodeId === null) continue;
      const account = this.#accountOf(owner);
      for (const name of spec.caches) {
        const id = `${account}/${name}@${nodeId}`;
        const known = this.#caches.get(id);
        if (usedAt - (known?.usedAt ?? 0) < dayMs) continue;
        const { createdAt = usedAt } = known ?? {};
        used.set(id, { name, account, nodeId, owner, createdAt, usedAt });
      }
    }
    if (used.size === 0) return [];
    const excess = Math.max(0, this.#caches.size + used.size - limits.cachesMax);
    const oldest = this.#caches.all().slice(0, excess);
    return [
      ...oldest.map(([id]) => this.#caches.delete(id)),
      ...[...used].map(([id, cache]) => this.#caches.put(id, cache)),
    ];
  }

  #volumesOf(tasks: readonly TaskRecord[]): readonly Step[] {
    return tasks.flatMap(({ spec, state, nodeId, owner, group }) => {
      if (spec.volumes === undefined || state !== 'assigned' || nodeId === null) return [];
      const fresh = Object.keys(spec.volumes).filter((name) => this.find(name) === undefined);
      const createdAt = this.#clock.wallNow();
      const project = group === null ? undefined : this.#projectOf(group.id);
      const about = { nodeId, owner, createdAt, ...(project && { project }) };
      return fresh.map((name) => this.#volumes.put(name, { name, ...about }));
    });
  }

  /** Steps that record the project on those of the volumes that exist. */
  assign(names: readonly string[], project: ComposeProject | undefined): readonly Step[] {
    return names.flatMap((name) => {
      const volume = this.find(name);
      return volume === undefined ? [] : this.#volumes.put(name, inProject(volume, project));
    });
  }

  async remove({ name }: VolumeRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#store, [], [this.#volumes.delete(name)]);
    this.places.delete(name);
  }

  async removeCache({ account, name, nodeId }: CacheRecord, commit: AuditedCommit): Promise<void> {
    const id = `${account}/${name}@${nodeId}`;
    await commit.commit(this.#store, [], [this.#caches.delete(id)]);
  }
}

interface VolumeDeps extends Starters {
  readonly volumes: Volumes;
  readonly queue: Pick<Queue, 'dispatcher' | 'nodes'>;
  readonly links: Pick<Links, 'request'>;
  readonly tasks: TaskOperations;
}

/** Handlers for the volume endpoints. */
export function volumeOperations(deps: VolumeDeps): Operations<typeof endpoints, Call> {
  const { volumes, queue, links, tasks } = deps;
  const usersOf = (name: string) =>
    usersTold(specUsers({ ...deps, tasks: queue.dispatcher }, 'volumes', name));
  const nodeOf = ({ nodeId }: VolumeRecord) => queue.nodes().find(({ id }) => id === nodeId);
  const view = (volume: VolumeRecord): VolumeView => {
    const node = nodeOf(volume);
    return {
      name: volume.name,
      owner: volume.owner,
      is_cache: false,
      node: node?.name ?? null,
      is_reachable: node?.state === 'online',
      used_by: usersOf(volume.name),
      created_at: isoTime(volume.createdAt),
    };
  };
  const caches = cacheOperations(deps);
  return {
    list: () =>
      [...volumes.all.map(view), ...caches.list()].toSorted((a, b) => compareNames(a.name, b.name)),
    remove: async ({ id: name }, call) => {
      const { caller, commit } = call;
      const volume = volumes.find(name);
      if (volume === undefined) return await caches.remove(name, call);
      if (!tasks.isOwner(caller, volume)) requireRole(caller, 'operator');
      const [user] = usersOf(name);
      if (user !== undefined) throw inUse('volume', name, user);
      const removed = view(volume);
      // Delete the files first, so that the next user of the name cannot read them.
      if (nodeOf(volume)) await links.request(volume.nodeId, 'volume_deleted', { name });
      await volumes.remove(volume, commit);
      return removed;
    },
  };
}

/** The list and remove operations for caches. Caches on removed nodes are omitted. */
function cacheOperations({ volumes, queue, links, tasks }: VolumeDeps) {
  const viewOf = (cache: CacheRecord, node: NodeStatus): VolumeView => {
    const users = [...(queue.dispatcher.node(cache.nodeId)?.tasks.keys() ?? [])].filter((id) => {
      const { spec, owner } = queue.dispatcher.task(id) ?? {};
      return owner === cache.owner && spec?.caches?.includes(cache.name);
    });
    return {
      // Strip the suffix that distinguishes accounts with the same name.
      name: `${cache.account.replace(/\/\d+$/, '')}/${cache.name}@${node.name}`,
      owner: cache.owner,
      is_cache: true,
      node: node.name,
      is_reachable: node.state === 'online',
      used_by: users.slice(0, usersToldMax),
      created_at: isoTime(cache.createdAt),
    };
  };
  const all = () => {
    const nodes = new Map(queue.nodes().map((node) => [node.id, node]));
    return volumes.caches.flatMap((cache) => {
      const node = nodes.get(cache.nodeId);
      return node === undefined ? [] : [{ cache, view: viewOf(cache, node) }];
    });
  };
  return {
    list: () => all().map(({ view }) => view),
    remove: async (name: string, { caller, commit }: Call) => {
      const found = all().find(({ view }) => view.name === name);
      if (found === undefined)
        throw noSuch(
          'volume',
          name,
          [...volumes.all, ...volumes.caches].map((one) => one.name),
        );
      const { cache, view } = found;
      if (!tasks.isOwner(caller, cache)) requireRole(caller, 'operator');
      const [user] = view.used_by;
      if (user !== undefined) throw inUse('cache', name, user);
      const { account, nodeId } = cache;
      await links.request(nodeId, 'cache_deleted', { account, name: cache.name });
      await volumes.removeCache(cache, commit);
      return view;
    },
  };
}

function inUse(kind: 'volume' | 'cache', name: string, user: string): MusterError {
  return new MusterError('CONFLICT', `the ${kind} ${name} is in use`, {
    details: `used by ${user}`,
    suggestion: 'remove that service or cancel that task first',
  });
}
