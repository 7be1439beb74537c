/** Orders the starts and stops of the services of a project. */
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import {
  hostMountsOf,
  writesToShare,
  writtenVolumesOf,
} from '../../../../domain/tasks/storage-spec.ts';
import { gatewaySettingsOf, type ReplicaState, type ServiceRecord } from '../../model/service.ts';
import type { Dependency } from './project.ts';

interface Observed {
  readonly service: ServiceRecord;
  readonly tasks: readonly ReplicaState[];
}

/** Why a service may not start a replica yet. */
export interface DependencyWait {
  readonly reason: string;
  /** Whether the service will not start until the user repairs the dependency. */
  readonly isBlocked: boolean;
}

/** Whether the dependant runs or is about to, and so keeps the named service awake. */
export function needs(dependant: ServiceRecord, name: string): boolean {
  const { member, isAsleep, isStopped, isEach, replicas, exits = [] } = dependant;
  if (isAsleep || isStopped || (!isEach && exits.length >= replicas)) return false;
  return member?.dependsOn.some((one) => one.name === name) ?? false;
}

/** Describes the first dependency that keeps the service from starting, or returns null. */
export function unmetDependency(
  { member, isAsleep }: ServiceRecord,
  find: (name: string) => Observed | undefined,
): DependencyWait | null {
  if (isAsleep) return null;
  for (const dependency of member?.dependsOn ?? []) {
    const { name, condition, isRequired } = dependency;
    const other = find(name);
    const obstacle = other === undefined ? 'does not exist' : obstacleTo(dependency, other);
    if (obstacle === null || (obstacle !== '' && !isRequired)) continue;
    const goal = goals[condition];
    return obstacle === ''
      ? { reason: `waiting for ${name} to ${goal}`, isBlocked: false }
      : { reason: `blocked: the dependency ${name} ${obstacle}`, isBlocked: true };
  }
  return null;
}

const goals = {
  service_started: 'start',
  service_healthy: 'become healthy',
  service_completed_successfully: 'complete',
} as const;

/** Returns null if the condition holds, an empty text if it may yet hold, and otherwise why it cannot. */
function obstacleTo({ condition }: Dependency, { service, tasks }: Observed): string | null {
  const { exits = [], generation, replicas, isStopped } = service;
  // A service that is scaled to zero is left out of the project, as in Docker Compose.
  if (replicas === 0) return null;
  if (service.isAsleep) return '';
  // The request that woke the dependant is waiting, so a woken dependency must accept connections first.
  const mustListen = service.isProven && gatewaySettingsOf(service).idle_ms !== null;
  const hasFailed = exits.some(({ problem }) => problem !== null);
  const current = tasks.filter(
    (one) =>
      one.generation === generation && !one.isStopping && !one.mustMove && !one.isUnreachable,
  );
  if (condition === 'service_healthy' && current.some(({ lacksCheck }) => lacksCheck))
    return 'has no health check, neither in the Compose file nor in its image; add a healthcheck test, or use the condition service_started';
  const isMet = {
    service_started: () =>
      exits.length > 0 ||
      current.some(
        ({ state, failures, isReady, isUnhealthy = false }) =>
          (mustListen ? isReady || isUnhealthy : state === 'running') || failures > 0,
      ),
    service_healthy: () => current.filter(({ isReady }) => isReady).length >= replicas,
    service_completed_successfully: () =>
      !hasFailed && exits.length >= replicas && current.length === 0,
  }[condition]();
  if (isMet) return null;
  if (isStopped) return 'is stopped';
  if (hasFailed) return 'has failed';
  if (exits.length >= replicas && current.length === 0) return 'has exited';
  return current.some(({ isUnhealthy }) => isUnhealthy) ? 'is unhealthy' : '';
}

/** Whether the spec uses data or devices that exist only on the node where it runs. */
export function isTiedToNode(spec: TaskSpec): boolean {
  const { volumes, container = {} } = spec;
  const hasHostPath = hostMountsOf(spec).some(({ source }) => source.startsWith('/'));
  return hasHostPath || (volumes ?? container.devices ?? container.host_paths) !== undefined;
}

/** Applications often exit until their database accepts connections, so a few restarts are normal. */
export const toleratedRestarts = 3;

/** Whether a failure of the service's new replicas should roll an update back now. */
export function mayRollBack(
  { member, spec, generation, recoveredGeneration, exits = [] }: ServiceRecord,
  tasks: readonly ReplicaState[],
): boolean {
  if (generation === recoveredGeneration) return false;
  if (member === undefined) return true;
  // Do not roll back a service with data. The new version may already have migrated the data, which the
  // old one could then corrupt.
  const hasData =
    writtenVolumesOf(spec).length > 0 || hostMountsOf(spec).some(({ writable }) => writable);
  if (member.isOneOff || hasData) return false;
  const current = tasks.filter((one) => one.generation === generation);
  return (
    exits.length > 0 ||
    current.some(({ isUnhealthy = false, failures }) => isUnhealthy || failures > toleratedRestarts)
  );
}

interface Circumstances {
  /** A dependency is not met. */
  readonly isWaiting: boolean;
  /** Whether the replica has lost an attempt with its node. */
  wasLost(taskId: string): boolean;
  hasStoppingDependants(): boolean;
}

/**
 * Adjusts the steps of the reconciler for a service of a project.
 * @param stop The replicas that the reconciler would stop.
 */
export function coordinate(
  { member, generation, isStopped, isAsleep, replicas, spec }: ServiceRecord,
  tasks: readonly ReplicaState[],
  stop: readonly string[],
  { isWaiting, wasLost, hasStoppingDependants }: Circumstances,
): { readonly mayStart: boolean; readonly stop: readonly string[] } {
  if (isStopped || isAsleep || replicas === 0) {
    return { mayStart: false, stop: hasStoppingDependants() ? [] : stop };
  }
  const live = tasks.filter(({ isStopping }) => !isStopping);
  if (isWaiting) {
    // While dependencies are not ready, keep running replicas but cancel lost ones. The scheduler would
    // otherwise place a lost replica again before its dependencies are ready.
    const isUnplaced = ({ state }: ReplicaState) => state === 'queued' || state === 'pending';
    const lost = live.filter((one) => isUnplaced(one) && wasLost(one.taskId));
    return { mayStart: false, stop: lost.map(({ taskId }) => taskId) };
  }
  if (!member?.isStopFirst || replicas > 1) return { mayStart: true, stop };
  const old = live.filter((one) => one.generation !== generation || one.mustMove);
  // A replica on an unreachable node cannot confirm that it has stopped. Wait for it only if it is
  // exclusive or writes to a shared file system.
  const mayStillRun = ({ isUnreachable }: ReplicaState) =>
    !isUnreachable || spec.on_disconnect === 'exclusive' || writesToShare(spec, 'named');
  const leaving = [...old, ...tasks.filter(({ isStopping }) => isStopping)];
  return {
    mayStart: !leaving.some(mayStillRun),
    stop: [...new Set([...stop, ...old.map(({ taskId }) => taskId)])],
  };
}
