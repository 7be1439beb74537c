/**
 * Derives the state of a service, the reason for it and its problems. Commands, alerts and the console
 * present this result, and derive nothing themselves.
 *
 * A service is stopped, sleeping, completed, failed, failing, updating, starting, unreachable, degraded or
 * running. Invariant: a running service has no problem. Nothing is stored, so a problem ends with its cause.
 */

import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { ExitCause } from '../../../domain/tasks/outcome.ts';
import { firstTcpPortName } from '../../../domain/tasks/port-spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { portText, publishedPortKey, replicaId } from '../../gateway/model/routes.ts';
import { type GatewayStatus, isPortFailure } from '../../gateway/model/status.ts';
import { type DependencyWait, toleratedRestarts } from '../projects/model/coordination.ts';
import {
  connectionRefused,
  dependencyBlocked,
  diskFailed,
  failedAttempt,
  failureCodeOf,
  isAfterStart,
  mountReplaced,
  nodeOffline,
  outputLost,
  type Problem,
  type ProblemCode,
  portUnavailable,
  type ServiceHealth,
  unhealthy,
  unschedulable,
  withDataRemedy,
  withMoveRemedy,
} from './problems.ts';
import { gatewayPortsOf } from './published-ports.ts';
import {
  desiredReplicaCount,
  isExposed,
  openNodesFor,
  type Replica,
  replicasOf,
} from './replicas.ts';
import { isFailing, isPlaced, type ServiceRecord, type ServiceState } from './service.ts';

/** Everything on which a diagnosis depends, apart from the service's record. */
export interface Evidence {
  readonly tasks: DispatcherView;
  readonly wallMs: number;
  /** By node id. */
  readonly gateways: ReadonlyMap<string, GatewayStatus>;
  /** Describes the operation on its data that keeps the service stopped on purpose. */
  readonly hold: string | undefined;
  /** Why the service may not start a replica yet. It is a function because few diagnoses need it. */
  wait(): DependencyWait | null;
}

export interface Diagnosis extends ServiceHealth {
  /** The message of the first problem, or else what the service is waiting for. */
  readonly reason: string | null;
  /** The desired number of replicas. */
  readonly desired: number;
  /** Each replica of the current version has started and replaced its predecessor, even if not ready. */
  readonly hasStarted: boolean;
  /** The reason of a queued one explains why it has not been scheduled. */
  readonly replicas: readonly Replica[];
}

/** For this long after its start, it is normal that a program does not listen yet. */
const startupMs = 10_000;
/** A node reports a replica as running before it knows whether the command can be executed. */
const execMsMax = 2000;
/** A replica that a node could run has a problem only after this long in the queue. Preemption takes less. */
const queuedMsMax = 60_000;
/** How long after a replica's start the service still waits for the gateway of its node. */
const gatewayStartMsMax = 60_000;
/** A range of ports, or a service on every node, can have hundreds of problems of one kind. */
const problemsPerCodeMax = 3;

export function diagnose(service: ServiceRecord, evidence: Evidence): Diagnosis {
  const { tasks, wallMs, hold } = evidence;
  const { name, generation, exits = [] } = service;
  const replicas = replicasOf(tasks, service.id, { wallMs }).map((replica) => {
    // The scheduler waits for a node that reboots, but its replicas serve no client meanwhile.
    if (isPlaced(replica) && tasks.node(replica.nodeId)?.contact.stopsAttempts)
      return { ...replica, isReady: false, isUnreachable: true };
    const task = replica.state === 'queued' ? tasks.task(replica.taskId) : undefined;
    return task ? { ...replica, reason: tasks.explain(wallMs, task.spec, task).summary } : replica;
  });
  const desired = desiredReplicaCount(service, tasks);
  const wanted = Math.max(0, desired - exits.filter(({ problem }) => problem === null).length);
  const ready = replicas.filter(({ isReady }) => isReady).length;
  const current = replicas.filter((one) => one.generation === generation);
  // After a scale-down or a substitution, a replica that is not ready is surplus.
  const isShort = current.filter(({ isReady }) => isReady).length < wanted;
  const base = stateOf(service, desired, replicas);
  const wait = base.state === 'starting' || base.state === 'updating' ? evidence.wait() : null;
  const hasEnded = base.state === 'stopped' || base.state === 'completed';
  const ports = hasEnded ? { problems: [] } : portsOf(service, replicas, evidence);
  const problems =
    hasEnded || hold !== undefined
      ? []
      : prioritised([
          ...exitProblems(service),
          ...(wait?.isBlocked ? [dependencyBlocked(wait.reason)] : []),
          ...(isShort
            ? current.flatMap((one) => startProblems(service, one, replicas, tasks))
            : []),
          ...ports.problems,
          ...replicas.flatMap((one) => runProblems(name, one, evidence)),
        ]);
  const awaited = base.state === 'running' ? ports.awaited : undefined;
  const isDegraded = base.state === 'running' && problems.length > 0;
  const started = [
    ...current.filter(hasStarted),
    ...exits.filter((one) => one.problem === null || hasRun(one)),
  ].length;
  const isReplacing = replicas.some((one) => one.generation !== generation && !one.isStopping);
  const hasWorked = service.isProven || service.earlier.length > 0;
  return {
    name,
    state: awaited ? 'starting' : isDegraded ? 'degraded' : base.state,
    reason: hold ?? problems[0]?.message ?? wait?.reason ?? awaited ?? base.reason,
    problems,
    desired,
    ready,
    wanted: hold === undefined ? wanted : Math.min(wanted, ready),
    isDown: hasWorked && wanted > 0 && ready === 0 && hold === undefined,
    hasStarted: desired > 0 && started >= desired && !isReplacing && ports.awaited === undefined,
    replicas,
  };
}

/** The state that follows from the replicas alone. */
function stateOf(
  service: ServiceRecord,
  desired: number,
  replicas: readonly Replica[],
): { readonly state: ServiceState; readonly reason: string | null } {
  if (service.isAsleep) return { state: 'sleeping', reason: 'the next client starts it' };
  if (desired === 0) {
    const { length } = replicas;
    const reason = length === 0 ? null : `waiting for ${length} of the replicas to stop`;
    return { state: 'stopped', reason };
  }
  const { exits = [] } = service;
  if (exits.some(({ problem }) => problem !== null)) return { state: 'failed', reason: null };
  if (exits.length >= desired) return { state: 'completed', reason: null };
  const readyOf = (some: readonly Replica[]) => some.filter(({ isReady }) => isReady).length;
  const current = replicas.filter(({ generation }) => generation === service.generation);
  if (current.some(isFailing) && readyOf(current) + exits.length < desired)
    return { state: 'failing', reason: null };
  const isIsolating = replicas.some((one) => !one.isUnreachable && isExposed(service, one));
  if (isIsolating || (replicas.length > current.length && !service.isProven))
    return { state: 'updating', reason: 'the replicas are being replaced' };
  if (readyOf(replicas) + exits.length >= desired) return { state: 'running', reason: null };
  const placed = current.filter(isPlaced);
  if (placed[0] && placed.every(({ isUnreachable }) => isUnreachable))
    return { state: 'unreachable', reason: placed[0].reason };
  const waiting = current.find(({ isReady, reason }) => !isReady && reason !== null);
  if (!waiting?.awaitsHealthCheck) return { state: 'starting', reason: waiting?.reason ?? null };
  const detail = waiting.stateMs < startupMs ? '' : `: ${waiting.reason}`;
  return { state: 'starting', reason: `waiting for the health check to pass${detail}` };
}

function hasStarted(replica: Replica): boolean {
  const { state, stateMs, isReady, isUnhealthy, failures, lastFailure } = replica;
  if (isReady || isUnhealthy || (state === 'running' && stateMs >= execMsMax)) return true;
  return failures > 0 && hasRun(lastFailure);
}

/** Whether the process of a failed attempt had started. */
function hasRun({ cause }: { readonly cause?: ExitCause | null }): boolean {
  return isAfterStart(failureCodeOf(cause));
}

function prioritised(problems: readonly Problem[]): readonly Problem[] {
  const sorted = problems.toSorted((a, b) => Number(b.isFatal) - Number(a.isFatal));
  const distinct = [...Map.groupBy(sorted, ({ message }) => message).values()].flatMap(
    ([first]) => first ?? [],
  );
  const byCode = Map.groupBy(distinct, ({ code }) => code);
  return distinct.filter((one) => byCode.get(one.code)?.slice(0, problemsPerCodeMax).includes(one));
}

/** The failures of replicas that are not restarted. */
function exitProblems({ name, exits = [] }: ServiceRecord): Problem[] {
  return exits.flatMap(({ problem: message, cause }) =>
    message === null ? [] : { ...failedAttempt(name, cause), message, isFatal: true },
  );
}

/** Why a replica of the current version is not ready, unless that is part of a normal start. */
function startProblems(
  { name, owner, dataVolume }: ServiceRecord,
  replica: Replica,
  all: readonly Replica[],
  tasks: DispatcherView,
): Problem[] {
  if (replica.isReady) return [];
  const failing = isFailing(replica) ? [failureOf(name, replica)] : [];
  const node = tasks.node(dataVolume ? tasks.nodeOfVolume(dataVolume.name) : replica.slot);
  const withRemedy = (problem: Problem) => (dataVolume ? withDataRemedy(problem, name) : problem);
  const isQueued = replica.state === 'queued';
  const isUnplaceable = isQueued && openNodesFor(replica.spec, owner, tasks).length === 0;
  if (node && (replica.isUnreachable || (isUnplaceable && !node.online && !node.removed)))
    return [...failing, withRemedy(nodeOffline(node, node.contact.stopsAttempts))];
  const isLate = replica.stateMs >= queuedMsMax && !all.some(({ isStopping }) => isStopping);
  if (!isUnplaceable && !(isQueued && isLate)) return failing;
  const problem = unschedulable(replica.taskId, replica.reason ?? 'the replica is queued');
  const canMove = dataVolume && node?.online;
  return [...failing, withRemedy(canMove ? withMoveRemedy(problem, name, node.name) : problem)];
}

function failureOf(service: string, replica: Replica): Problem {
  const { failures, lastFailure, isUnhealthy, reason } = replica;
  if (isUnhealthy)
    return {
      ...unhealthy(service),
      message: `its health check fails${reason ? `: ${reason}` : ''}`,
      isFatal: true,
    };
  const found = failedAttempt(service, lastFailure.cause);
  const times = failures > 1 ? ` (${failures} times in a row)` : '';
  return {
    ...found,
    values: { ...found.values, failures },
    message: `${lastFailure.text ?? found.summary}${times}`,
    isFatal: failures > toleratedFailures(found.code),
  };
}

function toleratedFailures(code: ProblemCode): number {
  // A health check has retries of its own.
  if (code === 'unhealthy') return 0;
  // The first failure to start can be that of an attempt which began before the user's repair.
  return isAfterStart(code) ? toleratedRestarts : 1;
}

/** The failed and replaced mounts, refused connections and lost output of a running replica. */
function runProblems(service: string, replica: Replica, { tasks, gateways }: Evidence): Problem[] {
  const { taskId, attempt, spec, hostPorts, isReady, stateMs, listening } = replica;
  const node = tasks.node(replica.nodeId);
  if (!node || replica.state !== 'running' || replica.isUnreachable || replica.isStopping)
    return [];
  const refusals = isReady && stateMs >= startupMs ? (gateways.get(node.id)?.refusals ?? []) : [];
  const failsProbe = !isReady && stateMs >= startupMs && listening !== undefined;
  const refused = Object.entries(hostPorts).flatMap(([portName, hostPort], at) => {
    const found =
      failsProbe && portName === firstTcpPortName(spec)
        ? { listening }
        : refusals.find(({ replica_id: id }) => id === replicaId(taskId, attempt, hostPort));
    if (!found) return [];
    const number = spec.ports?.[portName]?.number;
    const variable = at === 0 ? '$PORT' : `$MUSTER_PORT_${portName.toUpperCase()}`;
    return connectionRefused(
      service,
      number ?? hostPort,
      node.name,
      found.listening,
      number === undefined ? variable : undefined,
    );
  });
  // The last measurements of a disconnected node may no longer be true.
  const loads = node.contact.session === null ? [] : node.loads;
  const load = loads.find((it) => it.task_id === taskId && it.attempt === attempt);
  const mountAt = (point: string) =>
    [
      ...hostMountsOf(spec),
      ...volumesOf(spec).map(({ name, target }) => ({ source: `the volume ${name}`, target })),
    ].find(({ target }) => target === point);
  const replaced = load?.replaced_mount && mountAt(load.replaced_mount);
  const { target, failure } = load?.failed_mount ?? {};
  const failed = target && mountAt(target);
  return [
    ...(failed && failure ? [diskFailed(service, node.name, failed, failure)] : []),
    ...(replaced ? [mountReplaced(service, node.name, replaced)] : []),
    ...refused,
    ...(load?.output_loss ? [outputLost(node.name, load.output_loss)] : []),
  ];
}

/** The published ports that cannot open, and a description of one that a replica's node has yet to try. */
function portsOf(
  service: ServiceRecord,
  replicas: readonly Replica[],
  { tasks, gateways }: Evidence,
): { readonly problems: readonly Problem[]; readonly awaited?: string | undefined } {
  const published = gatewayPortsOf(service);
  const problems: Problem[] = [];
  let awaited: string | undefined;
  for (const [nodeId, status] of published.length > 0 ? gateways : []) {
    const node = tasks.node(nodeId);
    // Such a node publishes no ports.
    if (!node || node.isUntrusted || node.isEphemeral) continue;
    const own = replicas.filter((one) => one.nodeId === nodeId && !one.isStopping);
    const isNew = own.some(({ stateMs }) => stateMs < gatewayStartMsMax);
    const reported = Map.groupBy(status.ports, ({ port }) => port);
    for (const port of published) {
      const key = publishedPortKey(port);
      const found = reported.get(port.port)?.find((one) => publishedPortKey(one) === key);
      // Without its direct port, a service still has its URL.
      const isNeeded = own.length > 0 && !port.isDirect;
      if (found && isPortFailure(found.state))
        problems.push(
          portUnavailable(service.name, { ...port, ...found }, found.state, node.name, isNeeded),
        );
      else if (isNeeded && (found ? found.state === 'opening' : isNew))
        awaited ??= `waiting for port ${portText(port)} to open on node ${node.name}`;
    }
  }
  return { problems, awaited };
}
