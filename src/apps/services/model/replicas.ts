/** Reads the replicas of services, and the nodes that could run them, from the dispatcher's state. */

import type { ActiveTask } from '../../../core/scheduler/active-task.ts';
import { mayRunElsewhere } from '../../../core/scheduler/after-attempt.ts';
import { chooseLevel, chooseNetwork } from '../../../core/scheduler/placement/node-policy.ts';
import { place } from '../../../core/scheduler/placement/place.ts';
import { pinOf } from '../../../core/scheduler/placement/selector.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { describeExit, publicExit } from '../../../domain/tasks/outcome.ts';
import { reportsReadiness } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../../domain/tasks/timing.ts';
import { refusedVolumePaths } from '../../../execution/images/model/declared-volumes.ts';
import type { SpreadTargets } from './rebalancer.ts';
import {
  isFailing,
  lacksIsolation,
  type Outage,
  type ReplicaState,
  remainingMinReadyMs,
  replicaSpec,
  type ServiceCount,
  type ServiceRecord,
} from './service.ts';

/** What the planner knows about a replica. */
export interface Replica extends ReplicaState {
  /** During an update, this can differ from the spec of the service. */
  readonly spec: TaskSpec;
  /** The node of the current or last attempt. */
  readonly nodeId: string | null;
  /** The replica has lost an attempt with its node. */
  readonly wasLost: boolean;
  /** The current attempt runs in its own network namespace. */
  readonly hasOwnNetwork: boolean;
  /** The time until a serving replica has run long enough to count as ready, or else 0. */
  readonly readyInMs: number;
  /** The `VOLUME` paths of the image for which a node has refused the replica. */
  readonly refusedVolumePaths: readonly string[];
}

/** A service with its unfinished replicas. */
export interface ObservedService {
  readonly service: ServiceRecord;
  readonly replicas: readonly Replica[];
}

/** The services of a Compose project, and the node of those that are colocated. */
export interface ObservedProject {
  readonly nodeId: string | null;
  readonly services: readonly ObservedService[];
}

/** Where one service's replicas could run. These are functions because few plans need them. */
export interface ServiceNodes {
  /** The ids of the nodes that accept work now, and could run the spec if they were empty. */
  openFor(spec: TaskSpec): readonly string[];
  /** The ids of the nodes that are offline and may return. */
  offline(): readonly string[];
  spreadTargets(spec: TaskSpec): SpreadTargets;
  readonly shortageAfter: DispatcherView['shortageAfter'];
}

/**
 * An attempt that is lost or rejected usually indicates a problem with the node, so this many in a
 * row do not count as failures of the replica. Further ones do count, because the cause is then
 * probably the replica itself, such as an unreachable image registry.
 */
const toleratedLosses = 2;

/** @param projectNodeId The node of the service's project, or null if it has none. */
export function observeService(
  service: ServiceRecord,
  projectNodeId: string | null,
  tasks: DispatcherView,
  at: Moment,
): ObservedService {
  const replicas = replicasOf(tasks, service.id, at);
  const home = homeNodeOf(service, projectNodeId);
  if (home === null) {
    // A drain would only stop a replica whose data is on the node. The owner of a machine can still do that.
    const stays = ({ spec, nodeId }: Replica) =>
      !service.isEach &&
      (service.dataNode !== undefined ||
        spec.host_access !== undefined ||
        mountedVolumesOf(spec).length > 0) &&
      tasks.node(nodeId ?? '')?.closedReason === null;
    return {
      service,
      replicas: replicas.map((one) =>
        one.mustMove && stays(one) ? { ...one, mustMove: false } : one,
      ),
    };
  }
  // The replicas of a project move only together.
  return {
    service,
    replicas: replicas.map((one) => ({ ...one, mustMove: pinOf(one.spec) !== home })),
  };
}

/** The node of the service's project if the service must run there, otherwise null. */
export function homeNodeOf({ member }: ServiceRecord, projectNodeId: string | null): string | null {
  return member?.isColocated ? projectNodeId : null;
}

/** The unfinished replicas of a service. */
export function replicasOf(
  tasks: DispatcherView,
  serviceId: string,
  at: Pick<Moment, 'wallMs'>,
): readonly Replica[] {
  return tasks.tasksInGroup(serviceId).map((task) => {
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
      spec: record.spec,
      nodeId: record.nodeId,
      // An attempt that its node returned, as at a reboot, counts as neither a loss nor a retry.
      wasLost:
        record.losses > 0 ||
        (record.state === 'queued' && record.attempt > 0 && record.retries === 0),
      hasOwnNetwork: isPlaced && hasOwnNetwork(tasks, task),
      readyInMs: task.isServing
        ? remainingMinReadyMs(record, at.wallMs, task.readiness?.lacks_check)
        : 0,
      refusedVolumePaths:
        record.state === 'running' ? [] : refusedVolumePaths(record.outcome ?? task.previousCause),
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

/** Until the node reports a replica's network, this predicts the one that the node will choose. */
function hasOwnNetwork(
  tasks: DispatcherView,
  { record, readiness, demand }: Readonly<ActiveTask>,
): boolean {
  if (readiness) return readiness.has_own_network === true;
  const node = tasks.node(record.nodeId ?? '');
  if (node === undefined) return false;
  const level = chooseLevel(node.isolationLevels, demand.isolationLevels);
  return chooseNetwork(demand.network, level, node.policy.network_features) !== 'host';
}

/** Whether clients could bypass the service's sign-in or reach a restricted port through this replica. */
export function isExposed(service: ServiceRecord, replica: Replica): boolean {
  return !replica.hasOwnNetwork && lacksIsolation(service, replica.spec);
}

function needsSubstitute(tasks: DispatcherView, task: Readonly<ActiveTask>): boolean {
  const node = task.isUnreachable ? tasks.node(task.record.nodeId ?? '') : undefined;
  return node !== undefined && mayRunElsewhere(node, task);
}

/**
 * Whether the state of the service's replicas is known. Replicas keep running while the controller
 * restarts. Afterwards, this is false until each one has been reported by its node or needs a substitute.
 */
export function areReplicasReported(tasks: DispatcherView, serviceId: string): boolean {
  return tasks.tasksInGroup(serviceId).every((task) => {
    if (needsSubstitute(tasks, task)) return true;
    const { record, isPlaced, readiness } = task;
    const isRegistered = tasks.node(record.nodeId ?? '')?.registration != null;
    const needsReadiness = record.state === 'running' && reportsReadiness(record.spec);
    return !isPlaced || (isRegistered && (!needsReadiness || readiness !== null));
  });
}

/** The nodes that accept work now, and could run the spec if they were empty. */
export function openNodesFor(spec: TaskSpec, owner: string, tasks: DispatcherView) {
  return tasks.nodesFor(spec, owner).filter((node) => !node.draining && node.closedReason === null);
}

/** Answers the planner's queries about nodes from the dispatcher's live state. */
export function serviceNodes({ id, owner }: ServiceRecord, tasks: DispatcherView): ServiceNodes {
  return {
    openFor: (spec) => openNodesFor(spec, owner, tasks).map((node) => node.id),
    offline: () =>
      [...tasks.nodes()].flatMap((node) => (node.online || node.removed ? [] : node.id)),
    shortageAfter: (replicaId, spec) => tasks.shortageAfter(replicaId, spec),
    spreadTargets(spec) {
      const eligible = openNodesFor(spec, owner, tasks);
      const [replica] = tasks.tasksInGroup(id);
      const next = replica ? place(eligible, replica.demand) : null;
      return { eligible, next: next && { id: next.id, stableAtMs: next.contact.stableAtMs } };
    },
  };
}

/** The desired number of replicas. */
export function desiredReplicaCount(service: ServiceRecord, tasks: DispatcherView): number {
  if (service.isStopped || service.isAsleep || service.replicas === 0) return 0;
  if (!service.isEach) return service.replicas;
  // Report at least 1 when no node matches, so that the service does not appear stopped.
  return Math.max(1, openNodesFor(replicaSpec(service), service.owner, tasks).length);
}

/**
 * The ready and desired replica counts of every service.
 * @param isHeld Whether an operation, such as a backup, has stopped the service on purpose.
 */
export function serviceCounts(
  services: readonly ServiceRecord[],
  tasks: DispatcherView,
  wallMs: number,
  isHeld: (name: string) => boolean = () => false,
): readonly ServiceCount[] {
  return services.map((service) => {
    const ready = tasks.tasksInGroup(service.id).filter((task) => isUsable(task, wallMs)).length;
    const completed = service.exits?.filter(({ problem }) => problem === null).length ?? 0;
    const replicas = Math.max(0, desiredReplicaCount(service, tasks) - completed);
    const hasWorked = service.isProven || service.earlier.length > 0;
    const isDown = hasWorked && replicas > 0 && ready === 0 && !isHeld(service.name);
    const outage = isDown ? outageOf(service, tasks, wallMs) : null;
    return { name: service.name, ready, replicas, outage };
  });
}

function outageOf({ id, exits }: ServiceRecord, tasks: DispatcherView, wallMs: number): Outage {
  const replicas = replicasOf(tasks, id, { wallMs });
  const failing = replicas.find(isFailing);
  if (failing?.isUnhealthy) return { cause: 'its health check fails' };
  const problem = failing?.reason ?? exits?.find((it) => it.problem !== null)?.problem;
  if (problem) return { cause: publicExit(problem) ?? 'a replica has failed' };
  const node = replicas
    .flatMap(({ slot }) => tasks.node(slot ?? '') ?? [])
    .find((it) => !it.online);
  if (node) return { cause: `its node ${node.name} is not online`, offlineNodeId: node.id };
  const isQueued = replicas.some(({ state }) => state === 'queued');
  return { cause: isQueued ? 'no node can run it now' : 'no replica has become ready' };
}
