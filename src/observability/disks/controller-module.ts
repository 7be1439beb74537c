/** Controller module that names what fills a node's disk, and decides what a prune must keep. */

import { isDeepStrictEqual } from 'node:util';
import type { Services } from '../../apps/services/controller/services.ts';
import { specUsers, type TaskCreators } from '../../apps/services/controller/spec-references.ts';
import { locatedSpec } from '../../apps/services/model/data-location.ts';
import { homeNodeOf } from '../../apps/services/model/replicas.ts';
import { earlierVersions } from '../../apps/services/model/service.ts';
import type { Volumes } from '../../apps/volumes/controller.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import { pinOf } from '../../core/scheduler/placement/selector.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import { publicTitle } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { inputOfImage } from '../../domain/tasks/spec.ts';
import { writtenHostPathsOf } from '../../domain/tasks/storage-spec.ts';
import type { NeededImage } from '../../execution/ports.ts';
import { succeeds } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import { disks, type NodeDiskView } from './api.ts';
import { bytesOf, classify, type DiskKind } from './model/kinds.ts';
import { dataPathsMax } from './model/link-messages.ts';

interface DataPath {
  readonly nodeId: string | null | undefined;
  readonly path: string;
}

/** How often the paths of stored work are compared with those that the nodes have. */
const dataPathsIntervalMs = 20_000;

interface Deps extends TaskCreators {
  readonly nodeDirectory: NodeDirectory;
  readonly links: Pick<Links, 'request' | 'get' | 'maySend'>;
  readonly services: Pick<Services, 'all' | 'findProject'>;
  readonly clock: Clock;
  /** The directories of nodes to which backups write. */
  repositories(this: void): readonly DataPath[];
  readonly tasks: DispatcherView;
  readonly volumes: Volumes;
  accountOf(this: void, owner: string): string;
}

export function disksModule(deps: Deps): ControllerModule {
  const { nodeDirectory, links, tasks, volumes, services, arrays, schedules, accountOf } = deps;

  /** All work that may yet start, on any node. A restart, a rollback or a failover then needs no registry. */
  function* storedWork(): Iterable<{ readonly spec: TaskSpec; readonly owner: string }> {
    for (const service of services.all)
      for (const { spec, image } of [service, ...earlierVersions(service).slice(0, 1)])
        yield { spec: { ...spec, ...(image && { image }) }, owner: service.owner };
    yield* arrays.unfinished();
    yield* schedules.all;
    yield* tasks.activeTasks();
  }

  function neededImages(): NeededImage[] {
    const needed = new Map<string, NeededImage>();
    for (const { spec, owner } of storedWork()) {
      const { image: name, build } = spec;
      if (name === undefined) continue;
      const archive = spec.inputs?.findLast(({ path }) => path === inputOfImage(name))?.sha256;
      const image = {
        name,
        account: accountOf(owner),
        ...(archive && { archive }),
        ...(build && { build }),
      };
      needed.set(JSON.stringify(image), image);
    }
    return [...needed.values()];
  }

  async function pruneCaches(nodeId: string): Promise<void> {
    const needed = new Set<string>();
    for (const { spec, owner } of storedWork())
      for (const name of spec.caches ?? []) needed.add(`${accountOf(owner)}/${name}`);
    for (const cache of volumes.caches) {
      const { account, name } = cache;
      if (cache.nodeId !== nodeId || needed.has(`${account}/${name}`)) continue;
      // The node refuses if an attempt has just started with the cache.
      if (await succeeds(links.request(nodeId, 'cache_deleted', { account, name })))
        await volumes.removeCache(cache, commitWith());
    }
  }

  function nameOf(kind: DiskKind, id: string): string | null {
    // The id of a cache starts with a hash of its account.
    if (kind === 'cache') return id.slice(id.indexOf('.') + 1);
    const task = kind === 'running task' && tasks.task(id);
    if (task) return publicTitle(task.spec);
    return (kind === 'image' ? id.slice(0, 12) : id) || null;
  }

  async function request(nameOrId: string, isPrune: boolean): Promise<NodeDiskView> {
    const node = nodeDirectory.find(nameOrId);
    if (isPrune) await pruneCaches(node.id);
    const { usage } = await links.request(
      node.id,
      'disk_request',
      isPrune ? { prune_except: neededImages() } : {},
    );
    if (usage === null) return { node: node.name, usage };
    const groups = Map.groupBy(usage.entries, ({ path }) => JSON.stringify(classify(path)));
    const items = [...groups.values()].map((entries) => {
      const { kind, id } = classify(entries[0]?.path ?? '');
      const isUnused =
        kind === 'volume' &&
        volumes.find(id)?.nodeId === node.id &&
        specUsers(deps, 'volumes', id).next().done === true;
      return {
        kind,
        name: entries[0]?.name ?? nameOf(kind, id),
        bytes: bytesOf(entries),
        is_unused: isUnused,
      };
    });
    const { total_bytes, free_bytes, file_systems } = usage;
    return {
      node: node.name,
      usage: {
        total_bytes,
        free_bytes,
        file_systems,
        items: items.toSorted((a, b) => b.bytes - a.bytes),
      },
    };
  }

  /** A node knows its shares and the mounts of its attempts, but not those of a service that is down. */
  function dataPaths(): ReadonlyMap<DataPath['nodeId'], readonly DataPath[]> {
    const mounted = services.all.flatMap((service) => {
      const project = services.findProject(service.project?.name);
      const nodeId =
        homeNodeOf(service, project?.nodeId ?? null) ??
        service.dataNode?.nodeId ??
        pinOf(service.spec);
      return writtenHostPathsOf(locatedSpec(service)).map((path) => ({ nodeId, path }));
    });
    return Map.groupBy([...deps.repositories(), ...mounted], ({ nodeId }) => nodeId);
  }

  /** The last paths that each node has been sent. */
  const sent = new Map<string, readonly string[]>();
  let updates: Repeater | undefined;

  function changedPaths(nodeId: string, all: ReturnType<typeof dataPaths>): OutgoingMessage[] {
    const paths = [...new Set(all.get(nodeId)?.map(({ path }) => path))].slice(0, dataPathsMax);
    if (isDeepStrictEqual(paths, sent.get(nodeId)) || !links.maySend(nodeId, 'data_paths'))
      return [];
    sent.set(nodeId, paths);
    return [{ message_type: 'data_paths', data: { paths } }];
  }

  async function sendChangedPaths(): Promise<number> {
    const all = dataPaths();
    for (const nodeId of sent.keys()) {
      const link = links.get(nodeId);
      if (link === undefined) sent.delete(nodeId);
      else for (const message of changedPaths(nodeId, all)) link.send(message);
    }
    return dataPathsIntervalMs;
  }

  return {
    async start() {
      updates = repeat(deps.clock, sendChangedPaths, () => dataPathsIntervalMs);
    },
    stop: async () => await updates?.stop(),
    onRegister(nodeId) {
      sent.delete(nodeId);
      return changedPaths(nodeId, dataPaths());
    },
    addEndpoints: (endpoints) =>
      endpoints.add(disks, {
        disk: ({ id }) => request(id, false),
        prune: ({ id }) => request(id, true),
      }),
  };
}
