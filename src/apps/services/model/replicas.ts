/** Reads the replicas of services, and the nodes that could run them, from the dispatcher's state. */

import type { ActiveTask } from '../../../core/scheduler/active-task.ts';
import { mayRunElsewhere } from '../../../core/scheduler/after-attempt.ts';
import { chooseLevel, chooseNetwork } from '../../../core/scheduler/placement/node-policy.ts';
import { place } from '../../../core/scheduler/placement/place.ts';
import { pinOf } from '../../../core/scheduler/placement/selector.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { probeGapMsMax } from '../../../domain/tasks/health.ts';
import type { Listeners } from '../../../domain/tasks/listeners.ts';
import { describeExit, type ExitCause } from '../../../domain/tasks/outcome.ts';
import { reportsReadiness } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../../domain/tasks/timing.ts';
import { refusedVolumePaths } from '../../../execution/images/model/declared-volumes.ts';
import type { SpreadTargets } from './rebalancer.ts';
import {
  lacksIsolation,
  type ReplicaState,
  remainingMinReadyMs,
  replicaSpec,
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
  readonly attempt: number;
  /** How long the replica has been running or queued. 0 in any other state. */
  readonly stateMs: number;
  /** `reason` is the result of a health check that has not passed yet. */
  readonly awaitsHealthCheck: boolean;
  /** The ports of the current attempt on its node, by their names in the spec. */
  readonly hostPorts: Readonly<Record<string, number>>;
  /** See `Readiness.listening`. */
  readonly listening?: Listeners | undefined;
  /** How the last attempt ended. A controller that has restarted since then may know neither part. */
  readonly lastFailure: { readonly text: string | null; readonly cause: ExitCause | null };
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
  /** The id of the node that has the service's data volume. */
  ofData?(): string | undefined;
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
  const replicas = replicasOf(tasks, service.id, at).map((replica) =>
    service.dataVolume ? { ...replica, needsSubstitute: false } : replica,
  );
  const home = homeNodeOf(service, projectNodeId);
  if (home === null) {
    // A drain would only stop a replica whose data is on the node. The owner of a machine can still do that.
    const stays = ({ spec, nodeId }: Replica) =>
      !service.isEach &&
      ((service.dataNode ?? service.dataVolume) !== undefined ||
        spec.host_access !== undefined ||
        mountedVolumesOf(spec).length > 0) &&
      tasks.node(nodeId)?.closedReason === null;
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
    const hasRecovered = isRecovered(task, at.wallMs);
    const openFailures = isReady || hasRecovered ? 0 : failures;
    const outcome = record.state === 'pending' ? record.outcome : null;
    const now = record.reason ?? (outcome && describeExit(outcome));
    // While a replica is restarting, report why its previous attempt ended.
    const why = now ?? (openFailures === 0 ? null : task.previousAttemptEnd);
    const times = openFailures > 1 ? `${failures} times in a row` : null;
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
      isUnhealthy: isUnhealthy(task, at.wallMs),
      lacksCheck: task.readiness?.lacks_check === true,
      isStopping: record.cancelReason !== null,
      isUnreachable: task.isUnreachable,
      needsSubstitute: needsSubstitute(tasks, task),
      mustMove: isPlaced && node !== undefined && (node.draining || node.closedReason !== null),
      failures,
      hasRecovered,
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
      ...attemptFactsOf(task, at.wallMs),
    };
  });
}

function attemptFactsOf(task: Readonly<ActiveTask>, wallMs: number) {
  const { record, readiness } = task;
  const { state, reason, outcome } = record;
  const queuedAt = state === 'queued' ? (task.queuedAt ?? record.createdAt) : wallMs;
  return {
    attempt: record.attempt,
    stateMs: wallMs - (state === 'running' ? (record.startedAt ?? wallMs) : queuedAt),
    awaitsHealthCheck: state === 'running' && reason === readiness?.reason,
    hostPorts: readiness?.ports ?? {},
    listening: readiness?.listening,
    lastFailure: task.isPlaced
      ? { text: task.previousAttemptEnd, cause: task.previousCause }
      : { text: reason ?? (outcome && describeExit(outcome)), cause: outcome },
  };
}

/** After a retry of the replica, its last result counts only once another probe has had its turn. */
function isUnhealthy({ record, readiness, retriedAt }: Readonly<ActiveTask>, wallMs: number) {
  if (record.state !== 'running' || readiness?.is_unhealthy !== true) return false;
  return retriedAt === null || Math.abs(wallMs - retriedAt) > probeGapMsMax(record.spec);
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

/** The number of retries outlasts a recovery, because it sets the next backoff. */
function isRecovered({ record, readiness, mayHaveServed }: Readonly<ActiveTask>, wallMs: number) {
  return (
    record.state === 'running' &&
    mayHaveServed &&
    remainingMinReadyMs(record, wallMs, readiness?.lacks_check) === 0
  );
}

/** Until the node reports a replica's network, this predicts the one that the node will choose. */
function hasOwnNetwork(
  tasks: DispatcherView,
  { record, readiness, demand }: Readonly<ActiveTask>,
): boolean {
  if (readiness) return readiness.has_own_network === true;
  const node = tasks.node(record.nodeId);
  if (node === undefined) return false;
  const level = chooseLevel(node, demand);
  return chooseNetwork(demand.network, level, node.policy.network_features) !== 'host';
}

/** Whether clients could bypass the service's sign-in or reach a restricted port through this replica. */
export function isExposed(service: ServiceRecord, replica: Replica): boolean {
  return !replica.hasOwnNetwork && lacksIsolation(service, replica.spec);
}

function needsSubstitute(tasks: DispatcherView, task: Readonly<ActiveTask>): boolean {
  const node = task.isUnreachable ? tasks.node(task.record.nodeId) : undefined;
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
    const isRegistered = tasks.node(record.nodeId)?.registration != null;
    const needsReadiness = record.state === 'running' && reportsReadiness(record.spec);
    return !isPlaced || (isRegistered && (!needsReadiness || readiness !== null));
  });
}

/** The nodes that accept work now, and could run the spec if they were empty. */
export function openNodesFor(spec: TaskSpec, owner: string, tasks: DispatcherView) {
  return tasks.nodesFor(spec, owner).filter((node) => !node.draining && node.closedReason === null);
}

/** Answers the planner's queries about nodes from the dispatcher's live state. */
export function serviceNodes(service: ServiceRecord, tasks: DispatcherView): ServiceNodes {
  const { id, owner, dataVolume } = service;
  return {
    ofData: () => dataVolume && tasks.nodeOfVolume(dataVolume.name),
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
