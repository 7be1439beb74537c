import { limits } from '../../lib/limits.ts';
import type { TaskRecord } from '../../tasks/model/records.ts';
import type { TaskSpec } from '../../tasks/model/spec.ts';
import type { TaskState } from '../../tasks/model/states.ts';
import type { ComposeProject } from '../compose/model/project.ts';

/** What a service runs since some time. */
export interface ServiceVersion {
  readonly generation: number;
  readonly spec: TaskSpec;
  /** One on each machine that matches, instead of a number. */
  readonly isEach?: boolean;
  /** Its image by digest: what the name meant when it was deployed. Null or absent: nobody has said it. */
  readonly image?: string | null;
  /** When all of its replicas were ready first, wall-clock ms. */
  readonly provenAt?: number;
}

/** One service as the store keeps it. Times are wall-clock milliseconds since 1970. */
export interface ServiceRecord extends ServiceVersion {
  /** Of its group: a later service of the same name is another one. */
  readonly id: string;
  readonly name: string;
  readonly owner: string;
  /** Absent if the service was not deployed from a Compose file, or predates project tracking. */
  readonly project?: ComposeProject;
  readonly createdAt: number;
  readonly replicas: number;
  readonly isStopped: boolean;
  /** All of its replicas were ready with this spec at some time. */
  readonly isProven: boolean;
  /** What worked before, the newest first: a change that does not work goes back to that. */
  readonly earlier: readonly ServiceVersion[];
  /** The highest that any of its tasks had. */
  readonly lastGeneration: number;
  /** The last change that did not work and was taken back. */
  readonly failure: {
    readonly generation: number;
    readonly reason: string;
    readonly at: number;
  } | null;
}

/** What its replicas run: all the same, wherever they are and whatever its tag means meanwhile. */
export function replicaSpec({ spec, image }: ServiceVersion): TaskSpec {
  return image ? { ...spec, image } : spec;
}

/**
 * Its replicas are numbered where they have volumes, since two programs on the same files would destroy
 * them: each has volumes of its own. Those of the first have the names that were said; `data.2` is that of
 * the second.
 */
export function specOfNumbered(spec: TaskSpec, number: number): TaskSpec {
  if (number === 1 || spec.volumes === undefined) return spec;
  const volumes = Object.entries(spec.volumes).map(([name, path]) => {
    return [`${name}.${number}`, path] as const;
  });
  return { ...spec, volumes: Object.fromEntries(volumes) };
}

/** Which replica a volume of that name belongs to; undefined: to none. */
function numberOf(volume: string, name: string): number | undefined {
  if (volume === name) return 1;
  const [, number] = name.startsWith(`${volume}.`)
    ? (/^\.([1-9]\d*)$/.exec(name.slice(volume.length)) ?? [])
    : [];
  return number === undefined ? undefined : Number(number);
}

/** The number of a task among the replicas, by its volumes; undefined: they are of none. */
export function numberAmong({ spec, earlier }: ServiceRecord, task: TaskSpec): number | undefined {
  const names = Object.keys({ ...earlier[0]?.spec.volumes, ...spec.volumes });
  const numbers = Object.keys(task.volumes ?? {}).flatMap((name) =>
    names.flatMap((volume) => numberOf(volume, name) ?? []),
  );
  return numbers[0];
}

/** Does one of its replicas, or what it goes back to, have a volume of that name? */
export function usesVolume({ spec, earlier, replicas }: ServiceRecord, name: string): boolean {
  const names = Object.keys({ ...earlier[0]?.spec.volumes, ...spec.volumes });
  return names.some((volume) => (numberOf(volume, name) ?? Infinity) <= Math.max(1, replicas));
}

/** The same of a secret. */
export function usesSecret({ spec, earlier }: ServiceRecord, name: string): boolean {
  return [spec, earlier[0]?.spec].some((each) => Object.hasOwn(each?.secrets ?? {}, name));
}

/** Whether it links to that service, now or after the automatic rollback of an update in progress. */
export function usesLink({ spec, earlier, isProven }: ServiceRecord, name: string): boolean {
  const specs = isProven ? [spec] : [spec, earlier[0]?.spec];
  return specs.some((each) => Object.hasOwn(each?.links ?? {}, name));
}

/**
 * Another spec from now on. What worked until now is what it goes back to.
 * @param image as in `ServiceVersion`
 */
export function changed(
  service: ServiceRecord,
  spec: TaskSpec,
  image: string | null,
): ServiceRecord {
  const generation = service.lastGeneration + 1;
  return {
    ...service,
    spec,
    image,
    generation,
    lastGeneration: generation,
    earlier: service.isProven ? withVersion(service) : service.earlier,
    isProven: false,
    isStopped: false,
    failure: null,
  };
}

/** The change does not work: what was before is what it should be again, and may still run. */
export function takenBack(service: ServiceRecord, reason: string, at: number): ServiceRecord {
  const { generation } = service;
  const [before, ...earlier] = service.earlier;
  if (before === undefined) return service;
  return {
    ...service,
    ...before,
    earlier,
    isProven: true,
    failure: { generation, reason, at },
  };
}

/** A restart, or the way back, makes no other version of what was there: its spec is the same text. */
function isSame(a: ServiceVersion, b: ServiceVersion): boolean {
  const [one, other] = [a, b].map(({ spec, image = null }) => JSON.stringify([spec, image]));
  return one === other;
}

/** Its earlier versions, and the present one, as far as they are kept. */
function withVersion(service: ServiceRecord): readonly ServiceVersion[] {
  const { generation, spec, image = null, isEach = false, provenAt } = service;
  const present = { generation, spec, image, isEach, ...(provenAt !== undefined && { provenAt }) };
  const others = service.earlier.filter((version) => !isSame(version, present));
  const kept: ServiceVersion[] = [present];
  let bytes = JSON.stringify(spec).length;
  for (const version of others.slice(0, limits.serviceVersionsMax - 1)) {
    bytes += JSON.stringify(version.spec).length;
    if (bytes > limits.specBytesMax) break;
    kept.push(version);
  }
  return kept;
}

/** What it can go back to, the newest first. */
export function earlierVersions(service: ServiceRecord): readonly ServiceVersion[] {
  return service.earlier.filter((version) => !isSame(version, service));
}

/** As it was stored by a version of Muster that kept one version only. */
export function readService(stored: unknown): ServiceRecord {
  // Written by `Services`, of this version or of an earlier one.
  const { before, ...service } = stored as ServiceRecord & {
    readonly before?: ServiceVersion | null;
  };
  return before === undefined ? service : { ...service, earlier: before === null ? [] : [before] };
}

/** Who listens nowhere can be asked nothing: it counts as ready once it has run for so long. */
const steadyMs = 2000;
const steadyMsMax = 60_000;

/**
 * How long a replica still has to run until it counts as ready, with no port to ask: the longer, the more
 * often it has ended by itself. Else one that ends at once would be ready for a moment, and its change would
 * count as a success.
 */
export function steadyInMs(
  { spec, startedAt, retries }: Pick<TaskRecord, 'spec' | 'startedAt' | 'retries'>,
  wallMs: number,
): number {
  const ranMs = startedAt === null ? 0 : wallMs - startedAt;
  // Whoever has set the clock back does not wait for it.
  if (spec.ports !== undefined || ranMs < 0) return 0;
  return Math.max(0, Math.min(steadyMsMax, steadyMs * 2 ** Math.min(retries, 10)) - ranMs);
}

/** How many replicas there should be, and how many can be used. */
export interface ServiceCount {
  readonly name: string;
  readonly replicas: number;
  readonly ready: number;
}

export const serviceStates = ['running', 'starting', 'updating', 'failing', 'stopped'] as const;
export type ServiceState = (typeof serviceStates)[number];

/** How it stands with a service, and why. */
export function stateOf(
  service: ServiceRecord,
  members: readonly GroupMember[],
): { readonly state: ServiceState; readonly reason: string | null; readonly ready: number } {
  const ready = members.filter(({ isReady }) => isReady).length;
  const stopped = service.isStopped || service.replicas === 0;
  if (stopped) {
    const ending = members.length === 0 ? null : `${members.length} of it are still ending`;
    return { state: 'stopped', reason: ending, ready };
  }
  const present = members.filter(({ generation }) => generation === service.generation);
  const failing = present.find(({ isReady, failures }) => !isReady && failures > 0);
  if (failing) return { state: 'failing', reason: failing.reason, ready };
  if (members.length > present.length && !service.isProven) {
    return { state: 'updating', reason: 'its replicas are being replaced', ready };
  }
  if (ready >= service.replicas) return { state: 'running', reason: null, ready };
  const waiting = present.find(({ isReady, reason }) => !isReady && reason !== null);
  return { state: 'starting', reason: waiting?.reason ?? null, ready };
}

/** What a service is to be now. */
interface ServiceShape {
  /** Of its spec: members of another one are to be replaced. */
  readonly generation: number;
  /** How many there should be; 0: it is stopped. */
  readonly replicas: number;
  /** It is being changed: what was before comes back if the new one does not work. */
  readonly isUpdating: boolean;
  /** A member uses what no other can use at the same time: an old one ends before a new one starts. */
  readonly isExclusive?: boolean;
}

/** A task of a group that has not ended, as far as it counts here. */
export interface GroupMember {
  readonly taskId: string;
  readonly generation: number;
  readonly state: TaskState;
  /** It can be used now. */
  readonly isReady: boolean;
  /** It was told to end. */
  readonly isEnding: boolean;
  /** Its node is to be free of it: drained, or wanted back by its owner. */
  readonly isLeaving: boolean;
  /** Times that it has ended by itself, lately. */
  readonly failures: number;
  /** Why it does not run, or is not ready. */
  readonly reason: string | null;
  /** Id of the machine for which it was made, or on which it is; null: none yet. */
  readonly home: string | null;
  /** Since it was made. */
  readonly ageMs: number;
  /** Of one that waits: the machine that it needs is there, and will have it as soon as there is room. */
  readonly hasPlace?: boolean;
}

/** What is to be done now for a group to become what it should be. */
interface Steps {
  /** New members of the present generation. */
  readonly start: number;
  /** Tasks that are to end. */
  readonly stop: readonly string[];
  /** Why the update is to be taken back; null: it is not. */
  readonly failure: string | null;
  /** All is as it should be, and nothing of an earlier generation is left. */
  readonly isSettled: boolean;
  /** When to look again though nothing has changed; Infinity: not at all. */
  readonly againMs: number;
}

/** A new member that finds no place for so long may need that of an old one. */
const placelessMs = 30_000;

/**
 * Which members of a service start and stop now. An old one stops only when a new one is ready in its place,
 * so that as many serve as should; there is never more than one too many.
 */
export function reconcile(shape: ServiceShape, members: readonly GroupMember[]): Steps {
  const { generation, replicas, isUpdating, isExclusive = false } = shape;
  const live = members.filter(({ isEnding }) => !isEnding);
  if (replicas === 0) return { ...nothing, stop: idsOf(live), isSettled: members.length === 0 };
  const isCurrent = (member: GroupMember) => member.generation === generation && !member.isLeaving;
  const current = live.filter(isCurrent);
  const old = live.filter((member) => !isCurrent(member));
  const broken = current.find(({ isReady, failures }) => !isReady && failures > 0);
  if (isUpdating && broken) return { ...nothing, failure: broken.reason ?? 'it ended' };

  const surplus = current.toSorted(leastUseful).slice(0, Math.max(0, current.length - replicas));
  const ready = current.filter(({ isReady }) => isReady).length - surplus.filter(isReady).length;
  const serving = old.filter(isReady);
  const placeless = current.find(({ state }) => state === 'queued');
  const isStuck = placeless !== undefined && (isExclusive || placeless.ageMs >= placelessMs);
  // One less for a while, where there is no room for one more.
  const enough = isStuck ? replicas - 1 : replicas;
  const spare = Math.max(0, ready + serving.length - enough);
  // Who does not serve is nobody's loss.
  const idle = old.filter((member) => !isReady(member));
  const stop = [...surplus, ...idle, ...serving.slice(0, spare)];
  const left = live.length - stop.length;
  const room = left > current.length - surplus.length ? replicas + 1 - left : replicas;
  return {
    start: Math.max(0, Math.min(replicas - current.length, room)),
    stop: idsOf(stop),
    failure: null,
    isSettled: live.length === replicas && ready === replicas,
    againMs: placeless && serving.length > 0 && !isStuck ? placelessMs - placeless.ageMs : Infinity,
  };
}

/** Machines on which a service is to have a replica, and those that may come back with theirs. */
export interface Places {
  readonly here: readonly string[];
  readonly away: readonly string[];
}

/**
 * As `steer`, for one member on each machine. They are replaced on one machine after the other: on the next
 * one when the one before can be used.
 */
export function reconcileEach(
  shape: ServiceShape,
  { here, away }: Places,
  members: readonly GroupMember[],
): Omit<Steps, 'start'> & { readonly startOn: readonly string[] } {
  const own = { ...shape, replicas: Math.min(1, shape.replicas) };
  const at = (home: string | null) => members.filter((member) => member.home === home);
  const isPlaced = ({ home }: GroupMember) => home !== null && [...here, ...away].includes(home);
  const stray = members.filter((member) => !member.isEnding && !isPlaced(member));
  const isCurrent = ({ generation }: GroupMember) => generation === shape.generation;
  // Whoever has no place for long, since its machine is away, holds up nobody. Who only waits for the one
  // before it to end does: else the next would be taken down meanwhile, and at last all.
  const mayBeLate = ({ state, hasPlace = false }: GroupMember) => state === 'queued' && !hasPlace;
  const coming = here.flatMap(at).filter((member) => {
    const isLate = mayBeLate(member) && member.ageMs >= placelessMs;
    return isCurrent(member) && !member.isReady && !member.isEnding && !isLate;
  });
  const lateMs = coming.filter(mayBeLate).map(({ ageMs }) => placelessMs - ageMs);
  let isReplacing = coming.length > 0;
  const steps = here.flatMap((home) => {
    const there = at(home);
    const isOld = there.some((member) => !isCurrent(member));
    const isWaiting = isOld && !there.some(isCurrent) && isReplacing && own.replicas > 0;
    if (isWaiting) {
      return [{ home, ...nothing, againMs: Math.min(Number.POSITIVE_INFINITY, ...lateMs) }];
    }
    isReplacing ||= isOld;
    return [{ home, ...reconcile(own, there) }];
  });
  const failure = steps.find((step) => step.failure !== null)?.failure ?? null;
  if (failure !== null) return { ...nothing, startOn: [], failure };
  return {
    startOn: steps.flatMap(({ home, start }) => (start > 0 ? [home] : [])),
    stop: [...idsOf(stray), ...steps.flatMap(({ stop }) => stop)],
    failure: null,
    isSettled: stray.length === 0 && steps.every(({ isSettled }) => isSettled),
    againMs: Math.min(Number.POSITIVE_INFINITY, ...steps.map(({ againMs }) => againMs)),
  };
}

const nothing: Steps = {
  start: 0,
  stop: [],
  failure: null,
  isSettled: false,
  againMs: Number.POSITIVE_INFINITY,
};

const isReady = (member: GroupMember) => member.isReady;
const idsOf = (members: readonly GroupMember[]) => members.map(({ taskId }) => taskId);

/** Those that do not serve first, then the youngest. */
function leastUseful(a: GroupMember, b: GroupMember): number {
  return Number(a.isReady) - Number(b.isReady) || a.ageMs - b.ageMs;
}
