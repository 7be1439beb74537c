import { isDeepStrictEqual } from 'node:util';
import { addressText } from '../../cluster/gossip/model/swim/address.ts';
import type {
  LinkRoute,
  ServiceReplica,
  ServiceRoute,
  ServiceRoutes,
} from '../../gateway/model/routes.ts';
import { toHex } from '../../lib/bytes.ts';
import { limits } from '../../lib/limits.ts';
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
  ReconcileResult,
  Reconciler,
  WhatChanged,
} from '../../tasks/controller/queue.ts';
import { lastWords } from '../../tasks/model/outcome.ts';
import { pinned, pinOf } from '../../tasks/model/placement/selector.ts';
import { isPrivatePort, linkedPortName, publicPortNames } from '../../tasks/model/port-spec.ts';
import type { ActiveTask, PlacesLeft } from '../../tasks/model/scheduler/active-tasks.ts';
import type { Dispatcher } from '../../tasks/model/scheduler/dispatcher.ts';
import type { TaskSpec } from '../../tasks/model/spec.ts';
import { defaultTiming, type Moment } from '../../tasks/model/timing.ts';
import {
  type GroupMember,
  numberAmong,
  type Places,
  readService,
  reconcile,
  reconcileEach,
  replicaSpec,
  type ServiceCount,
  type ServiceRecord,
  specOfNumbered,
  steadyInMs,
  takenBack,
} from '../model/service.ts';

/** When the queue has no places for replicas, it is looked for them again. */
const fullAgainMs = 10_000;

export interface ServicesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Has the queue decide anew. */
  wake(): void;
  /** Where others reach this node; undefined: it is not known. */
  addressOf(nodeId: string): string | undefined;
  /** Where services are in the cluster has changed. */
  tellRoutes(routes: ServiceRoutes): void;
}

/**
 * Work that is kept running: decides how many tasks there are for each service, and of which version. The
 * tasks themselves are like any others.
 */
export class Services implements Reconciler {
  readonly #deps: ServicesDeps;
  readonly #services = new Collection<ServiceRecord>('services', readService);
  /** Those to look at, by the id of the group, when nothing about their tasks has changed. */
  readonly #due = new Map<string, number>();
  #routes: ServiceRoutes = { services: [] };
  #startedMs = 0;
  /** Were the nodes told where services are? After a start, all of them have to say first how they do. */
  #isRouting = false;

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

  /** What nodes that connect are told; null: they know better, for now. */
  get routes(): ServiceRoutes | null {
    return this.#isRouting ? this.#routes : null;
  }

  /** Hashes of the files that services start with. */
  neededFiles(): readonly string[] {
    const versions = this.all.flatMap((service) => [
      service,
      // Those of all would fill the disk, and the share of their owner.
      ...service.earlier.slice(0, versionsWithFiles),
    ]);
    return versions.flatMap(({ spec }) => (spec.inputs ?? []).map(({ sha256 }) => sha256));
  }

  /** @param related steps that are stored in the same transaction */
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
    this.#lookAt(service);
  }

  async remove(service: ServiceRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#deps.store, [], [this.#services.delete(service.name)]);
    this.#lookAt(service);
  }

  #lookAt({ id }: ServiceRecord): void {
    this.#due.set(id, 0);
    this.#deps.wake();
  }

  /** On the monotonic clock; Infinity: never. */
  wakeAt(): number {
    return Math.min(Number.POSITIVE_INFINITY, ...this.#due.values());
  }

  reconcile(at: Moment, tasks: Dispatcher, changed: WhatChanged): ReconcileResult {
    const { isFleetChanged, changedGroups, places } = changed;
    const due = new Set([...this.#due].flatMap(([id, atMs]) => (atMs <= at.nowMs ? [id] : [])));
    if (due.size === 0 && changedGroups.size === 0 && !isFleetChanged) return nothing;
    const steered: ReconcileResult = { start: [], stop: [], steps: [] };
    const byId = new Map(this.all.map((service) => [service.id, service]));
    const looked = isFleetChanged ? byId.keys() : new Set([...due, ...changedGroups]);
    for (const id of looked) {
      // Other groups are not for here.
      if (!/^[0-9a-f]{16}$/.test(id)) continue;
      this.#due.delete(id);
      const service = byId.get(id);
      if (service) this.#reconcileOne(at, tasks, service, places, steered);
      else this.#end(tasks, id, steered);
    }
    this.#route(at, tasks);
    return steered;
  }

  #reconcileOne(
    at: Moment,
    tasks: Dispatcher,
    service: ServiceRecord,
    inQueue: PlacesLeft,
    out: ReconcileResult,
  ): void {
    const { id, owner, replicas, isStopped, isProven, earlier } = service;
    if (!this.#isInformedOf(at, tasks, id)) {
      this.#due.set(id, this.#startedMs + defaultTiming.reconnectMs);
      return;
    }
    const isUpdating = !isProven && earlier.length > 0;
    const isExclusive = service.spec.volumes !== undefined;
    const shape = { ...service, replicas: isStopped ? 0 : replicas, isUpdating, isExclusive };
    const members = membersOf(tasks, id, at).map((member) => {
      if (service.isEach || !isExclusive) return member;
      const spec = tasks.task(member.taskId)?.spec ?? service.spec;
      const number = numberAmong(service, spec);
      const hasPlace = member.state === 'queued' && openNodesFor(spec, tasks).length > 0;
      return { ...member, hasPlace, home: number === undefined ? null : String(number) };
    });
    const places = service.isEach
      ? placesOf(service, tasks)
      : { here: Array.from({ length: shape.replicas }, (_, index) => String(index + 1)), away: [] };
    const each = service.isEach || isExclusive ? reconcileEach(shape, places, members) : null;
    const steps = each ?? { ...reconcile(shape, members), startOn: null };
    if (steps.failure !== null) {
      const old = takenBack(service, steps.failure, at.wallMs);
      out.steps.push(this.#services.put(old.name, old));
      return this.#reconcileOne(at, tasks, old, inQueue, out);
    }
    const againMs = Math.min(steps.againMs, steadySoonMs(tasks, id, at));
    if (Number.isFinite(againMs)) this.#due.set(id, at.nowMs + againMs);
    if (steps.isSettled && !isProven && shape.replicas > 0) {
      out.steps.push(
        this.#services.put(service.name, { ...service, isProven: true, provenAt: at.wallMs }),
      );
    }
    const group = { id, generation: service.generation };
    const homes = steps.startOn ?? Array.from({ length: steps.start }, () => undefined);
    const spec = replicaSpec(service);
    // What is kept running has places that nobody can fill up by submitting tasks, and the first always.
    const room = inQueue.take(owner, spec, homes.length, 2);
    const count = members.length === 0 ? Math.max(1, room) : room;
    if (count < homes.length) this.#due.set(id, at.nowMs + fullAgainMs);
    for (const home of homes.slice(0, count)) {
      const own = service.isEach && home !== undefined && { requirements: pinned(spec, home) };
      const wanted = service.isEach ? { ...spec, ...own } : specOfNumbered(spec, Number(home ?? 1));
      out.start.push({ owner, spec: wanted, group });
    }
    const reason =
      shape.replicas === 0 ? 'the service was stopped' : 'the service needs it no more';
    for (const taskId of steps.stop) out.stop.push({ taskId, reason });
  }

  /** After a start of the controller, replicas go on, and their nodes have to say first how they do. */
  #isInformedOf(at: Moment, tasks: Dispatcher, groupId: string): boolean {
    if (at.nowMs - this.#startedMs >= defaultTiming.reconnectMs) return true;
    return tasks.membersOf(groupId).every(({ record, isPlaced, readiness }) => {
      const isSeen = tasks.node(record.nodeId ?? '')?.registration != null;
      const isToSay = record.state === 'running' && record.spec.ports !== undefined;
      return !isPlaced || (isSeen && (!isToSay || readiness !== null));
    });
  }

  #end(tasks: Dispatcher, groupId: string, { stop }: ReconcileResult): void {
    for (const { record } of tasks.membersOf(groupId)) {
      if (record.cancelReason !== null) continue;
      stop.push({ taskId: record.id, reason: 'the service was removed' });
    }
  }

  /** Tells the nodes where services are, when that has changed. */
  #route(at: Moment, tasks: Dispatcher): void {
    const services = this.all.filter(({ spec }) => spec.ports !== undefined);
    this.#isRouting ||= services.every(({ id }) => this.#isInformedOf(at, tasks, id));
    if (!this.#isRouting) return;
    let left: number = limits.routedReplicasMax;
    const routes: ServiceRoute[] = [];
    const links: LinkRoute[] = [];
    for (const { id, name, spec, isStopped, replicas: wanted } of services) {
      const serving = tasks.membersOf(id).filter(({ isServing }) => isServing);
      // During a rolling update, a replica's spec can differ from the spec of its service.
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
        routes.push({ name, replicas, ...stopped });
      }
      for (const { name: portName, port } of publishedBy(spec)) {
        const replicas = replicasAt((it) => (isPrivatePort(it, portName) ? undefined : portName));
        routes.push({ name, port, replicas, ...stopped });
      }
      const specs = [spec, ...serving.map(({ record }) => record.spec)];
      if (specs.some(({ ports = {} }) => Object.values(ports).some((port) => port.private))) {
        links.push({ name, replicas: replicasAt(linkedPortName) });
      }
      for (const { number: port } of Object.values(spec.ports ?? {}).slice(1)) {
        if (port === undefined || serving.length === 0 || left === 0) continue;
        // The route itself also takes space in the message.
        left -= 1;
        links.push({ name, port, replicas: replicasAt((it) => linkedPortName(it, port)) });
      }
    }
    const next = { services: routes, ...(links.length > 0 && { links }) };
    if (isDeepStrictEqual(next, this.#routes)) return;
    this.#routes = next;
    this.#deps.tellRoutes(this.#routes);
  }

  /** Returns an empty list if the replica has no such port or is stopping. */
  #replicaOf(
    tasks: Dispatcher,
    task: Readonly<ActiveTask>,
    portName: string | undefined,
  ): ServiceReplica[] {
    const { id, attempt, nodeId, cancelReason } = task.record;
    const port = portName === undefined ? undefined : task.readiness?.ports[portName];
    if (port === undefined || nodeId === null || cancelReason !== null) return [];
    const host = this.#deps.addressOf(nodeId);
    const gatewayPort = tasks.node(nodeId)?.registration?.gateway_port;
    const isReached = host !== undefined && gatewayPort !== undefined;
    const gateway = isReached ? { gateway: addressText({ host, port: gatewayPort }) } : {};
    const replicaId = [id, attempt, port].join('/');
    return [{ id: replicaId, node_id: nodeId, port, ...gateway }];
  }

  newId(): string {
    return toHex(this.#deps.random.bytes(8));
  }
}

/** The first port of a replica that is private neither in its own spec nor in its service's spec. */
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

/** The ports of gateways that lead there, with the names of its own. */
export function publishedBy({ ports = {} }: TaskSpec): readonly PublishedPort[] {
  return Object.entries(ports).flatMap(([name, { publish: port }]) =>
    port === undefined ? [] : [{ name, port }],
  );
}

/** For one that has a replica on each machine: which these are. */
function placesOf({ spec }: ServiceRecord, tasks: DispatcherView): Places {
  const here = openNodesFor(spec, tasks);
  const away = [...tasks.nodes()].filter(({ online, removed }) => !online && !removed);
  return { here: here.map(({ id }) => id), away: away.map(({ id }) => id) };
}

function openNodesFor(spec: TaskSpec, tasks: DispatcherView) {
  const isOpen = ({ draining, closedBecause }: ReturnType<DispatcherView['nodesFor']>[number]) =>
    !draining && closedBecause === null;
  return tasks.nodesFor(spec).filter(isOpen);
}

/** How many there should be now. */
export function replicasOf(service: ServiceRecord, tasks: DispatcherView): number {
  if (service.isStopped || service.replicas === 0) return 0;
  // Where no machine matches, one is missing all the same: nobody has stopped it.
  return service.isEach ? Math.max(1, placesOf(service, tasks).here.length) : service.replicas;
}

const nothing: ReconcileResult = { start: [], stop: [], steps: [] };

/** Refused or lost so often in a row, it is not the machines that fail: say, no registry answers. */
const lossesForgiven = 2;

export function membersOf(
  tasks: DispatcherView,
  groupId: string,
  at: Moment,
): readonly GroupMember[] {
  return tasks.membersOf(groupId).map((task) => {
    const { record } = task;
    const isReady = isUsable(task, at.wallMs);
    const failures = record.retries + Math.max(0, record.losses - lossesForgiven);
    const outcome = record.state === 'pending' ? record.outcome : null;
    const now = record.reason ?? (outcome && lastWords(outcome));
    // While it is tried again, what was wrong the last time is all there is to say.
    const why = now ?? (isReady || failures === 0 ? null : task.endedBefore);
    const times = failures > 1 && !isReady ? `${failures} times in a row` : null;
    const node = record.nodeId === null ? undefined : tasks.node(record.nodeId);
    const isPlaced = record.state === 'assigned' || record.state === 'running';
    return {
      taskId: record.id,
      generation: record.group?.generation ?? 0,
      state: record.state,
      isReady,
      isEnding: record.cancelReason !== null,
      isLeaving: isPlaced && node !== undefined && (node.draining || node.closedBecause !== null),
      failures,
      reason: why && times ? `${why} (${times})` : (why ?? (times && `it has ended ${times}`)),
      home: record.nodeId ?? pinOf(record.spec),
      ageMs: at.wallMs - record.createdAt,
    };
  });
}

/** Does it do what it is for, and has it done so for long enough to believe it? */
function isUsable({ record, isServing }: Readonly<ActiveTask>, wallMs: number): boolean {
  return isServing && record.cancelReason === null && steadyInMs(record, wallMs) === 0;
}

/** When the next of those that run is to be believed; Infinity: all are. */
function steadySoonMs(tasks: DispatcherView, groupId: string, { wallMs }: Moment): number {
  const running = tasks.membersOf(groupId).filter(({ isServing }) => isServing);
  const waits = running.map(({ record }) => steadyInMs(record, wallMs)).filter((ms) => ms > 0);
  return Math.min(Number.POSITIVE_INFINITY, ...waits);
}

/** How it stands with all of them. */
export function serviceCounts(
  services: Services,
  tasks: DispatcherView,
  wallMs: number,
): readonly ServiceCount[] {
  return services.all.map((service) => {
    const ready = tasks.membersOf(service.id).filter((task) => isUsable(task, wallMs)).length;
    return { name: service.name, ready, replicas: replicasOf(service, tasks) };
  });
}

/** Files that a service starts with are kept for itself and so many earlier versions. */
const versionsWithFiles = 2;
