/**
 * The service model: stored records, version history, and the pure reconciler for rolling updates.
 *
 * diagnosis.ts derives the state of a service.
 *
 * Invariants: every version in `earlier` was once fully ready. An update adds at most one extra
 * replica. It stops a ready replica only after the replacement is ready, unless the replacement
 * cannot be scheduled while the old replica runs.
 */

import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { ExitCause } from '../../../domain/tasks/outcome.ts';
import {
  firstTcpPortName,
  hasRestrictedPort,
  reportsReadiness,
} from '../../../domain/tasks/port-spec.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import {
  mountedVolumesOf,
  volumesOf,
  writesToShare,
  writtenHostPathsOf,
  writtenVolumesOf,
} from '../../../domain/tasks/storage-spec.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import type { Owned } from '../../../lib/principals.ts';
import { gatewayLimits } from '../../gateway/limits.ts';
import { defaultGatewaySettings, type GatewaySettings } from '../../gateway/model/settings.ts';
import { serviceLimits } from '../limits.ts';
import type { ComposeProject, ProjectService } from '../projects/model/project.ts';
import { type DataLocation, locatedSpec } from './data-location.ts';

/** One version of a service's configuration. */
export interface ServiceVersion {
  readonly generation: number;
  readonly spec: AdmittedSpec;
  /** Run one replica on each matching node instead of a fixed number. */
  readonly isEach?: boolean;
  /**
   * The image, pinned by the digest that it had at deploy time. Null or absent if it was not
   * resolved.
   */
  readonly image?: string | null;
  /** The version that created the containers, if this one only restarted them. Default: `generation`. */
  readonly containerGeneration?: number;
  /** When all replicas of this version first became ready, in wall-clock ms. */
  readonly provenAt?: number;
}

/** The end of a replica that is not replaced. */
export interface ReplicaExit {
  readonly taskId: string;
  readonly nodeId: string | null;
  /** See `ReplicaState.slot`. */
  readonly slot: string | null;
  /** Null if the exit status was 0. */
  readonly problem: string | null;
  readonly cause?: ExitCause;
}

export interface Sleepers {
  /** Identifies the version and the isolation with which the replicas ran. */
  readonly version: string;
  readonly replicas: readonly {
    readonly id: string;
    readonly attempt: number;
    readonly nodeId: string | null;
    readonly ports: Readonly<Record<string, number>>;
  }[];
}

/** A stored service. Times are wall-clock milliseconds since 1970. */
export interface ServiceRecord extends ServiceVersion, Owned {
  /** Assigned when the service is first stored. See `servedDirectPort`. */
  readonly directPort?: number;
  /**
   * The id of the replicas' task group. A service that is recreated with the same name gets a new
   * id.
   */
  readonly id: string;
  readonly name: string;
  /** Absent if the service was not deployed from a Compose file. */
  readonly project?: ComposeProject;
  /** The service's place in its project. */
  readonly member?: ProjectService;
  /** The replicas of the current version that have exited and that `spec.restart` does not restart. */
  readonly exits?: readonly ReplicaExit[];
  readonly replicas: number;
  readonly isStopped: boolean;
  /** The version that was stopped after a restore, because the service had changed since the backup. */
  readonly outdatedGeneration?: number;
  /**
   * A version that is never rolled back automatically. One that a recovery has adopted may lack its input
   * files. One from a backup would return to the update that its restore has undone.
   */
  readonly recoveredGeneration?: number;
  /** The API request that last changed the service. New replicas are logged under this id. */
  readonly requestId?: string;
  /** The node that has the host directories to which the replicas write. See `dataNodeOf`. */
  readonly dataNode?: { readonly nodeId: string; readonly sources: readonly string[] };
  /** Set once the service has moved with its host paths. See data-location.ts. */
  readonly location?: DataLocation | undefined;
  /** The host directories that must not be created again. A deployment clears it. See created-paths.ts. */
  readonly createdPaths?: readonly string[];
  /** The volumes in the spec that Muster added for `VOLUME` paths of the image. */
  readonly imageVolumes?: readonly string[];
  /** The user has requested separate volumes for each replica. */
  readonly hasPerReplicaVolumes?: boolean;
  /** Use `gatewaySettingsOf`, which supplies the defaults. */
  readonly gateway?: GatewaySettings;
  /** The service has reached its idle timeout, and runs no replicas until a client arrives. */
  readonly isAsleep?: boolean;
  /** The replicas that ran when the service last went to sleep. See `sleepersOf`. */
  readonly sleepers?: Sleepers;
  /** Set once the only replica has written data. See data-volume.ts. */
  readonly dataVolume?: {
    readonly name: string;
    /** The replica that has written the first data. Absent after a restore. */
    readonly originId?: string;
    /** The older replicas that were still running then. */
    readonly olderIds?: readonly string[];
  };
  /** The owner has declared that the files which the replicas write are not data. */
  readonly isStateless?: boolean;
  /** Whether this version is stable: all of its replicas have been ready at the same time. */
  readonly isProven: boolean;
  /**
   * Earlier versions that became fully ready, newest first. A failed update rolls back to the
   * newest.
   */
  readonly earlier: readonly ServiceVersion[];
  /**
   * The highest version number (`generation`) used so far. It exceeds `generation` after a
   * rollback.
   */
  readonly lastGeneration: number;
  /** The last update that failed and was rolled back. */
  readonly failure: {
    readonly generation: number;
    readonly reason: string;
    readonly at: number;
    /** The replica that failed. Absent after a manual rollback. */
    readonly taskId?: string;
  } | null;
}

export function gatewaySettingsOf({ gateway }: ServiceRecord): GatewaySettings {
  // A stored record can lack the settings that were added later.
  return { ...defaultGatewaySettings, ...gateway };
}

/**
 * The spec that replicas run. The image is pinned, so all replicas match even if its tag moves. A replica
 * that writes to a shared file system needs a lease, so that it never runs beside its replacement.
 */
export function replicaSpec(service: ServiceRecord): TaskSpec {
  // The node records which image a project's service runs under its tag, so the tag stays in the name.
  const tag = service.member && service.spec.image?.replace(/@.*/, '');
  const image = tag ? service.image?.replace(/^[^@]*/, tag) : service.image;
  const located = locatedSpec(service);
  const spec = gatewaySettingsOf(service).idle_ms === null ? located : wakeable(located);
  const fenced: TaskSpec = writesToShare(spec, 'named')
    ? { ...spec, on_disconnect: 'exclusive' }
    : spec;
  const isolated = lacksIsolation(service, fenced) ? { ...fenced, host_network: false } : fenced;
  const containerId = containerIdOf(service);
  const layerId = layerIdOf(service);
  return {
    ...isolated,
    ...(image && { image }),
    ...(containerId && { container_id: containerId }),
    ...(layerId && { layer_id: layerId }),
  };
}

const containerGenerationOf = (version: ServiceVersion) =>
  version.containerGeneration ?? version.generation;

/** Identifies the containers of a project's service, which keep their files until they are re-created. */
export function containerIdOf(
  service: ServiceRecord,
  version: ServiceVersion = service,
): string | undefined {
  const { image, build, inputs, sync, setup, caches, checkpoint } = version.spec;
  // Such a container has no /work. A Compose file cannot set these fields.
  const uploads = inputs ?? version.spec.input_directories;
  const needsWork = (build ? undefined : uploads) ?? sync ?? setup ?? caches ?? checkpoint;
  if (!service.member || image === undefined || needsWork) return undefined;
  return `${service.id}-${containerGenerationOf(version)}`;
}

/** Like `containerIdOf`, for any other service with an image. */
function layerIdOf(service: ServiceRecord, version: ServiceVersion = service): string | undefined {
  if (version.spec.image === undefined || containerIdOf(service, version)) return undefined;
  return `${service.id}-${containerGenerationOf(version)}`;
}

/** The current containers, and those to which an update may still roll back. */
export function keptContainersOf(service: ServiceRecord): string[] {
  const versions = [service, ...service.earlier.slice(0, service.isProven ? 0 : 1)];
  return versions.flatMap(
    (version) => containerIdOf(service, version) ?? layerIdOf(service, version) ?? [],
  );
}

/**
 * Whether a replica with this spec could run on the host network, where clients would bypass the service's
 * sign-in or reach a restricted port. A member of a project network never runs there.
 */
export function lacksIsolation(service: ServiceRecord, replica: TaskSpec): boolean {
  if (replica.host_network === false || replica.project_network !== undefined) return false;
  return gatewaySettingsOf(service).auth !== null || hasRestrictedPort(replica);
}

/**
 * The spec for a service that scales to zero. The gateway holds the waking request until the replica is
 * ready, so the replica must not be ready before it listens, nor wait for the interval of its image's check.
 */
function wakeable(spec: TaskSpec): TaskSpec {
  const {
    disable,
    from_image: fromImage,
    start_period_ms: periodMs = 0,
    ...rest
  } = spec.health ?? {};
  if ((!disable && fromImage === undefined) || firstTcpPortName(spec) === undefined) return spec;
  const startMs = Math.max(gatewayLimits.gatewayHoldMsMax, periodMs);
  const health: TaskSpec['health'] = disable
    ? { start_ms: startMs, on_unhealthy: 'unready' }
    : { start_ms: startMs, ...rest, from_image: 'or_port' };
  return { ...spec, health };
}

/**
 * The spec for the replica with this 1-based number. Each replica gets its own volumes, because two
 * processes would corrupt shared files. The first uses the declared name, such as `data`; the
 * second uses `data.2`. A volume that is mounted only read-only is the same for all replicas.
 */
export function specForReplicaNumber(spec: TaskSpec, number: number): TaskSpec {
  if (number === 1 || spec.volumes === undefined) return spec;
  const written = writtenVolumesOf(spec);
  const volumes = volumesOf(spec).map((mount) =>
    written.includes(mount.name) ? { ...mount, name: `${mount.name}.${number}` } : mount,
  );
  return { ...spec, volumes };
}

/** The distinct specs of a service's replicas, which differ only in the names of their volumes. */
export function replicaSpecs({
  spec,
  replicas,
}: {
  readonly spec: TaskSpec;
  readonly replicas: number;
}): TaskSpec[] {
  const length = spec.volumes === undefined ? 1 : Math.max(1, replicas);
  return Array.from({ length }, (_, at) => specForReplicaNumber(spec, at + 1));
}

/**
 * Returns the node on which a service's replicas must run, because they have written to its directories.
 * Another node may share the same paths, but has different files.
 * @param placedOn The node of a running replica, which becomes the data node if there is none yet.
 */
export function dataNodeOf(service: ServiceRecord, placedOn?: string): ServiceRecord['dataNode'] {
  const { spec, isEach, dataNode } = service;
  const sources = writtenHostPathsOf(spec);
  if (isEach || sources.length === 0 || spec.requirements?.node !== undefined) return undefined;
  if (dataNode?.sources.some((source) => sources.includes(source))) return dataNode;
  return placedOn === undefined ? undefined : { nodeId: placedOn, sources };
}

/**
 * Returns the number of the replica that uses the volume `name`, given the name `volume` that the
 * spec declares. For `data`, the name `data` gives 1, `data.2` gives 2, and an unrelated name gives
 * undefined.
 */
function numberOf(volume: string, name: string): number | undefined {
  if (volume === name) return 1;
  const [, number] = name.startsWith(`${volume}.`)
    ? (/^\.([1-9]\d*)$/.exec(name.slice(volume.length)) ?? [])
    : [];
  return number === undefined ? undefined : Number(number);
}

/**
 * Returns a replica's number, which is the suffix of its volume names (see `specForReplicaNumber`).
 * Returns undefined if the task uses none of the service's volumes.
 */
export function replicaNumberOf(
  { spec, earlier }: ServiceRecord,
  task: TaskSpec,
): number | undefined {
  const names = mountedVolumesOf(earlier[0]?.spec, spec);
  const numbers = mountedVolumesOf(task).flatMap((name) =>
    names.flatMap((volume) => numberOf(volume, name) ?? []),
  );
  return numbers.length === 0 ? undefined : Math.max(...numbers);
}

/** Whether any replica uses the volume, in the current or the previous version. */
export function usesVolume(service: ServiceRecord, name: string): boolean {
  const { earlier, replicas } = service;
  const names = mountedVolumesOf(earlier[0]?.spec, locatedSpec(service));
  return names.some((volume) => (numberOf(volume, name) ?? Infinity) <= Math.max(1, replicas));
}

/** Whether the current or the previous version uses the secret. */
export function usesSecret({ spec, earlier }: ServiceRecord, name: string): boolean {
  return [spec, earlier[0]?.spec].some((each) => Object.hasOwn(each?.secrets ?? {}, name));
}

/**
 * Whether the service links to the service `name`, or would do so if the update in progress were
 * rolled back.
 */
export function usesLink({ spec, earlier, isProven }: ServiceRecord, name: string): boolean {
  const specs = isProven ? [spec] : [spec, earlier[0]?.spec];
  return specs.some((each) => Object.hasOwn(each?.links ?? {}, name));
}

/**
 * Returns the service with a new version. If the current version is stable, it becomes the rollback
 * target.
 * @param image The pinned image; see `ServiceVersion`.
 * @param keepsContainers See `containerIdOf`. By default, only a restart keeps them.
 */
export function withNewVersion(
  service: ServiceRecord,
  spec: AdmittedSpec,
  image: string | null,
  keepsContainers = isSame(service, { ...service, spec, image }),
): ServiceRecord {
  // A replica that starts beside the old one cannot have its files.
  const isStopFirst = service.member?.isStopFirst ?? service.dataVolume !== undefined;
  const isKept = keepsContainers && isStopFirst && service.replicas <= 1;
  const generation = service.lastGeneration + 1;
  return {
    ...service,
    spec,
    image,
    generation,
    containerGeneration: isKept ? containerGenerationOf(service) : generation,
    lastGeneration: generation,
    earlier: service.isProven ? withVersion(service) : service.earlier,
    isProven: false,
    isStopped: false,
    exits: [],
    failure: null,
  };
}

/**
 * Rolls back a failed update. The previous version gets its old version number (`generation`) back,
 * so its replicas that are still running count as current and are not replaced.
 */
export function rolledBack(
  service: ServiceRecord,
  reason: string,
  at: number,
  taskId?: string,
): ServiceRecord {
  const { generation } = service;
  const [before, ...earlier] = service.earlier;
  if (before === undefined) return service;
  return {
    ...service,
    ...before,
    containerGeneration: containerGenerationOf(before),
    earlier,
    isProven: true,
    exits: [],
    failure: { generation, reason, at, ...(taskId !== undefined && { taskId }) },
  };
}

/** Whether two versions have the same spec and image, as they do after a restart or a rollback. */
function isSame(a: ServiceVersion, b: ServiceVersion): boolean {
  const [one, other] = [a, b].map(({ spec, image = null }) => JSON.stringify([spec, image]));
  return one === other;
}

/**
 * Returns the service's version history with the current version added at the front. Duplicates are
 * removed, and the oldest versions are dropped to stay within the count and size limits.
 */
function withVersion(service: ServiceRecord): readonly ServiceVersion[] {
  const { generation, spec, image = null, isEach = false, provenAt, containerGeneration } = service;
  const present = {
    generation,
    spec,
    image,
    isEach,
    ...(provenAt !== undefined && { provenAt }),
    ...(containerGeneration !== undefined && { containerGeneration }),
  };
  const others = service.earlier.filter((version) => !isSame(version, present));
  const retained: ServiceVersion[] = [present];
  let bytes = JSON.stringify(spec).length;
  for (const version of others.slice(0, serviceLimits.serviceVersionsMax - 1)) {
    bytes += JSON.stringify(version.spec).length;
    if (bytes > taskLimits.specBytesMax) break;
    retained.push(version);
  }
  return retained;
}

/** The versions that the service can roll back to, newest first. */
export function earlierVersions(service: ServiceRecord): readonly ServiceVersion[] {
  return service.earlier.filter((version) => !isSame(version, service));
}

/**
 * Minimum ready time. A replica without ports has no readiness probe, so it counts as ready once it
 * has run this long.
 */
const minReadyMs = 2000;
const minReadyMsMax = 60_000;

/**
 * Milliseconds until a replica without ports counts as ready. The minimum ready time doubles with
 * each restart. Without this wait, a replica that crashes at startup would briefly count as ready,
 * and a broken update would succeed.
 * @param lacksCheck See `Readiness.lacks_check`.
 */
export function remainingMinReadyMs(
  { spec, startedAt, retries }: Pick<TaskRecord, 'spec' | 'startedAt' | 'retries'>,
  wallMs: number,
  lacksCheck = false,
): number {
  const ranMs = startedAt === null ? 0 : wallMs - startedAt;
  // A negative run time means that the clock was set back. Do not wait for it to catch up.
  if ((reportsReadiness(spec) && !spec.health?.disable && !lacksCheck) || ranMs < 0) return 0;
  return Math.max(0, backoffMs({ firstMs: minReadyMs, maxMs: minReadyMsMax }, retries) - ranMs);
}

export const serviceStates = [
  'running',
  'degraded',
  'starting',
  'updating',
  'unreachable',
  'failing',
  'sleeping',
  'stopped',
  'completed',
  'failed',
] as const;
export type ServiceState = (typeof serviceStates)[number];

/** The desired state of a service. */
export interface DesiredState {
  /** The number of the current version. Replicas of any other version are replaced. */
  readonly generation: number;
  /** The desired replica count. 0 means that the service is stopped. */
  readonly replicas: number;
  /** An update is in progress, and is rolled back if a new replica fails. */
  readonly isUpdating: boolean;
  /**
   * Replicas hold an exclusive resource, so the old replica must stop before the new one starts.
   */
  readonly isExclusive?: boolean;
  /** A new replica is created only after an old one has ended, so that it can take over its files. */
  readonly isInPlace?: boolean;
}

/** The reconciler's view of a replica: an active task in the service's group. */
export interface ReplicaState {
  readonly taskId: string;
  readonly generation: number;
  readonly state: TaskState;
  /** The replica can serve requests. */
  readonly isReady: boolean;
  /** The replica keeps running although its health check fails. */
  readonly isUnhealthy?: boolean;
  /** The replica should run the health check of its image, which has none. */
  readonly lacksCheck?: boolean;
  /** The replica has been cancelled and is stopping. */
  readonly isStopping: boolean;
  /** The replica's node is not responding. The replica is not ready, but may still be running. */
  readonly isUnreachable?: boolean;
  /** The replica is unreachable, and another one may run in its place until its node returns. */
  readonly needsSubstitute?: boolean;
  /**
   * The replica must move, because its node is draining, has been reclaimed by its owner, or has
   * more than its share of the replicas.
   */
  readonly mustMove: boolean;
  /** Number of recent unexpected exits. */
  readonly failures: number;
  /** The current attempt has overcome these failures, so they do not explain why it is not ready. */
  readonly hasRecovered?: boolean;
  /** Why the replica is not running or not ready. */
  readonly reason: string | null;
  /**
   * Identifies the replica when replicas are not interchangeable. For a service with volumes, this
   * is the replica number. Otherwise it is the id of the node that the replica runs on or is pinned
   * to. Null if the replica has neither yet.
   */
  readonly slot: string | null;
  /** Time since the task was created. */
  readonly ageMs: number;
  /**
   * For a queued replica: whether a suitable node is available and will run it once resources are
   * free.
   */
  readonly hasEligibleNode?: boolean;
}

/** The actions that move a service towards its desired state. */
interface Steps {
  /** Number of replicas of the current generation to start. */
  readonly start: number;
  /** Ids of the tasks to stop. */
  readonly stop: readonly string[];
  /** Why the update must be rolled back, or null if it can continue. */
  readonly failure: string | null;
  /** The desired state is reached, and no replica of an earlier generation remains. */
  readonly isSettled: boolean;
  /** Delay before reconciling again even if nothing changes, or Infinity. */
  readonly reconcileAfterMs: number;
}

/**
 * After a new replica has been queued this long, an old replica is stopped to free its resources.
 */
const unscheduledTimeoutMs = 30_000;

/**
 * Decides which replicas to start and stop. In a rolling update, an old replica stops only once its
 * replacement is ready, and there is at most one extra replica.
 */
export function reconcile(shape: DesiredState, tasks: readonly ReplicaState[]): Steps {
  const { generation, replicas, isUpdating, isExclusive = false, isInPlace = false } = shape;
  const live = tasks.filter(({ isStopping }) => !isStopping);
  if (replicas === 0) return { ...noSteps, stop: idsOf(live), isSettled: tasks.length === 0 };
  const isCurrent = (replica: ReplicaState) =>
    replica.generation === generation && !replica.mustMove;
  // An unreachable replica is neither counted nor stopped. If its node returns, it counts again,
  // and its younger substitute is the surplus.
  const current = live.filter((replica) => isCurrent(replica) && !replica.needsSubstitute);
  const old = live.filter((replica) => !isCurrent(replica));
  const broken = current.find(isFailing);
  if (isUpdating && broken) return { ...noSteps, failure: broken.reason ?? 'the replica exited' };

  const surplus = current
    .toSorted(compareForScaleDown)
    .slice(0, Math.max(0, current.length - replicas));
  const ready = current.filter(({ isReady }) => isReady).length - surplus.filter(isReady).length;
  const serving = old.filter(isReady);
  const unscheduled = current.find(({ state }) => state === 'queued');
  const isStuck =
    unscheduled !== undefined && (isExclusive || unscheduled.ageMs >= unscheduledTimeoutMs);
  // If a new replica cannot be scheduled, an old replica may be holding the resources that it
  // needs. Accept one ready replica fewer than desired, so that an old replica can be stopped.
  const enough = isStuck || isInPlace ? replicas - 1 : replicas;
  const spare = Math.max(0, ready + serving.length - enough);
  // Stop all old replicas that are not ready. They do not count towards availability.
  const idle = old.filter((replica) => !isReady(replica));
  const stop = [...surplus, ...idle, ...serving.slice(0, spare)];
  const counted = current.length + old.length;
  const left = counted - stop.length;
  const besideOld = left > current.length - surplus.length ? replicas + 1 - left : replicas;
  const present = tasks.filter(({ needsSubstitute }) => !needsSubstitute).length;
  const startLimit = isInPlace ? replicas - present : besideOld;
  return {
    start: Math.max(0, Math.min(replicas - current.length, startLimit)),
    stop: idsOf(stop),
    failure: null,
    isSettled: counted === replicas && ready === replicas,
    reconcileAfterMs:
      unscheduled && serving.length > 0 && !isStuck
        ? unscheduledTimeoutMs - unscheduled.ageMs
        : Infinity,
  };
}

/**
 * The positions (slots) in which a service runs one replica each. A slot is a node id for a service
 * that runs on every node, and a replica number for a service with volumes. Each slot in `here`
 * should have a replica. `away` lists offline nodes that may return, whose replicas are left alone.
 */
interface ReplicaSlots {
  readonly here: readonly string[];
  readonly away: readonly string[];
}

/**
 * Like `reconcile`, for one replica per slot (a node or a replica number). An update replaces one
 * slot at a time, and continues when the new replica is ready.
 */
export function reconcileEach(
  shape: DesiredState,
  { here, away }: ReplicaSlots,
  tasks: readonly ReplicaState[],
): Omit<Steps, 'start'> & { readonly startOn: readonly string[] } {
  const slotShape = { ...shape, replicas: Math.min(1, shape.replicas) };
  const at = (slot: string | null) => tasks.filter((replica) => replica.slot === slot);
  const hasSlot = ({ slot }: ReplicaState) => slot !== null && [...here, ...away].includes(slot);
  const stray = tasks.filter((replica) => !replica.isStopping && !hasSlot(replica));
  const isCurrent = ({ generation }: ReplicaState) => generation === shape.generation;
  // An update replaces one slot at a time, and waits for each new replica to become ready. If a new
  // replica stays queued because no node is available for it, the update moves on after a timeout.
  // If the replica is only waiting for the old one to stop, the update keeps waiting. Otherwise it
  // would stop the old replica in every slot in turn.
  const mayBeLate = ({ state, hasEligibleNode = false }: ReplicaState) =>
    state === 'queued' && !hasEligibleNode;
  const starting = here.flatMap(at).filter((replica) => {
    const isLate = mayBeLate(replica) && replica.ageMs >= unscheduledTimeoutMs;
    return isCurrent(replica) && !replica.isReady && !replica.isStopping && !isLate;
  });
  const lateMs = starting.filter(mayBeLate).map(({ ageMs }) => unscheduledTimeoutMs - ageMs);
  let isReplacing = starting.length > 0;
  const steps = here.flatMap((slot) => {
    const slotTasks = at(slot);
    const isOld = slotTasks.some((replica) => !isCurrent(replica));
    const isWaiting = isOld && !slotTasks.some(isCurrent) && isReplacing && slotShape.replicas > 0;
    if (isWaiting) {
      return [
        { slot, ...noSteps, reconcileAfterMs: Math.min(Number.POSITIVE_INFINITY, ...lateMs) },
      ];
    }
    isReplacing ||= isOld || (shape.isInPlace === true && slotTasks.length === 0);
    return [{ slot, ...reconcile(slotShape, slotTasks) }];
  });
  const failure = steps.find((step) => step.failure !== null)?.failure ?? null;
  if (failure !== null) return { ...noSteps, startOn: [], failure };
  // A version that no node can run has not become ready, so it must not count as stable.
  const lacksSlots = here.length === 0 && shape.replicas > 0;
  return {
    startOn: steps.flatMap(({ slot, start }) => (start > 0 ? [slot] : [])),
    stop: [...idsOf(stray), ...steps.flatMap(({ stop }) => stop)],
    failure: null,
    isSettled: !lacksSlots && stray.length === 0 && steps.every(({ isSettled }) => isSettled),
    reconcileAfterMs: Math.min(
      Number.POSITIVE_INFINITY,
      ...steps.map(({ reconcileAfterMs }) => reconcileAfterMs),
    ),
  };
}

export function isFailing({
  isReady,
  isUnreachable,
  isUnhealthy = false,
  failures,
  hasRecovered = false,
}: ReplicaState): boolean {
  return !isReady && !isUnreachable && ((failures > 0 && !hasRecovered) || isUnhealthy);
}

const noSteps: Steps = {
  start: 0,
  stop: [],
  failure: null,
  isSettled: false,
  reconcileAfterMs: Number.POSITIVE_INFINITY,
};

const isReady = (replica: ReplicaState) => replica.isReady;
export const isPlaced = ({ state }: ReplicaState) => state === 'assigned' || state === 'running';
const idsOf = (tasks: readonly ReplicaState[]) => tasks.map(({ taskId }) => taskId);

/** Orders replicas for scale-down: unplaced ones first, then unready ones, then the youngest. */
function compareForScaleDown(a: ReplicaState, b: ReplicaState): number {
  return (
    Number(isPlaced(a)) - Number(isPlaced(b)) ||
    Number(a.isReady) - Number(b.isReady) ||
    a.ageMs - b.ageMs
  );
}
