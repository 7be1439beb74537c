/**
 * The service reconciler: stores services, starts and stops their replicas, and publishes gateway
 * routes.
 */

import { isDeepStrictEqual } from 'node:util';
import { refusedVolumePaths } from '../../drivers/images/model/declared-volumes.ts';
import { modelEndpointName } from '../../gateway/model/model-routing.ts';
import { relayedGateway } from '../../gateway/model/relay.ts';
import {
  type LinkRoute,
  replicaId,
  type ServiceReplica,
  type ServiceRoute,
  type ServiceRoutes,
} from '../../gateway/model/routes.ts';
import { toHex } from '../../lib/bytes.ts';
import { addressText } from '../../lib/ip-address.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import {
  type AuditedCommit,
  Collection,
  type Step,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type {
  ReconcileChanges,
  ReconcileResult,
  Reconciler,
} from '../../tasks/controller/reconciler.ts';
import { derivedSpec } from '../../tasks/model/admitted-spec.ts';
import { describeExit } from '../../tasks/model/outcome.ts';
import { place } from '../../tasks/model/placement/place.ts';
import { freeMemory } from '../../tasks/model/placement/rules.ts';
import { pinned, pinOf } from '../../tasks/model/placement/selector.ts';
import { isTrustedFor } from '../../tasks/model/placement/trust.ts';
import {
  isPrivatePort,
  linkedPortName,
  publicPortNames,
  reportsReadiness,
} from '../../tasks/model/port-spec.ts';
import type { TaskRecord } from '../../tasks/model/records.ts';
import type { ActiveTask } from '../../tasks/model/scheduler/active-task.ts';
import type { QueueSlotBudget } from '../../tasks/model/scheduler/active-tasks.ts';
import { mayRunElsewhere } from '../../tasks/model/scheduler/after-attempt.ts';
import type { DispatcherView } from '../../tasks/model/scheduler/view.ts';
import type { TaskSpec } from '../../tasks/model/spec.ts';
import { blobsOf, hostMountsOf, writtenVolumesOf } from '../../tasks/model/storage-spec.ts';
import { defaultTiming, type Moment } from '../../tasks/model/timing.ts';
import {
  coordinate,
  isTiedToNode,
  mayRollBack,
  unmetDependency,
} from '../compose/model/coordination.ts';
import type { ProjectRecord } from '../compose/model/project.ts';
import { serviceLimits } from '../limits.ts';
import { chooseEvictions, type Evictable, evictableBy } from '../model/gpu-eviction.ts';
import { IdleTimers } from '../model/idle-timers.ts';
import { addImageVolumes } from '../model/image-volumes.ts';
import { isRoutedPort, publishedPortsOf } from '../model/published-ports.ts';
import { Rebalancer, type SpreadTargets } from '../model/rebalancer.ts';
import {
  dataNodeOf,
  type GroupMember,
  gatewaySettingsOf,
  isFailing,
  lacksIsolation,
  type ReplicaSlots,
  reconcile,
  reconcileEach,
  remainingMinReadyMs,
  replicaNumberOf,
  replicaSpec,
  rolledBack,
  type ServiceCount,
  type ServiceRecord,
  specForReplicaNumber,
} from '../model/service.ts';
import { storageOf } from '../model/storage-changes.ts';
import { projectRoutesOf, replicaEquivalents } from './project-routes.ts';

/** Delay before retrying replicas that did not fit in the task queue. */
const queueFullRetryMs = 10_000;
/** How often a replica that waits for a GPU looks for idle services to evict. */
const evictionRetryMs = 1000;

export interface ServicesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Triggers a scheduling pass. */
  wake(): void;
  /** The address at which other nodes reach this node, or undefined if it is unknown. */
  addressOf(nodeId: string): string | undefined;
  /** Sends the routing table to the nodes. Called whenever the table changes. */
  publishRoutes(): void;
  /** Whether the owner is below the quota of volumes. */
  mayCreateVolumes(owner: string): boolean;
}

/**
 * Decides how many replicas each service runs, and of which version. Replicas are ordinary tasks in
 * a group that has the service's id.
 */
export class Services implements Reconciler {
  readonly #deps: ServicesDeps;
  readonly #services = new Collection<ServiceRecord>('services');
  readonly #projects = new Collection<ProjectRecord>('projects');
  /**
   * When to reconcile each service even if its tasks have not changed: monotonic ms by group id.
   */
  readonly #due = new Map<string, number>();
  /** By group id. */
  readonly #rebalancers = new Map<string, Rebalancer>();
  readonly #idleTimers = new IdleTimers();
  /** Entries for `#due` that are added at the end of the current iteration. */
  readonly #again = new Map<string, number>();
  #routes: ServiceRoutes | null = null;
  #startedMs = 0;

  constructor(deps: ServicesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    this.#startedMs = this.#deps.clock.now();
    await this.#services.load(this.#deps.store);
    await this.#projects.load(this.#deps.store);
    for (const service of this.all) this.#due.set(service.id, 0);
  }

  get all(): readonly ServiceRecord[] {
    return this.#services.all().map(([, service]) => service);
  }

  find(name: string): ServiceRecord | undefined {
    return this.#services.get(name);
  }

  /** The services that have a gateway route, with their gateway settings. */
  get routed() {
    return this.all
      .filter(({ spec }) => publicPortNames(spec).length > 0)
      .map((service) => ({ id: service.id, name: service.name, ...gatewaySettingsOf(service) }));
  }

  /** Whether gateways serve the model endpoint. */
  get hasModels(): boolean {
    return this.all.some((service) => gatewaySettingsOf(service).models.length > 0);
  }

  /** Restarts the idle timeout of a service, and wakes it if it sleeps. */
  markUsed(name: string): void {
    const service = this.find(name);
    if (service === undefined || gatewaySettingsOf(service).idle_ms === null) return;
    this.#idleTimers.markUsed(service.id, this.#deps.clock.now());
    this.#scheduleReconcile(service);
  }

  get projects(): readonly ProjectRecord[] {
    return this.#projects.all().map(([, project]) => project);
  }

  findProject(name: string): ProjectRecord | undefined {
    return this.#projects.get(name);
  }

  /** The services of a project, oldest first. */
  inProject(name: string): readonly ServiceRecord[] {
    return this.all.filter(({ project }) => project?.name === name);
  }

  /**
   * Stores a project and changes to its services in one transaction.
   * @param project Null removes the project.
   */
  async saveProject(
    name: string,
    project: ProjectRecord | null,
    changes: {
      readonly saved?: readonly ServiceRecord[];
      readonly removed?: readonly ServiceRecord[];
      readonly related?: readonly Step[];
    },
    commit: AuditedCommit,
  ): Promise<void> {
    const { saved = [], removed = [], related = [] } = changes;
    const steps = [
      project === null ? this.#projects.delete(name) : this.#projects.put(name, project),
      ...removed.map((service) => this.#services.delete(service.name)),
      ...saved.map((service) => this.#put(service, commit)),
      ...related,
    ];
    await commit.commit(this.#deps.store, [], steps);
    for (const service of [...removed, ...saved]) this.#scheduleReconcile(service);
  }

  /** The routes to send to a node when it connects. Null until the first reconciliation. */
  get routes(): ServiceRoutes | null {
    return this.#routes;
  }

  /** Hashes of the input files that services need, which must not be deleted. */
  neededFiles(): readonly string[] {
    const versions = this.all.flatMap((service) => [
      service,
      // Keep only the latest versions' files. Keeping all would fill the disk and the owner's
      // quota.
      ...service.earlier.slice(0, versionsWithFiles),
    ]);
    return versions.flatMap(({ spec }) => blobsOf(spec).map(({ sha256 }) => sha256));
  }

  /**
   * Stores the service and schedules its reconciliation.
   * @param related Further changes to store in the same transaction.
   */
  async save(
    service: ServiceRecord,
    commit: AuditedCommit,
    related: readonly Step[] = [],
  ): Promise<void> {
    await commit.commit(this.#deps.store, [], [this.#put(service, commit), ...related]);
    this.#scheduleReconcile(service);
  }

  #put(service: ServiceRecord, { requestId }: AuditedCommit): Step {
    return this.#services.put(service.name, {
      ...service,
      ...(requestId !== undefined && { requestId }),
    });
  }

  async remove(service: ServiceRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#deps.store, [], [this.#services.delete(service.name)]);
    this.#scheduleReconcile(service);
  }

  #scheduleReconcile({ id }: ServiceRecord): void {
    this.#due.set(id, 0);
    this.#deps.wake();
  }

  /** The next time a service is due for reconciliation, on the monotonic clock, or Infinity. */
  wakeAt(): number {
    return Math.min(Number.POSITIVE_INFINITY, ...this.#due.values());
  }

  reconcile(at: Moment, tasks: DispatcherView, changed: ReconcileChanges): ReconcileResult {
    const {
      isFleetChanged,
      changedGroups: { service: changedGroups },
      slotBudget: places,
    } = changed;
    const due = new Set([...this.#due].flatMap(([id, atMs]) => (atMs <= at.nowMs ? [id] : [])));
    if (due.size === 0 && changedGroups.size === 0 && !isFleetChanged) return noChanges;
    const result: ReconcileResult = { start: [], stop: [], steps: [] };
    const byId = new Map(this.all.map((service) => [service.id, service]));
    const groupIds = new Set([...(isFleetChanged ? byId.keys() : []), ...due, ...changedGroups]);
    // The services of a project wait for each other, so a change to one concerns them all.
    const projects = new Set([...groupIds].flatMap((id) => byId.get(id)?.project?.name ?? []));
    for (const { id, project } of byId.values())
      if (projects.has(project?.name ?? '')) groupIds.add(id);
    const hasPolicy = (id: string) => {
      const service = byId.get(id);
      return service !== undefined && (service.spec.restart ?? 'always') !== 'always';
    };
    for (const task of [...groupIds].some(hasPolicy) ? tasks.justEnded() : []) {
      const service = byId.get(task.group?.id ?? '');
      const next = service && withExit(service, task);
      if (next === undefined) continue;
      byId.set(next.id, next);
      result.steps.push(this.#services.put(next.name, next));
      // Reconcile again, because dependent services see this exit only after the record has been
      // stored.
      this.#again.set(next.id, 0);
    }
    for (const name of projects) this.#moveIfStranded(at, tasks, name, result);
    for (const id of groupIds) {
      this.#due.delete(id);
      const service = byId.get(id);
      if (service) this.#reconcileOne(at, tasks, service, places, result);
      else this.#stopReplicas(tasks, id, result);
    }
    this.#evictForGpus(at, tasks);
    for (const [id, atMs] of this.#again)
      this.#due.set(id, Math.min(atMs, this.#due.get(id) ?? atMs));
    this.#again.clear();
    this.#route(at, tasks);
    return result;
  }

  /** Puts idle services to sleep early if replicas of other services are waiting for their GPUs. */
  #evictForGpus({ nowMs }: Moment, tasks: DispatcherView): void {
    const withGpus = this.all.flatMap((service) => {
      const replicas = tasks.membersOf(service.id).filter(({ demand }) => demand.gpus !== null);
      return replicas.map((replica) => ({ service, replica }));
    });
    const holders = withGpus.filter(({ replica }) => replica.isPlaced);
    if (!holders.some(({ service }) => gatewaySettingsOf(service).idle_ms !== null)) return;
    let evictable = holders.flatMap(({ service, replica }): Evictable[] => {
      const { record, demand, account } = replica;
      const usedAtMs =
        record.cancelReason === null ? this.#idleTimers.unusedSince(service, nowMs) : -Infinity;
      if (usedAtMs === undefined || record.nodeId === null) return [];
      const { id, nodeId } = record;
      return [{ id, serviceId: service.id, account, nodeId, demand, usedAtMs }];
    });
    for (const { service, replica } of withGpus) {
      if (replica.record.state !== 'queued') continue;
      this.#again.set(
        service.id,
        Math.min(nowMs + evictionRetryMs, this.#again.get(service.id) ?? Infinity),
      );
      const others = evictableBy(replica, service.id, tasks, evictable);
      const victims = chooseEvictions(replica.demand, [...tasks.nodes()], others);
      // Do not count the same victims for the next waiting replica, which needs capacity of its own.
      evictable = evictable.filter((one) => !victims.includes(one));
      for (const { serviceId, usedAtMs } of victims) {
        if (usedAtMs === -Infinity) continue;
        this.#idleTimers.expire(serviceId);
        this.#again.set(serviceId, 0);
      }
    }
  }

  /** Moves a project to another node if its own node is unavailable and holds none of its data. */
  #moveIfStranded(at: Moment, tasks: DispatcherView, name: string, out: ReconcileResult): void {
    const project = this.findProject(name);
    const together = this.inProject(name).filter(({ member }) => member?.isColocated);
    const [first] = together;
    if (!project?.nodeId || first === undefined || together.some(({ spec }) => isTiedToNode(spec)))
      return;
    const home = tasks.node(project.nodeId);
    const replicas = together
      .flatMap(({ id }) => tasks.membersOf(id))
      .filter(({ isPlaced }) => isPlaced);
    const isLeaving =
      home === undefined || home.removed || home.draining || home.closedReason !== null;
    if (!isLeaving) {
      if (home.online && !replicas.some(({ isUnreachable }) => isUnreachable)) return;
      const graceEndMs = this.#startedMs + defaultTiming.reconnectMs;
      // After a restart of the controller, give the node time to connect.
      if (replicas.length === 0 && at.nowMs < graceEndMs)
        return void this.#again.set(first.id, graceEndMs);
      if (!replicas.every(({ isUnreachable }) => isUnreachable)) return;
    }
    const eligible = together.map(({ spec, owner }) => openNodesFor(spec, owner, tasks));
    const [next] = (eligible[0] ?? [])
      .filter((node) => node !== home && eligible.every((nodes) => nodes.includes(node)))
      .toSorted((a, b) => freeMemory(b) - freeMemory(a));
    if (next === undefined) return;
    out.steps.push(this.#projects.put(name, { ...project, nodeId: next.id }));
    this.#again.set(first.id, 0);
  }

  /** Why the service may not start a replica yet, or null if it may. */
  waitReason(service: ServiceRecord, tasks: DispatcherView, at: Moment): string | null {
    return unmetDependency(service, (name) => {
      const other = this.find(name);
      if (other === undefined || other.project?.name !== service.project?.name) return undefined;
      return { service: other, members: this.#membersOf(other, tasks, at) };
    });
  }

  /** The node of the service's project, or null if the service may run anywhere. */
  #homeOf({ member, project }: ServiceRecord): string | null {
    return (member?.isColocated && this.findProject(project?.name ?? '')?.nodeId) || null;
  }

  #membersOf(service: ServiceRecord, tasks: DispatcherView, at: Moment): readonly GroupMember[] {
    const home = this.#homeOf(service);
    const members = membersOf(tasks, service.id, at);
    // The replicas of a project move only together.
    return home === null
      ? members
      : members.map((member) => {
          const pin = pinOf(tasks.task(member.taskId)?.spec ?? service.spec);
          return { ...member, mustMove: pin !== home };
        });
  }

  #reconcileOne(
    at: Moment,
    tasks: DispatcherView,
    service: ServiceRecord,
    inQueue: QueueSlotBudget,
    out: ReconcileResult,
  ): void {
    const { id, owner, replicas, isStopped, isProven, earlier } = service;
    if (!this.#hasReplicaReports(at, tasks, id)) {
      this.#due.set(id, this.#startedMs + defaultTiming.reconnectMs);
      return;
    }
    if (this.#provideImageVolumes(tasks, service, out)) return;
    const hasReady = tasks.membersOf(id).some((task) => isUsable(task, at.wallMs));
    const { isAsleep, checkAfterMs } = this.#idleTimers.decide(service, hasReady, at.nowMs);
    if (isAsleep !== (service.isAsleep ?? false)) {
      const next = { ...service, isAsleep };
      out.steps.push(this.#services.put(next.name, next));
      return this.#reconcileOne(at, tasks, next, inQueue, out);
    }
    const observed = this.#membersOf(service, tasks, at);
    const isUpdating = !isProven && earlier.length > 0 && mayRollBack(service, observed);
    const hasVolumes = writtenVolumesOf(service.spec).length > 0;
    // The only writer of a shared directory must stop before its replacement starts.
    const isWriter = hostMountsOf(service.spec).some(({ writable }) => writable);
    const isExclusive = hasVolumes || (isWriter && (replicas <= 1 || service.isEach === true));
    const shape = {
      ...service,
      replicas: isStopped || isAsleep ? 0 : replicas,
      isUpdating,
      isExclusive,
    };
    const { exits = [] } = service;
    const crash = exits.find(({ problem }) => problem !== null)?.problem ?? null;
    const members = observed.map((member) => {
      if (service.isEach || !hasVolumes) return member;
      const spec = tasks.task(member.taskId)?.spec ?? service.spec;
      const number = replicaNumberOf(service, spec);
      const hasEligibleNode =
        member.state === 'queued' && openNodesFor(spec, service.owner, tasks).length > 0;
      return { ...member, hasEligibleNode, slot: number === undefined ? null : String(number) };
    });
    const places = service.isEach
      ? placesOf(service, tasks)
      : { here: Array.from({ length: shape.replicas }, (_, index) => String(index + 1)), away: [] };
    const each = service.isEach || hasVolumes ? reconcileEach(shape, places, members) : null;
    const spread = each ? null : this.#rebalance(at, tasks, service, members);
    const steps = each ?? { ...reconcile(shape, spread?.members ?? members), startOn: null };
    const failure = steps.failure ?? (isUpdating ? crash : null);
    if (failure !== null) {
      const old = rolledBack(service, failure, at.wallMs, failedReplicaOf(service, members));
      out.steps.push(this.#services.put(old.name, old));
      return this.#reconcileOne(at, tasks, old, inQueue, out);
    }
    const reconcileAfterMs = Math.min(
      steps.reconcileAfterMs,
      checkAfterMs,
      spread?.checkAfterMs ?? Infinity,
      nextReadyInMs(tasks, id, at),
    );
    if (Number.isFinite(reconcileAfterMs)) this.#due.set(id, at.nowMs + reconcileAfterMs);
    const running = members.find((member) => member.state === 'running');
    const placedOn = running && tasks.task(running.taskId)?.nodeId;
    const projectNode = this.#homeOf(service);
    const dataNode = projectNode === null ? dataNodeOf(service, placedOn ?? undefined) : undefined;
    const isNewlyProven = steps.isSettled && !isProven && shape.replicas > 0;
    // Reconcile again to start the idle timer, which runs only for a version that has become ready.
    // Without requests, nothing else would trigger another pass.
    if (isNewlyProven && gatewaySettingsOf(service).idle_ms !== null) this.#again.set(id, 0);
    if (isNewlyProven || dataNode !== service.dataNode) {
      const { dataNode: _earlier, ...rest } = service;
      const proof = isNewlyProven && { isProven: true, provenAt: at.wallMs };
      out.steps.push(
        this.#services.put(service.name, { ...rest, ...proof, ...(dataNode && { dataNode }) }),
      );
    }
    const group = { kind: 'service', id, generation: service.generation } as const;
    const request = service.requestId === undefined ? undefined : { id: service.requestId };
    const open =
      steps.startOn !== null
        ? steps.startOn.filter((slot) => !exits.some((exit) => exit.slot === slot))
        : Array.from({ length: Math.max(0, steps.start - exits.length) }, () => undefined);
    const { mayStart, stop } = service.member
      ? coordinate(service, members, steps.stop, {
          isWaiting: this.waitReason(service, tasks, at) !== null,
          wasLost: (taskId) => (tasks.task(taskId)?.losses ?? 0) > 0,
          hasStoppingDependants: () =>
            this.inProject(service.project?.name ?? '').some(
              (other) =>
                other.isStopped &&
                other.member?.dependsOn.some(({ name }) => name === service.name) &&
                tasks.membersOf(other.id).some(({ isUnreachable }) => !isUnreachable),
            ),
        })
      : { mayStart: true, stop: steps.stop };
    const homes = mayStart ? open : [];
    const unpinned = replicaSpec(service);
    const spec =
      projectNode === null
        ? unpinned
        : { ...unpinned, requirements: pinned(unpinned, projectNode) };
    // Replicas may fill the task queue to twice its normal limits, so that a queue full of
    // submitted tasks does not block them. A service's first replica is always admitted.
    const admitted = inQueue.take(owner, spec, homes.length, 2);
    const count = members.length === 0 ? Math.max(1, admitted) : admitted;
    if (count < homes.length) this.#due.set(id, at.nowMs + queueFullRetryMs);
    for (const home of homes.slice(0, count)) {
      const pin = service.isEach && home !== undefined && { requirements: pinned(spec, home) };
      const wanted = service.isEach
        ? { ...spec, ...pin }
        : {
            ...specForReplicaNumber(spec, Number(home ?? 1)),
            ...(dataNode && { requirements: pinned(spec, dataNode.nodeId) }),
          };
      out.start.push({ owner, spec: derivedSpec(service.spec, wanted), group, request });
    }
    const reason =
      shape.replicas > 0
        ? 'the replica is no longer needed'
        : `the service was ${isAsleep ? 'idle' : 'stopped'}`;
    for (const taskId of stop) out.stop.push({ taskId, reason });
    // The node's current features do not show which network a running replica got when it started.
    for (const { record } of tasks.membersOf(id)) {
      if (record.cancelReason === null && lacksIsolation(service, record.spec))
        out.stop.push({ taskId: record.id, reason: 'the service now needs an isolated network' });
    }
  }

  /** Adds the volumes for which a node has refused a replica. Returns whether the replica is replaced. */
  #provideImageVolumes(
    tasks: DispatcherView,
    service: ServiceRecord,
    out: ReconcileResult,
  ): boolean {
    for (const { record, previousAttemptEnd } of tasks.membersOf(service.id)) {
      if (record.cancelReason !== null || record.group?.generation !== service.generation) continue;
      if (record.state === 'running') continue;
      const paths = refusedVolumePaths(record.reason ?? previousAttemptEnd).filter(
        (path) => !storageOf(record.spec).has(path),
      );
      if (paths.length === 0 || !this.#deps.mayCreateVolumes(service.owner)) continue;
      const next = addImageVolumes(service, paths, () => this.newId());
      if (next === undefined) continue;
      out.steps.push(this.#services.put(next.name, next));
      out.stop.push({
        taskId: record.id,
        reason: 'replaced by a replica with the volumes that its image declares',
      });
      this.#again.set(service.id, 0);
      return true;
    }
    return false;
  }

  /** Marks a replica that should move to an emptier node. Returns null if the service is not spread. */
  #rebalance(
    at: Moment,
    tasks: DispatcherView,
    service: ServiceRecord,
    members: readonly GroupMember[],
  ) {
    const { id, spec, isProven, isStopped, replicas } = service;
    const isTogether = spec.placement === 'pack' || service.member?.isColocated === true;
    if (!isProven || isStopped || service.isAsleep || replicas < 2 || isTogether) {
      this.#rebalancers.delete(id);
      return null;
    }
    const rebalancer = this.#rebalancers.get(id) ?? new Rebalancer();
    this.#rebalancers.set(id, rebalancer);
    return rebalancer.step(at.nowMs, replicas, members, () => spreadTargetsOf(service, tasks));
  }

  /**
   * Whether the state of the service's replicas is known. Replicas keep running while the
   * controller restarts. After a restart, this is false until each replica has been reported by its
   * node or needs a substitute, or until the reconnect timeout has passed.
   */
  #hasReplicaReports(at: Moment, tasks: DispatcherView, groupId: string): boolean {
    if (at.nowMs - this.#startedMs >= defaultTiming.reconnectMs) return true;
    return tasks.membersOf(groupId).every((task) => {
      if (needsSubstitute(tasks, task)) return true;
      const { record, isPlaced, readiness } = task;
      const isRegistered = tasks.node(record.nodeId ?? '')?.registration != null;
      const needsReadiness = record.state === 'running' && reportsReadiness(record.spec);
      return !isPlaced || (isRegistered && (!needsReadiness || readiness !== null));
    });
  }

  #stopReplicas(tasks: DispatcherView, groupId: string, { stop }: ReconcileResult): void {
    this.#rebalancers.delete(groupId);
    this.#idleTimers.forget(groupId);
    for (const { record } of tasks.membersOf(groupId)) {
      if (record.cancelReason !== null) continue;
      stop.push({ taskId: record.id, reason: 'the service was removed' });
    }
  }

  /** Rebuilds the routing table and publishes it if it has changed. */
  #route(at: Moment, tasks: DispatcherView): void {
    const services = this.all.filter(({ spec }) => spec.ports !== undefined);
    const routed = this.all.filter(
      ({ spec }) => (spec.ports ?? spec.project_network) !== undefined,
    );
    const pending = routed.flatMap(({ id, name }) =>
      this.#hasReplicaReports(at, tasks, id) ? [] : [name],
    );
    const projects = projectRoutesOf(this.all, tasks, (nodeId) => this.#gatewayOf(tasks, nodeId));
    const settings = services.flatMap(({ gateway }) => gateway ?? []);
    let left = serviceLimits.routedReplicasMax - replicaEquivalents([...projects, ...settings]);
    const idle: NonNullable<ServiceRoutes['idle']> = [];
    const routes: ServiceRoute[] = [];
    const links: LinkRoute[] = [];
    for (const service of services) {
      const { id, name, spec, isStopped, replicas: wanted } = service;
      const { sticky, auth, domains, models, idle_ms: idleMs } = gatewaySettingsOf(service);
      const serving = routableReplicas(tasks, id);
      // Look up the port name in each replica's own spec. During a rolling update, that spec can
      // differ from the current spec of the service.
      const replicasAt = (portOf: (replica: TaskSpec) => string | undefined) => {
        const replicas = serving
          .slice(0, left)
          .flatMap((task) => this.#replicaOf(tasks, task, portOf(task.record.spec)));
        left -= replicas.length;
        return replicas;
      };
      const stopped = (isStopped || wanted === 0) && { is_stopped: true };
      if (idleMs !== null && !stopped) idle.push({ name, timeout_ms: idleMs });
      if (publicPortNames(spec).length > 0) {
        const replicas = replicasAt((replica) => gatewayPortName(spec, replica));
        routes.push({
          name,
          replicas,
          ...stopped,
          ...(sticky && { is_sticky: true }),
          ...(auth && { auth: { service_id: id, rule: auth } }),
          ...(domains.length > 0 && { domains }),
          ...(models.length > 0 && { models }),
        });
      }
      for (const { name: portName, ...published } of publishedPortsOf(spec)) {
        // Do not publish a port that would bypass the sign-in. An automatic rollback can restore such a
        // port.
        if (auth && isRoutedPort(spec, portName)) continue;
        const replicas = replicasAt((it) =>
          isPrivatePort(it, portName) ||
          (it.ports?.[portName]?.protocol ?? 'tcp') !== (published.protocol ?? 'tcp')
            ? undefined
            : portName,
        );
        routes.push({ name, ...published, replicas, ...stopped });
      }
      const specs = [spec, ...serving.map(({ record }) => record.spec)];
      if (
        specs.some(({ ports = {} }) =>
          Object.values(ports).some((port) => port.private || port.publish_address),
        )
      ) {
        links.push({ name, replicas: replicasAt(linkedPortName) });
      }
      for (const { number: port, protocol } of Object.values(spec.ports ?? {}).slice(1)) {
        if (port === undefined || protocol === 'udp' || serving.length === 0 || left === 0)
          continue;
        // The routing table must fit in one message, so its number of replicas is limited. This
        // extra route takes space too, so count it as one replica.
        left -= 1;
        links.push({ name, port, replicas: replicasAt((it) => linkedPortName(it, port)) });
      }
    }
    if (this.hasModels)
      routes.push({ name: modelEndpointName, replicas: [], is_model_endpoint: true });
    const next = {
      services: routes,
      ...(links.length > 0 && { links }),
      ...(projects.length > 0 && { projects }),
      ...(pending.length > 0 && { pending }),
      ...(idle.length > 0 && { idle }),
    };
    if (isDeepStrictEqual(next, this.#routes)) return;
    this.#routes = next;
    this.#deps.publishRoutes();
  }

  /**
   * Returns the replica's routing table entry as a list of one, or an empty list if the replica has
   * no such port or is stopping.
   */
  #replicaOf(
    tasks: DispatcherView,
    task: Readonly<ActiveTask>,
    portName: string | undefined,
  ): ServiceReplica[] {
    const { id, attempt, nodeId, cancelReason } = task.record;
    const port = portName === undefined ? undefined : task.readiness?.ports[portName];
    if (port === undefined || nodeId === null || cancelReason !== null) return [];
    if (!isTrustedFor(tasks.node(nodeId) ?? {}, task.record.spec)) return [];
    const gateway = this.#gatewayOf(tasks, nodeId);
    return [{ id: replicaId(id, attempt, port), node_id: nodeId, port, ...gateway }];
  }

  #gatewayOf(tasks: DispatcherView, nodeId: string): { readonly gateway?: string } {
    const host = this.#deps.addressOf(nodeId);
    const gatewayPort = tasks.node(nodeId)?.registration?.gateway_port;
    if (gatewayPort !== undefined && tasks.node(nodeId)?.isOutbound)
      return { gateway: relayedGateway };
    const isReached = host !== undefined && gatewayPort !== undefined;
    return isReached ? { gateway: addressText({ host, port: gatewayPort }) } : {};
  }

  newId(): string {
    return toHex(this.#deps.random.bytes(8));
  }
}

/**
 * Returns the replica's port to which the gateway sends requests. This is its first port that is
 * private neither in the replica's own spec nor in the service's current spec.
 */
function gatewayPortName(service: TaskSpec, replica: TaskSpec): string | undefined {
  const hidden = Object.values(service.ports ?? {}).flatMap((port) =>
    port.private ? (port.number ?? []) : [],
  );
  return publicPortNames(replica).find(
    (name) => !isPrivatePort(service, name) && !hidden.includes(replica.ports?.[name]?.number ?? 0),
  );
}

/** The replica of the current version that has exited with an error, or else the one that is failing. */
function failedReplicaOf(
  { exits = [], generation }: ServiceRecord,
  members: readonly GroupMember[],
): string | undefined {
  const failing = members.find((member) => member.generation === generation && isFailing(member));
  return (exits.find(({ problem }) => problem !== null) ?? failing)?.taskId;
}

/** Records the exit of a replica that is not restarted. Returns undefined for any other task. */
function withExit(service: ServiceRecord, task: TaskRecord): ServiceRecord | undefined {
  const { id: taskId, nodeId, state, outcome } = task;
  const { exits = [] } = service;
  const isNew = !exits.some((exit) => exit.taskId === taskId);
  if (!isNew || state === 'cancelled' || task.group?.generation !== service.generation)
    return undefined;
  const slot = service.isEach ? nodeId : String(replicaNumberOf(service, task.spec) ?? 1);
  const problem =
    state === 'completed' ? null : (task.reason ?? (outcome && describeExit(outcome)) ?? state);
  return { ...service, exits: [...exits, { taskId, nodeId, slot, problem }] };
}

/**
 * For a service with one replica per node, returns the nodes that should run a replica (`here`) and
 * the nodes that are offline (`away`).
 */
function placesOf(service: ServiceRecord, tasks: DispatcherView): ReplicaSlots {
  const here = openNodesFor(replicaSpec(service), service.owner, tasks);
  const away = [...tasks.nodes()].filter(({ online, removed }) => !online && !removed);
  return { here: here.map(({ id }) => id), away: away.map(({ id }) => id) };
}

function spreadTargetsOf(service: ServiceRecord, tasks: DispatcherView): SpreadTargets {
  const nodes = openNodesFor(replicaSpec(service), service.owner, tasks);
  const [replica] = tasks.membersOf(service.id);
  return { eligible: nodes, next: replica ? place(nodes, replica.demand) : null };
}

/**
 * Returns the replicas that should receive requests. Unreachable replicas are the last resort,
 * because gateways may reach a node that the controller cannot.
 */
function routableReplicas(tasks: DispatcherView, groupId: string): readonly Readonly<ActiveTask>[] {
  const serving = tasks.membersOf(groupId).filter(({ isServing }) => isServing);
  const reachable = serving.filter(({ isUnreachable }) => !isUnreachable);
  return reachable.length > 0 ? reachable : serving;
}

function needsSubstitute(tasks: DispatcherView, task: Readonly<ActiveTask>): boolean {
  const node = task.isUnreachable ? tasks.node(task.record.nodeId ?? '') : undefined;
  return node !== undefined && mayRunElsewhere(node, task);
}

function openNodesFor(spec: TaskSpec, owner: string, tasks: DispatcherView) {
  const isOpen = ({ draining, closedReason }: ReturnType<DispatcherView['nodesFor']>[number]) =>
    !draining && closedReason === null;
  return tasks.nodesFor(spec, owner).filter(isOpen);
}

/** The desired number of replicas. */
export function desiredReplicaCount(service: ServiceRecord, tasks: DispatcherView): number {
  if (service.isStopped || service.isAsleep || service.replicas === 0) return 0;
  // Report at least 1 when no node matches, so that the service does not appear stopped.
  return service.isEach ? Math.max(1, placesOf(service, tasks).here.length) : service.replicas;
}

const noChanges: ReconcileResult = { start: [], stop: [], steps: [] };

/**
 * An attempt that is lost or rejected usually indicates a problem with the node, so this many in a
 * row do not count as failures of the replica. Further ones do count, because the cause is then
 * probably the replica itself, such as an unreachable image registry.
 */
const toleratedLosses = 2;

export function membersOf(
  tasks: DispatcherView,
  groupId: string,
  at: Moment,
): readonly GroupMember[] {
  return tasks.membersOf(groupId).map((task) => {
    const { record } = task;
    const isReady = isUsable(task, at.wallMs);
    const failures = record.retries + Math.max(0, record.losses - toleratedLosses);
    const outcome = record.state === 'pending' ? record.outcome : null;
    const now = record.reason ?? (outcome && describeExit(outcome));
    // While a replica is restarting, report why its previous attempt ended.
    const why = now ?? (isReady || failures === 0 ? null : task.previousAttemptEnd);
    const times = failures > 1 && !isReady ? `${failures} times in a row` : null;
    const node = record.nodeId === null ? undefined : tasks.node(record.nodeId);
    const isPlaced = record.state === 'assigned' || record.state === 'running';
    const exits = times && `the replica exited ${times}`;
    // The reason of a placed attempt describes its progress, not an exit.
    const repetition = isPlaced && record.reason !== null ? exits : times;
    return {
      taskId: record.id,
      generation: record.group?.generation ?? 0,
      state: record.state,
      isReady,
      isUnhealthy: record.state === 'running' && task.readiness?.is_unhealthy === true,
      lacksCheck: task.readiness?.lacks_check === true,
      isStopping: record.cancelReason !== null,
      isUnreachable: task.isUnreachable,
      needsSubstitute: needsSubstitute(tasks, task),
      mustMove: isPlaced && node !== undefined && (node.draining || node.closedReason !== null),
      failures,
      reason: why && repetition ? `${why} (${repetition})` : (why ?? exits),
      slot: record.nodeId ?? pinOf(record.spec),
      ageMs: at.wallMs - record.createdAt,
    };
  });
}

/**
 * Whether a replica counts as ready: it is serving, reachable and not stopping, and has run long enough (see
 * `remainingMinReadyMs`).
 */
function isUsable(
  { record, readiness, isServing, isUnreachable }: Readonly<ActiveTask>,
  wallMs: number,
): boolean {
  return (
    isServing &&
    !isUnreachable &&
    record.cancelReason === null &&
    remainingMinReadyMs(record, wallMs, readiness?.lacks_check) === 0
  );
}

/**
 * A replica without ports counts as ready only after it has run for a minimum time. Returns the
 * milliseconds until the next replica reaches that time, or Infinity if none is waiting.
 */
function nextReadyInMs(tasks: DispatcherView, groupId: string, { wallMs }: Moment): number {
  const running = tasks.membersOf(groupId).filter(({ isServing }) => isServing);
  const waits = running
    .map(({ record, readiness }) => remainingMinReadyMs(record, wallMs, readiness?.lacks_check))
    .filter((ms) => ms > 0);
  return Math.min(Number.POSITIVE_INFINITY, ...waits);
}

/** The ready and desired replica counts of every service. */
export function serviceCounts(
  services: Services,
  tasks: DispatcherView,
  wallMs: number,
): readonly ServiceCount[] {
  return services.all.map((service) => {
    const ready = tasks.membersOf(service.id).filter((task) => isUsable(task, wallMs)).length;
    const completed = service.exits?.filter(({ problem }) => problem === null).length ?? 0;
    const replicas = Math.max(0, desiredReplicaCount(service, tasks) - completed);
    return { name: service.name, ready, replicas };
  });
}

/**
 * Number of earlier versions whose input files are retained, in addition to the current version.
 */
const versionsWithFiles = 2;
