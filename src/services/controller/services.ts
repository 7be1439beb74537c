/**
 * The service reconciler: stores services, starts and stops their replicas, and publishes gateway
 * routes.
 */

import { isDeepStrictEqual } from 'node:util';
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
  DispatcherView,
  ReconcileChanges,
  ReconcileResult,
  Reconciler,
} from '../../tasks/controller/reconciler.ts';
import { describeExit } from '../../tasks/model/outcome.ts';
import { place } from '../../tasks/model/placement/place.ts';
import { pinned, pinOf } from '../../tasks/model/placement/selector.ts';
import { isTrustedFor } from '../../tasks/model/placement/trust.ts';
import { isPrivatePort, linkedPortName, publicPortNames } from '../../tasks/model/port-spec.ts';
import type { ActiveTask } from '../../tasks/model/scheduler/active-task.ts';
import type { QueueSlotBudget } from '../../tasks/model/scheduler/active-tasks.ts';
import { mayRunElsewhere } from '../../tasks/model/scheduler/after-attempt.ts';
import type { Dispatcher } from '../../tasks/model/scheduler/dispatcher.ts';
import type { TaskSpec } from '../../tasks/model/spec.ts';
import { defaultTiming, type Moment } from '../../tasks/model/timing.ts';
import { serviceLimits } from '../limits.ts';
import { Rebalancer, type SpreadTargets } from '../model/rebalancer.ts';
import {
  type GroupMember,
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

/** Delay before retrying replicas that did not fit in the task queue. */
const queueFullRetryMs = 10_000;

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
}

/**
 * Decides how many replicas each service runs, and of which version. Replicas are ordinary tasks in
 * a group that has the service's id.
 */
export class Services implements Reconciler {
  readonly #deps: ServicesDeps;
  readonly #services = new Collection<ServiceRecord>('services');
  /**
   * When to reconcile each service even if its tasks have not changed: monotonic ms by group id.
   */
  readonly #due = new Map<string, number>();
  /** By group id. */
  readonly #rebalancers = new Map<string, Rebalancer>();
  #routes: ServiceRoutes | null = null;
  #startedMs = 0;

  constructor(deps: ServicesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    this.#startedMs = this.#deps.clock.now();
    await this.#services.load(this.#deps.store);
    for (const service of this.all) this.#due.set(service.id, 0);
  }

  get all(): readonly ServiceRecord[] {
    return this.#services.all().map(([, service]) => service);
  }

  find(name: string): ServiceRecord | undefined {
    return this.#services.get(name);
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
    return versions.flatMap(({ spec }) => (spec.inputs ?? []).map(({ sha256 }) => sha256));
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
    await commit.commit(
      this.#deps.store,
      [],
      [this.#services.put(service.name, service), ...related],
    );
    this.#scheduleReconcile(service);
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

  reconcile(at: Moment, tasks: Dispatcher, changed: ReconcileChanges): ReconcileResult {
    const { isFleetChanged, changedGroups, slotBudget: places } = changed;
    const due = new Set([...this.#due].flatMap(([id, atMs]) => (atMs <= at.nowMs ? [id] : [])));
    if (due.size === 0 && changedGroups.size === 0 && !isFleetChanged) return noChanges;
    const result: ReconcileResult = { start: [], stop: [], steps: [] };
    const byId = new Map(this.all.map((service) => [service.id, service]));
    const groupIds = isFleetChanged ? byId.keys() : new Set([...due, ...changedGroups]);
    for (const id of groupIds) {
      // Skip job arrays. Only services have ids of 16 hex digits.
      if (!/^[0-9a-f]{16}$/.test(id)) continue;
      this.#due.delete(id);
      const service = byId.get(id);
      if (service) this.#reconcileOne(at, tasks, service, places, result);
      else this.#stopReplicas(tasks, id, result);
    }
    this.#route(at, tasks);
    return result;
  }

  #reconcileOne(
    at: Moment,
    tasks: Dispatcher,
    service: ServiceRecord,
    inQueue: QueueSlotBudget,
    out: ReconcileResult,
  ): void {
    const { id, owner, replicas, isStopped, isProven, earlier } = service;
    if (!this.#hasReplicaReports(at, tasks, id)) {
      this.#due.set(id, this.#startedMs + defaultTiming.reconnectMs);
      return;
    }
    const isUpdating = !isProven && earlier.length > 0;
    const isExclusive = service.spec.volumes !== undefined;
    const shape = { ...service, replicas: isStopped ? 0 : replicas, isUpdating, isExclusive };
    const members = membersOf(tasks, id, at).map((member) => {
      if (service.isEach || !isExclusive) return member;
      const spec = tasks.task(member.taskId)?.spec ?? service.spec;
      const number = replicaNumberOf(service, spec);
      const hasEligibleNode =
        member.state === 'queued' && openNodesFor(spec, service.owner, tasks).length > 0;
      return { ...member, hasEligibleNode, slot: number === undefined ? null : String(number) };
    });
    const places = service.isEach
      ? placesOf(service, tasks)
      : { here: Array.from({ length: shape.replicas }, (_, index) => String(index + 1)), away: [] };
    const each = service.isEach || isExclusive ? reconcileEach(shape, places, members) : null;
    const spread = each ? null : this.#rebalance(at, tasks, service, members);
    const steps = each ?? { ...reconcile(shape, spread?.members ?? members), startOn: null };
    if (steps.failure !== null) {
      const old = rolledBack(service, steps.failure, at.wallMs);
      out.steps.push(this.#services.put(old.name, old));
      return this.#reconcileOne(at, tasks, old, inQueue, out);
    }
    const reconcileAfterMs = Math.min(
      steps.reconcileAfterMs,
      spread?.checkAfterMs ?? Infinity,
      nextReadyInMs(tasks, id, at),
    );
    if (Number.isFinite(reconcileAfterMs)) this.#due.set(id, at.nowMs + reconcileAfterMs);
    if (steps.isSettled && !isProven && shape.replicas > 0) {
      out.steps.push(
        this.#services.put(service.name, { ...service, isProven: true, provenAt: at.wallMs }),
      );
    }
    const group = { id, generation: service.generation };
    const homes = steps.startOn ?? Array.from({ length: steps.start }, () => undefined);
    const spec = replicaSpec(service);
    // Replicas may fill the task queue to twice its normal limits, so that a queue full of
    // submitted tasks does not block them. A service's first replica is always admitted.
    const admitted = inQueue.take(owner, spec, homes.length, 2);
    const count = members.length === 0 ? Math.max(1, admitted) : admitted;
    if (count < homes.length) this.#due.set(id, at.nowMs + queueFullRetryMs);
    for (const home of homes.slice(0, count)) {
      const pin = service.isEach && home !== undefined && { requirements: pinned(spec, home) };
      const wanted = service.isEach
        ? { ...spec, ...pin }
        : specForReplicaNumber(spec, Number(home ?? 1));
      out.start.push({ owner, spec: wanted, group });
    }
    const reason =
      shape.replicas === 0 ? 'the service was stopped' : 'the replica is no longer needed';
    for (const taskId of steps.stop) out.stop.push({ taskId, reason });
  }

  /** Marks a replica that should move to an emptier node. Returns null if the service is not spread. */
  #rebalance(
    at: Moment,
    tasks: Dispatcher,
    service: ServiceRecord,
    members: readonly GroupMember[],
  ) {
    const { id, spec, isProven, isStopped, replicas } = service;
    if (!isProven || isStopped || replicas < 2 || spec.placement === 'pack') {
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
  #hasReplicaReports(at: Moment, tasks: Dispatcher, groupId: string): boolean {
    if (at.nowMs - this.#startedMs >= defaultTiming.reconnectMs) return true;
    return tasks.membersOf(groupId).every((task) => {
      if (needsSubstitute(tasks, task)) return true;
      const { record, isPlaced, readiness } = task;
      const isRegistered = tasks.node(record.nodeId ?? '')?.registration != null;
      const needsReadiness = record.state === 'running' && record.spec.ports !== undefined;
      return !isPlaced || (isRegistered && (!needsReadiness || readiness !== null));
    });
  }

  #stopReplicas(tasks: Dispatcher, groupId: string, { stop }: ReconcileResult): void {
    this.#rebalancers.delete(groupId);
    for (const { record } of tasks.membersOf(groupId)) {
      if (record.cancelReason !== null) continue;
      stop.push({ taskId: record.id, reason: 'the service was removed' });
    }
  }

  /** Rebuilds the routing table and publishes it if it has changed. */
  #route(at: Moment, tasks: Dispatcher): void {
    const services = this.all.filter(({ spec }) => spec.ports !== undefined);
    const pending = services.flatMap(({ id, name }) =>
      this.#hasReplicaReports(at, tasks, id) ? [] : [name],
    );
    let left: number = serviceLimits.routedReplicasMax;
    const routes: ServiceRoute[] = [];
    const links: LinkRoute[] = [];
    for (const { id, name, spec, isStopped, isSticky, replicas: wanted } of services) {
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
      if (publicPortNames(spec).length > 0) {
        const replicas = replicasAt((replica) => gatewayPortName(spec, replica));
        routes.push({ name, replicas, ...stopped, ...(isSticky && { is_sticky: true }) });
      }
      for (const { name: portName, port } of publishedPortsOf(spec)) {
        const replicas = replicasAt((it) => (isPrivatePort(it, portName) ? undefined : portName));
        routes.push({ name, port, replicas, ...stopped });
      }
      const specs = [spec, ...serving.map(({ record }) => record.spec)];
      if (specs.some(({ ports = {} }) => Object.values(ports).some((port) => port.private))) {
        links.push({ name, replicas: replicasAt(linkedPortName) });
      }
      for (const { number: port } of Object.values(spec.ports ?? {}).slice(1)) {
        if (port === undefined || serving.length === 0 || left === 0) continue;
        // The routing table must fit in one message, so its number of replicas is limited. This
        // extra route takes space too, so count it as one replica.
        left -= 1;
        links.push({ name, port, replicas: replicasAt((it) => linkedPortName(it, port)) });
      }
    }
    const next = {
      services: routes,
      ...(links.length > 0 && { links }),
      ...(pending.length > 0 && { pending }),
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
    tasks: Dispatcher,
    task: Readonly<ActiveTask>,
    portName: string | undefined,
  ): ServiceReplica[] {
    const { id, attempt, nodeId, cancelReason } = task.record;
    const port = portName === undefined ? undefined : task.readiness?.ports[portName];
    if (port === undefined || nodeId === null || cancelReason !== null) return [];
    if (!isTrustedFor(tasks.node(nodeId) ?? {}, task.record.spec)) return [];
    const host = this.#deps.addressOf(nodeId);
    const gatewayPort = tasks.node(nodeId)?.registration?.gateway_port;
    const isReached = host !== undefined && gatewayPort !== undefined;
    const gateway = isReached ? { gateway: addressText({ host, port: gatewayPort }) } : {};
    return [{ id: replicaId(id, attempt, port), node_id: nodeId, port, ...gateway }];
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

interface PublishedPort {
  readonly name: string;
  readonly port: number;
}

/**
 * The gateway ports that a spec publishes, each with the name of the task port that it forwards to.
 */
export function publishedPortsOf({ ports = {} }: TaskSpec): readonly PublishedPort[] {
  return Object.entries(ports).flatMap(([name, { publish: port }]) =>
    port === undefined ? [] : [{ name, port }],
  );
}

/**
 * For a service with one replica per node, returns the nodes that should run a replica (`here`) and
 * the nodes that are offline (`away`).
 */
function placesOf({ spec, owner }: ServiceRecord, tasks: DispatcherView): ReplicaSlots {
  const here = openNodesFor(spec, owner, tasks);
  const away = [...tasks.nodes()].filter(({ online, removed }) => !online && !removed);
  return { here: here.map(({ id }) => id), away: away.map(({ id }) => id) };
}

function spreadTargetsOf({ id, spec, owner }: ServiceRecord, tasks: DispatcherView): SpreadTargets {
  const nodes = openNodesFor(spec, owner, tasks);
  const [replica] = tasks.membersOf(id);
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
  if (service.isStopped || service.replicas === 0) return 0;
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
    return {
      taskId: record.id,
      generation: record.group?.generation ?? 0,
      state: record.state,
      isReady,
      isStopping: record.cancelReason !== null,
      isUnreachable: task.isUnreachable,
      needsSubstitute: needsSubstitute(tasks, task),
      mustMove: isPlaced && node !== undefined && (node.draining || node.closedReason !== null),
      failures,
      reason:
        why && times ? `${why} (${times})` : (why ?? (times && `the replica exited ${times}`)),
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
  { record, isServing, isUnreachable }: Readonly<ActiveTask>,
  wallMs: number,
): boolean {
  return (
    isServing &&
    !isUnreachable &&
    record.cancelReason === null &&
    remainingMinReadyMs(record, wallMs) === 0
  );
}

/**
 * A replica without ports counts as ready only after it has run for a minimum time. Returns the
 * milliseconds until the next replica reaches that time, or Infinity if none is waiting.
 */
function nextReadyInMs(tasks: DispatcherView, groupId: string, { wallMs }: Moment): number {
  const running = tasks.membersOf(groupId).filter(({ isServing }) => isServing);
  const waits = running
    .map(({ record }) => remainingMinReadyMs(record, wallMs))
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
    return { name: service.name, ready, replicas: desiredReplicaCount(service, tasks) };
  });
}

/**
 * Number of earlier versions whose input files are retained, in addition to the current version.
 */
const versionsWithFiles = 2;
