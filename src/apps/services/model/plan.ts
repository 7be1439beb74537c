/**
 * The service planner: computes the next record of one service, and the replicas to start and stop.
 *
 * A plan applies these steps in order: record exits, wait for replica reports, add image volumes, sleep or
 * wake, roll back, stop a replica that lacks the service's data, and then converge on the desired replicas in
 * the order that a Compose project requires.
 * After a step that changes the record, the service is planned again from the new record.
 *
 * Invariant: the plan's record, starts and stops are consistent only if they are stored in one commit.
 */

import { pinned } from '../../../core/scheduler/placement/selector.ts';
import { type AdmittedSpec, derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { describeExit, exitCauseOf } from '../../../domain/tasks/outcome.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, writtenVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../../domain/tasks/timing.ts';
import {
  coordinate,
  type DependencyWait,
  mayRollBack,
  needs,
  unmetDependency,
} from '../projects/model/coordination.ts';
import { hasDataOf } from './data-volume.ts';
import { decideSleep } from './idle-timeout.ts';
import { addImageVolumes } from './image-volumes.ts';
import { notRebalancing, type Rebalancing, rebalance } from './rebalancer.ts';
import {
  homeNodeOf,
  isExposed,
  type ObservedProject,
  type ObservedService,
  type Replica,
  type ServiceNodes,
} from './replicas.ts';
import {
  type DesiredState,
  dataNodeOf,
  gatewaySettingsOf,
  isFailing,
  type ReplicaState,
  reconcile,
  reconcileEach,
  replicaNumberOf,
  replicaSpec,
  rolledBack,
  type ServiceRecord,
  specForReplicaNumber,
} from './service.ts';
import { storageOf } from './storage.ts';

/** What the controller remembers about a service between plans. A restart discards it. */
export interface ServiceMemory {
  /** See `decideSleep`. */
  readonly usedAtMs: number | null;
  readonly rebalancing: Rebalancing;
  /** What the new version lacks, if an old replica therefore keeps running. */
  readonly shortage: keyof typeof shortageReasons | null;
}

export const shortageReasons = {
  resources: 'the old version keeps running until other work frees the resources for the new one',
  quota: 'the old version keeps running until the owner’s quota has room for the new one',
};
/** The end of a job does not trigger a plan, so a service that waits for room is planned at this interval. */
const shortageCheckMs = 1000;

/** The memory of a service that this controller has not planned yet. */
export const emptyMemory: ServiceMemory = {
  usedAtMs: null,
  rebalancing: notRebalancing,
  shortage: null,
};

/** Everything on which a plan depends. */
export interface PlannerInput extends ObservedService {
  readonly at: Moment;
  /** The replicas that have ended since the last commit. */
  readonly ended: readonly TaskRecord[];
  readonly memory: ServiceMemory;
  /** Until when to wait for nodes to report the replicas after a restart (monotonic ms), or null. */
  readonly awaitsReportsUntilMs: number | null;
  /** The service's Compose project with all of its services, or null. */
  readonly project: ObservedProject | null;
  readonly nodes: ServiceNodes;
  /** Whether the owner is below the quota of volumes. */
  readonly mayCreateVolumes: () => boolean;
  readonly randomHex: () => string;
}

/** The actions for one service. */
export interface ServicePlan {
  /** The record to store. It is the same object as in the state if nothing has changed. */
  readonly service: ServiceRecord;
  readonly memory: ServiceMemory;
  /** The specs of the replicas to start. They have the generation of `service`. */
  readonly start: readonly AdmittedSpec[];
  readonly stop: readonly { readonly taskId: string; readonly reason: string }[];
  /** When to plan again even if nothing changes (monotonic ms), or Infinity. */
  readonly dueAtMs: number;
}

/** Decides how many replicas a service runs, of which version, and where. */
export function planService(state: PlannerInput): ServicePlan {
  const service = state.ended.reduce(withExit, state.service);
  const plan = planVersion({ ...state, service });
  // Plan again, because dependent services see an exit only after the record has been stored.
  return service === state.service ? plan : { ...plan, dueAtMs: state.at.nowMs };
}

function planVersion(state: PlannerInput): ServicePlan {
  const { at, service, replicas, memory, awaitsReportsUntilMs } = state;
  if (awaitsReportsUntilMs !== null)
    return { service, memory, start: [], stop: [], dueAtMs: awaitsReportsUntilMs };
  const withVolumes = planImageVolumes(state);
  if (withVolumes) return withVolumes;
  const hasReady = replicas.some(({ isReady }) => isReady);
  const { isAsleep, usedAtMs, checkAfterMs } = decideSleep(
    service,
    memory.usedAtMs,
    hasReady,
    at.nowMs,
    state.project?.services.some((other) => needs(other.service, service.name)),
  );
  const next = { ...state, memory: { ...memory, usedAtMs } };
  if (isAsleep !== (service.isAsleep ?? false)) {
    const changed = planVersion({ ...next, service: { ...service, isAsleep } });
    // Plan again, because the dependencies follow only after the record has been stored.
    return service.member?.dependsOn.length ? { ...changed, dueAtMs: at.nowMs } : changed;
  }
  const steps = stepsOf(next);
  if (steps.failure !== null) {
    const old = rolledBack(service, steps.failure, at.wallMs, failedReplicaOf(service, replicas));
    return planVersion({ ...next, service: old });
  }
  const plan = planDataVolume(next) ?? planReplicas(next, steps);
  return { ...plan, dueAtMs: Math.min(plan.dueAtMs, at.nowMs + checkAfterMs) };
}

/** Records the exit of a replica that is not restarted. Ignores any other task. */
function withExit(service: ServiceRecord, task: TaskRecord): ServiceRecord {
  const { id: taskId, nodeId, state, outcome } = task;
  const { exits = [] } = service;
  const isNew = !exits.some((exit) => exit.taskId === taskId);
  if (!isNew || state === 'cancelled' || task.group?.generation !== service.generation)
    return service;
  const slot = service.isEach ? nodeId : String(replicaNumberOf(service, task.spec) ?? 1);
  const problem =
    state === 'completed' ? null : (task.reason ?? (outcome && describeExit(outcome)) ?? state);
  const cause = problem !== null && outcome && { cause: exitCauseOf(outcome) };
  return { ...service, exits: [...exits, { taskId, nodeId, slot, problem, ...cause }] };
}

/** Adds the volumes for which a node has refused a replica, and replaces that replica. */
function planImageVolumes(state: PlannerInput): ServicePlan | null {
  const { at, service, memory } = state;
  for (const { taskId, spec, generation, isStopping, refusedVolumePaths } of state.replicas) {
    if (isStopping || generation !== service.generation) continue;
    const paths = refusedVolumePaths.filter((path) => !storageOf(spec).has(path));
    if (paths.length === 0 || !state.mayCreateVolumes()) continue;
    const next = addImageVolumes(service, paths, state.randomHex);
    if (next === undefined) continue;
    const reason = 'replaced by a replica with the volumes that its image declares';
    return { service: next, memory, start: [], stop: [{ taskId, reason }], dueAtMs: at.nowMs };
  }
  return null;
}

/** Stops the replicas of the current version that would run without the service's data. */
function planDataVolume({
  at,
  service,
  replicas,
  memory,
  nodes,
}: PlannerInput): ServicePlan | null {
  const { dataVolume, generation } = service;
  if (dataVolume === undefined) return null;
  const reason = `replaced by a replica with the data in the volume ${dataVolume.name}`;
  const stop = replicas
    .filter((one) => one.generation === generation && !one.isStopping)
    .flatMap((one) =>
      hasDataOf(service, one, nodes.ofData?.()) ? [] : { taskId: one.taskId, reason },
    );
  return stop.length === 0 ? null : { service, memory, start: [], stop, dueAtMs: at.nowMs };
}

/** The changes that would bring the replicas to the desired state, apart from the order in a project. */
interface ReplicaSteps {
  /** The slot (see `ReplicaState.slot`) of each replica to start. Null if replicas are interchangeable. */
  readonly start: readonly (string | null)[];
  readonly stop: readonly string[];
  /** Why the update must be rolled back, or null. */
  readonly failure: string | null;
  readonly isSettled: boolean;
  readonly reconcileAfterMs: number;
  readonly rebalancing: Rebalancing;
}

function stepsOf(state: PlannerInput): ReplicaSteps {
  const { service, replicas } = state;
  const { spec, generation, isProven, isEach = false, earlier, exits = [] } = service;
  const hasVolumes = writtenVolumesOf(spec).length > 0;
  // The only writer of a shared directory must stop before its replacement starts.
  const isWriter = hostMountsOf(spec).some(({ writable }) => writable);
  // An older replica can keep serving until the one that has written the first data is ready.
  const isOriginNew = replicas.some(
    (one) => one.taskId === service.dataVolume?.originId && one.generation === generation,
  );
  const desired = {
    generation,
    replicas: wantedCountOf(service),
    isUpdating: !isProven && earlier.length > 0 && mayRollBack(service, replicas),
    isInPlace: service.dataVolume !== undefined && !isOriginNew,
    isExclusive:
      hasVolumes ||
      spec.project_network?.addresses?.[0] !== undefined ||
      (isWriter && (service.replicas <= 1 || isEach)),
  };
  const steps =
    isEach || hasVolumes ? slotSteps(state, desired) : interchangeableSteps(state, desired);
  const crash = exits.find(({ problem }) => problem !== null)?.problem ?? null;
  return { ...steps, failure: steps.failure ?? (desired.isUpdating ? crash : null) };
}

function wantedCountOf({ isStopped, isAsleep, replicas }: ServiceRecord): number {
  return isStopped || isAsleep ? 0 : replicas;
}

/** The steps for a service with one replica on each node, or with volumes for each replica. */
function slotSteps(state: PlannerInput, desired: DesiredState): ReplicaSteps {
  const { service, replicas, nodes, memory } = state;
  const numbers = Array.from({ length: desired.replicas }, (_, index) => String(index + 1));
  const numbered = (replica: Replica): ReplicaState => ({
    ...replica,
    slot: replicaNumberOf(service, replica.spec)?.toString() ?? null,
    hasEligibleNode: replica.state === 'queued' && nodes.openFor(replica.spec).length > 0,
  });
  const { startOn, ...steps } = service.isEach
    ? reconcileEach(
        desired,
        { here: nodes.openFor(replicaSpec(service)), away: nodes.offline() },
        replicas,
      )
    : reconcileEach(desired, { here: numbers, away: [] }, replicas.map(numbered));
  const start = startOn.filter((slot) => !service.exits?.some((exit) => exit.slot === slot));
  return { ...steps, start, rebalancing: memory.rebalancing };
}

/** The steps for a service whose replicas may run anywhere. They include moves to emptier nodes. */
function interchangeableSteps(state: PlannerInput, desired: DesiredState): ReplicaSteps {
  const { at, service, replicas, nodes, memory } = state;
  const isTogether = service.spec.placement === 'pack' || service.member?.isColocated === true;
  const targets = () => nodes.spreadTargets(replicaSpec(service));
  const { rebalancing, checkAfterMs } =
    service.isProven && desired.replicas >= 2 && !isTogether
      ? rebalance(memory.rebalancing, at.nowMs, desired.replicas, replicas, targets)
      : { rebalancing: notRebalancing, checkAfterMs: Infinity };
  const marked = replicas.map((one) =>
    one.taskId === rebalancing.move?.taskId ? { ...one, mustMove: true } : one,
  );
  const steps = reconcile(desired, marked);
  const length = Math.max(0, steps.start - (service.exits?.length ?? 0));
  return {
    ...steps,
    start: Array.from({ length }, () => null),
    reconcileAfterMs: Math.min(steps.reconcileAfterMs, checkAfterMs),
    rebalancing,
  };
}

/** The replica of the current version that has exited with an error, or else the one that is failing. */
function failedReplicaOf(
  { exits = [], generation }: ServiceRecord,
  tasks: readonly ReplicaState[],
): string | undefined {
  const failing = tasks.find((replica) => replica.generation === generation && isFailing(replica));
  return (exits.find(({ problem }) => problem !== null) ?? failing)?.taskId;
}

function planReplicas(state: PlannerInput, steps: ReplicaSteps): ServicePlan {
  const { at, service, replicas, project, memory } = state;
  const home = homeNodeOf(service, project?.nodeId ?? null);
  const placedOn = replicas.find((one) => one.state === 'running')?.nodeId ?? undefined;
  const dataNode = home === null ? dataNodeOf(service, placedOn) : undefined;
  const isNewlyProven = steps.isSettled && !service.isProven && wantedCountOf(service) > 0;
  const { dataNode: _earlier, ...rest } = service;
  const proof = isNewlyProven && { isProven: true, provenAt: at.wallMs };
  const isChanged = isNewlyProven || dataNode !== service.dataNode;
  const next = isChanged ? { ...rest, ...proof, ...(dataNode && { dataNode }) } : service;
  const { mayStart, stop } = orderedSteps(state, steps.stop);
  const nodeId = home ?? dataNode?.nodeId ?? null;
  const kept = irreplaceable(state, stop, nodeId);
  const [shortage = null] = kept.values();
  const checkAfterMs = Math.min(steps.reconcileAfterMs, shortage ? shortageCheckMs : Infinity);
  // Plan again to start the idle timer, which runs only for a version that has become ready. Without
  // requests, nothing else would trigger another plan.
  const startsIdleTimer = isNewlyProven && gatewaySettingsOf(service).idle_ms !== null;
  const readyInMs = replicas.map((one) => one.readyInMs).filter((ms) => ms > 0);
  return {
    service: next,
    memory: { ...memory, rebalancing: steps.rebalancing, shortage },
    start: mayStart ? steps.start.map((slot) => specForSlot(state, slot, nodeId)) : [],
    stop: withReasons(
      state,
      stop.filter((id) => !kept.has(id)),
    ),
    dueAtMs: at.nowMs + (startsIdleTimer ? 0 : Math.min(checkAfterMs, ...readyInMs)),
  };
}

/** Of the replicas to stop, those that serve and whose successor could not start, with what it lacks. */
function irreplaceable(state: PlannerInput, stop: readonly string[], nodeId: string | null) {
  const { service, replicas, nodes } = state;
  const kept = new Map<string, keyof typeof shortageReasons>();
  for (const old of replicas) {
    const isReplaced = old.generation !== service.generation && stop.includes(old.taskId);
    if (!isReplaced || !old.isReady || old.mustMove) continue;
    const serving = replicas.filter(
      (one) => one.isReady && (!service.isEach || one.slot === old.slot),
    );
    const wanted = Math.min(wantedCountOf(service), service.isEach ? 1 : Infinity);
    if (serving.length > wanted) continue;
    if (service.isEach && !nodes.openFor(replicaSpec(service)).includes(old.slot)) continue;
    const slot = service.isEach ? old.slot : String(replicaNumberOf(service, old.spec) ?? 1);
    const shortage = nodes.shortageAfter(old.taskId, specForSlot(state, slot, nodeId));
    if (shortage) kept.set(old.taskId, shortage);
  }
  return kept;
}

/** Holds back the starts and stops that must wait for other services of the project. */
function orderedSteps({ service, replicas, project }: PlannerInput, stop: readonly string[]) {
  if (!service.member) return { mayStart: true, stop };
  const others = project?.services ?? [];
  const isStoppingDependant = (other: ObservedService) =>
    other.service.isStopped &&
    other.service.member?.dependsOn.some(({ name }) => name === service.name) === true &&
    other.replicas.some(({ isUnreachable }) => !isUnreachable);
  return coordinate(service, replicas, stop, {
    isWaiting: waitReasonOf(service, others) !== null,
    wasLost: (taskId) => replicas.some((one) => one.taskId === taskId && one.wasLost),
    hasStoppingDependants: () => others.some(isStoppingDependant),
  });
}

/** Why the service may not start a replica yet, or null if it may. `others` are its project's services. */
export function waitReasonOf(
  service: ServiceRecord,
  others: readonly ObservedService[],
): DependencyWait | null {
  return unmetDependency(service, (name) => {
    const other = others.find((one) => one.service.name === name);
    return other && { service: other.service, tasks: other.replicas };
  });
}

/** @param nodeId The node of the service's project or data, or null if it has neither. */
function specForSlot(
  { service, project }: PlannerInput,
  slot: string | null,
  nodeId: string | null,
): AdmittedSpec {
  const spec = pinnedTo(replicaSpec(service), nodeId);
  const own = service.isEach ? pinnedTo(spec, slot) : specForReplicaNumber(spec, Number(slot ?? 1));
  const needed = allDependencies(service, project?.services ?? []);
  return derivedSpec(service.spec, needed.length > 0 ? { ...own, stop_before: needed } : own);
}

/** Includes indirect dependencies, because the service in between may have exited or run elsewhere. */
function allDependencies(service: ServiceRecord, others: readonly ObservedService[]): string[] {
  const names = new Set(service.member?.dependsOn.map(({ name }) => name));
  for (const name of names) {
    const { member } = others.find((other) => other.service.name === name)?.service ?? {};
    for (const dependency of member?.dependsOn ?? []) names.add(dependency.name);
  }
  return [...names];
}

function pinnedTo(spec: TaskSpec, nodeId: string | null): TaskSpec {
  return nodeId === null ? spec : { ...spec, requirements: pinned(spec, nodeId) };
}

/** Gives each stop its reason, and adds the replicas that lack a required isolated network. */
function withReasons(
  { service, replicas }: PlannerInput,
  stop: readonly string[],
): ServicePlan['stop'] {
  const reason =
    wantedCountOf(service) > 0
      ? 'the replica is no longer needed'
      : `the service was ${service.isAsleep ? 'idle' : 'stopped'}`;
  const exposed = replicas.filter((one) => !one.isStopping && isExposed(service, one));
  return [
    ...stop.map((taskId) => ({ taskId, reason })),
    ...exposed.map(({ taskId }) => ({
      taskId,
      reason: 'the service now needs an isolated network',
    })),
  ];
}
