/** Controller module for volumes and caches. */

import type { Authoriser } from '../../cluster/access/controller.ts';
import type { Audit } from '../../cluster/accounts/controller/audit.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { AccountOf } from '../../core/scheduler/active-tasks.ts';
import type { NodeStatus } from '../../core/scheduler/node-status.ts';
import type { Admission } from '../../core/tasks/admission/admission.ts';
import type { Logs } from '../../core/tasks/controller/logs/logs.ts';
import type { Queue } from '../../core/tasks/controller/queue.ts';
import type { TaskReader } from '../../core/tasks/controller/task-reader.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { Call, ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { dependantsOf } from '../../platform/removals/controller.ts';
import { noSuch } from '../../platform/store/controller/collection.ts';
import type { Services } from '../services/controller/services.ts';
import {
  listedUserIds,
  listedUsersMax,
  specUsers,
  type TaskCreators,
} from '../services/controller/spec-references.ts';
import type { GrantedAccess } from '../services/grants/controller.ts';
import { type VolumeView, volumes as volumeEndpoints } from './api.ts';
import { Activations } from './controller/activations.ts';
import { Applications } from './controller/applications.ts';
import { type BackupHooks } from './controller/backup-hooks.ts';
import { Copier } from './controller/copier.ts';
import { holdingsOf } from './controller/holdings.ts';
import { Moves } from './controller/moves.ts';
import { NodeJobs } from './controller/node-jobs.ts';
import { DataOperations } from './controller/operations.ts';
import { inUse, Removals } from './controller/removals.ts';
import { type ReplicaVolumeDeps, recordReplicaVolume } from './controller/replica-volumes.ts';
import { type ReplicationDeps, VolumeReplications } from './controller/replications.ts';
import { VolumeSizes } from './controller/sizes.ts';
import { StaleCopies } from './controller/stale-copies.ts';
import { VolumeTransfers } from './controller/transfers.ts';
import { type CacheRecord, type VolumeRecord, Volumes } from './controller.ts';
import { progressText } from './model/progress.ts';
import { lossAlertText } from './model/replication-text.ts';

interface VolumesDeps {
  readonly accountOf: AccountOf;
  later(): { readonly services: Services };
}

export function volumesModule(
  { store, clock }: ControllerContext,
  { accountOf, later }: VolumesDeps,
) {
  const projectOf = (groupId: string) =>
    later().services.all.find(({ id }) => id === groupId)?.project;
  const volumes = new Volumes(store, clock, accountOf, projectOf);
  const module: ControllerModule = { start: () => volumes.start() };
  return { ...module, volumes };
}

interface TransfersModuleDeps
  extends TaskCreators,
    Pick<ReplicaVolumeDeps, 'announce'>,
    Pick<
      ReplicationDeps,
      'events' | 'accountOf' | 'controllerStates' | 'daemonStartedAt' | 'images'
    > {
  backups(this: void): BackupHooks;
  readonly services: Services;
  readonly granted: GrantedAccess;
  readonly access: Authoriser;
  readonly volumes: Volumes;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly queue: Pick<Queue, 'dispatcher' | 'cancel' | 'volumesChanged' | 'leaseExpired'>;
  readonly admission: Admission;
  readonly tasks: TaskReader;
  readonly logs: Logs;
  readonly audit: Audit;
}

/** The endpoints of volumes, and their transfers. They need the queue, which needs `Volumes`. */
export function volumeTransfersModule(context: ControllerContext, given: TransfersModuleDeps) {
  const { store, clock, log } = context;
  const stopped = new AbortController();
  const jobs = new NodeJobs(given.logs, given.nodeDirectory, clock);
  const staleCopies = new StaleCopies({ ...given, jobs, stopping: stopped.signal });
  const copier = new Copier({ ...given, jobs, staleCopies, clock });
  const operations = new DataOperations({
    ...given,
    store,
    clock,
    log,
    stopping: stopped.signal,
    asides: () => given.volumes.all.flatMap((it) => (it.setAsideFrom ? it.name : [])),
    canUndoRestore: (name) => given.backups().canUndoRestore(name),
  });
  const deps = {
    ...given,
    store,
    clock,
    log,
    jobs,
    operations,
    staleCopies,
    copier,
    stopping: stopped.signal,
  };
  const transfers = new VolumeTransfers(deps);
  const applications = new Applications({ ...deps, transfers });
  const activations = new Activations({ ...deps, transfers, applications });
  const shared = { ...deps, transfers, applications, activations };
  const moves = new Moves(shared);
  const removals = new Removals(shared);
  const replications = new VolumeReplications({ ...shared, moves });
  const sizes = new VolumeSizes(jobs, clock);
  const module: ControllerModule = {
    async start() {
      await operations.load(async ({ activationId, deletions = [] }, tracker) =>
        activationId
          ? await activations.resume(activationId, tracker)
          : await removals.delete(deletions),
      );
      staleCopies.start(clock);
      activations.start();
      replications.start();
    },
    async stop() {
      await staleCopies.stop();
      await activations.stop();
      await replications.stop();
      stopped.abort(new MusterError('UNAVAILABLE', 'the controller is stopping'));
    },
    linkHandlers: {
      async replica_volume(report, nodeId) {
        await recordReplicaVolume(deps, report, nodeId);
        return {};
      },
      node_departure: async ({ hands_over: handsOver }, nodeId) => ({
        is_done: await replications.onDeparture(nodeId, handsOver),
      }),
    },
    onRegister(nodeId, { is_departing: isDeparting }) {
      if (!isDeparting) replications.onReturn(nodeId);
      return [];
    },
    dependants: {
      node: ({ id }) => holdingsOf(shared, id),
      user: ({ id }) =>
        dependantsOf(
          'remains',
          'volume',
          given.volumes.all.flatMap(({ owner, name }) =>
            owner === `user:${id}` ? `the volume ${name}` : [],
          ),
        ),
    },
    addEndpoints(endpoints) {
      endpoints.add(
        volumeEndpoints,
        volumeOperations({
          ...deps,
          moves,
          replications,
          removals,
          sizes,
        }),
      );
    },
  };
  return {
    ...module,
    transfers,
    operations,
    removals,
    /** What the backups feature builds on. */
    shared,
    replications,
    sizes,
    jobs,
    applications,
    activations,
    audit: given.audit,
    holdOn(this: void, service: string): string | undefined {
      if (!given.volumes.isHeld(service)) return undefined;
      const { kind, name, progress } =
        operations.running.find((it) => it.services.includes(service)) ?? {};
      return progress
        ? `stopped for the ${kind} of ${name}: ${progressText(progress)}`
        : 'stopped until its data is in place; see muster volumes operations';
    },
    /** For the alert `data_loss`. */
    dataProblems: () => [
      ...activations.problems,
      ...replications
        .list()
        .flatMap(({ name, losses }) =>
          losses.length > 0 ? { name, text: lossAlertText(name, losses) } : [],
        ),
    ],
  };
}

interface VolumeDeps extends TaskCreators {
  readonly volumes: Volumes;
  readonly nodeDirectory: NodeDirectory;
  readonly queue: Pick<Queue, 'dispatcher'>;
  readonly links: Pick<Links, 'request'>;
  readonly access: Authoriser;
  readonly removals: Removals;
  readonly operations: DataOperations;
  backups(this: void): BackupHooks;
  readonly moves: Moves;
  readonly replications: VolumeReplications;
  readonly staleCopies: StaleCopies;
  readonly sizes: VolumeSizes;
  readonly stopping: AbortSignal;
}

/** Handlers for the volume endpoints. */
export function volumeOperations(deps: VolumeDeps): Operations<typeof volumeEndpoints, Call> {
  const { volumes, nodeDirectory, queue, links, access, removals, backups, sizes } = deps;
  const { replications, staleCopies, moves, operations } = deps;
  const usersOf = (name: string) =>
    listedUserIds(specUsers({ ...deps, tasks: queue.dispatcher }, 'volumes', name));
  const nodeOf = ({ nodeId }: VolumeRecord) => nodeDirectory.list().find(({ id }) => id === nodeId);
  /** A machine that joins again is a new node, which may still have the volumes of the removed one. */
  const candidatesFor = (volume: VolumeRecord) =>
    nodeOf(volume)
      ? []
      : nodeDirectory
          .list()
          .filter((it) => it.state === 'online' && !it.isUntrusted && it.roles.includes('worker'));
  const listsFor = (caller: Call['caller']) => ({
    replicated: replications.list(),
    backedUp: backups().summaries(caller),
    recent: operations.list(caller),
  });
  const view = (
    volume: VolumeRecord,
    { replicated, backedUp, recent }: ReturnType<typeof listsFor>,
  ): VolumeView => {
    const offering = candidatesFor(volume).find(
      ({ id }) => sizes.of({ ...volume, nodeId: id }) !== null,
    );
    const replication = replicated.find((one) => one.volumes.includes(volume.name));
    const own = recent.filter((it) => it.volumes.includes(volume.name));
    const covering = backedUp
      .filter(({ data }) => data.includes(volume.name))
      .toSorted((a, b) => compareNames(b.succeeded_at ?? '', a.succeeded_at ?? ''));
    const node = nodeOf(volume);
    return {
      name: volume.name,
      owner: volume.owner,
      is_cache: false,
      node: node?.name ?? null,
      is_reachable: node?.state === 'online',
      used_by: usersOf(volume.name),
      size_bytes: sizes.of(volume),
      backup:
        covering.find(({ state }) => state !== 'ok' && state !== 'pending') ?? covering[0] ?? null,
      ...(offering && { offered_by: offering.name }),
      ...(volume.movedPath && { stands_in_for: volume.movedPath.source }),
      ...(replication && { replication }),
      ...(volume.setAsideFrom && { set_aside_from: volume.setAsideFrom }),
      operation: own.find(({ state }) => state === 'running') ?? own.at(-1) ?? null,
      created_at: isoTime(volume.createdAt),
    };
  };
  const caches = cacheOperations(deps);
  return {
    async list(_request, { caller }) {
      const isReachable = (volume: VolumeRecord) => nodeOf(volume)?.state === 'online';
      const sought = volumes.all.flatMap((volume) =>
        candidatesFor(volume).map(({ id }) => ({ ...volume, nodeId: id })),
      );
      await sizes.refresh([...volumes.all.filter(isReachable), ...sought], deps.stopping);
      const lists = listsFor(caller);
      const all = [...volumes.all.map((volume) => view(volume, lists)), ...caches.list()];
      return all.toSorted((a, b) => compareNames(a.name, b.name));
    },
    move: ({ id, node, stop }, { caller }) => moves.move(caller, id, node, stop).view,
    replications: () => replications.list(),
    replication: ({ id }) => replications.show(id),
    replicate: async (request, call) => (await replications.replicate(request, call)).view,
    async stopReplication({ id }, call) {
      return { warnings: await replications.turnOff(id, call) };
    },
    async acknowledge({ id }, call) {
      await replications.acknowledge(id, call);
      return {};
    },
    promote: ({ id, last_copy, to }, { caller }) =>
      replications.promote(caller, id, last_copy, to).view,
    operations: (_request, { caller }) => operations.list(caller),
    operation: ({ id }, { caller }) => operations.showTo(caller, id),
    waitForOperation: async ({ id, timeout_ms: timeoutMs = 30_000 }, call) =>
      operations.showTo(call.caller, (await operations.wait(id, call.abortSignal(), timeoutMs)).id),
    cancelOperation: ({ id }, { caller }) => operations.cancel(caller, id),
    remove: async ({ id: name }, call) => {
      const { caller, commit } = call;
      const volume = volumes.find(name);
      if (volume === undefined) return await caches.remove(name, call);
      access.require(caller, 'volume.manage', volume);
      await staleCopies.clear(volume);
      removals.assertUnused(volume);
      const removed = view(volume, listsFor(caller));
      // Delete the files first, so that the next user of the name cannot read them.
      if (nodeOf(volume)) await links.request(volume.nodeId, 'volume_deleted', { name });
      await volumes.remove(volume, commit);
      return removed;
    },
  };
}

/** The list and remove operations for caches. Caches on removed nodes are omitted. */
function cacheOperations({ volumes, nodeDirectory, queue, links, access }: VolumeDeps) {
  const viewOf = (cache: CacheRecord, node: NodeStatus): VolumeView => {
    const users = [...(nodeDirectory.live(cache.nodeId)?.allocation.tasks.keys() ?? [])].filter(
      (id) => {
        const { spec, owner } = queue.dispatcher.task(id) ?? {};
        return owner === cache.owner && spec?.caches?.includes(cache.name);
      },
    );
    return {
      // Strip the suffix that distinguishes accounts with the same name.
      name: `${cache.account.replace(/\/\d+$/, '')}/${cache.name}@${node.name}`,
      owner: cache.owner,
      is_cache: true,
      node: node.name,
      is_reachable: node.state === 'online',
      used_by: users.slice(0, listedUsersMax),
      size_bytes: null,
      backup: null,
      operation: null,
      created_at: isoTime(cache.createdAt),
    };
  };
  const all = () => {
    const nodes = new Map(nodeDirectory.list().map((node) => [node.id, node]));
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
      access.require(caller, 'cache.remove', cache);
      const [user] = view.used_by;
      if (user !== undefined) throw inUse('cache', name, user);
      const { account, nodeId } = cache;
      await links.request(nodeId, 'cache_deleted', { account, name: cache.name });
      await volumes.removeCache(cache, commit);
      return view;
    },
  };
}
