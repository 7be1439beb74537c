import type { Call } from '../../accounts/controller/audit.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime, isoTimeOrNull } from '../../lib/wall-time.ts';
import { type KnownCaller, requireRole } from '../../platform/http/api/caller.ts';
import { type Operations, pageOf } from '../../platform/http/api/endpoint.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
  refuseTooMany,
  type Step,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { Queue, ReconcileResult, Reconciler, WhatChanged } from '../controller/queue.ts';
import type { TaskOperations } from '../controller/tasks.ts';
import type { Dispatcher } from '../model/scheduler/dispatcher.ts';
import type { Batch } from '../model/scheduler/outbox.ts';
import type { TaskSpec } from '../model/spec.ts';
import { isTerminal } from '../model/states.ts';
import type { Moment } from '../model/timing.ts';
import type { schedules as endpoints, ScheduleView } from './api.ts';
import {
  dueRun,
  neverRun,
  nextRun,
  type ScheduleProgress,
  type ScheduleRecord,
} from './model/schedule.ts';

/** The number of the last schedule, under its only name. */
const lastNumber = 'last';
/** The wall clock may be set meanwhile. */
const lookMsMax = 60_000;

/** Tasks that start again and again. As with groups, what people want stands apart from how far it is. */
export class Schedules implements Reconciler {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #wake: () => void;
  readonly #schedules = new Collection<ScheduleRecord>('schedules');
  readonly #progress = new Collection<ScheduleProgress>('schedule-progress');
  readonly #numbers = new Collection<number>('schedule-numbers');
  /** When one is due next, wall-clock ms. */
  #nextAt = Number.NEGATIVE_INFINITY;
  /** When that was found out, by the same clock. */
  #lookedAt = Number.NEGATIVE_INFINITY;

  /** @param wake has the queue decide anew */
  constructor(store: Store, clock: Clock, wake: () => void) {
    this.#store = store;
    this.#clock = clock;
    this.#wake = wake;
  }

  async start(): Promise<void> {
    for (const all of [this.#schedules, this.#progress, this.#numbers]) await all.load(this.#store);
  }

  get all(): readonly ScheduleRecord[] {
    return this.#schedules.all().map(([, schedule]) => schedule);
  }

  find(id: string): ScheduleRecord | undefined {
    return this.#schedules.get(id);
  }

  progressOf({ id }: Pick<ScheduleRecord, 'id'>): ScheduleProgress {
    return this.#progress.get(id) ?? neverRun;
  }

  /** Hashes of the files that its tasks need. */
  neededFiles(): readonly string[] {
    return this.all.flatMap(({ spec }) => (spec.inputs ?? []).map(({ sha256 }) => sha256));
  }

  /** Gives it an id. */
  async add(schedule: Omit<ScheduleRecord, 'id'>, commit: AuditedCommit): Promise<ScheduleRecord> {
    const number = (this.#numbers.get(lastNumber) ?? 0) + 1;
    const id = `s${number}`;
    const added = { ...schedule, id };
    const steps = [this.#numbers.put(lastNumber, number), this.#schedules.put(id, added)];
    await this.#change(commit.saying({ subject: id }), steps);
    return added;
  }

  async save(schedule: ScheduleRecord, commit: AuditedCommit): Promise<ScheduleRecord> {
    await this.#change(commit, [this.#schedules.put(schedule.id, schedule)]);
    return schedule;
  }

  /** Its next run is due now; those after it are when they always were. Rejects with CONFLICT. */
  async runNow(schedule: ScheduleRecord, commit: AuditedCommit): Promise<void> {
    const before = this.progressOf(schedule);
    const goesOn = before.last !== null && !isTerminal(before.last.state);
    if (schedule.isPaused) throw notNow(schedule, null);
    if (goesOn && schedule.overlap === 'skip') throw notNow(schedule, before.last.taskId);
    const progress = { ...before, nextAt: this.#clock.wallNow() };
    await this.#change(commit, [this.#progress.put(schedule.id, progress)]);
  }

  async remove({ id }: ScheduleRecord, commit: AuditedCommit): Promise<void> {
    await this.#change(commit, [this.#schedules.delete(id), this.#progress.delete(id)]);
  }

  async #change(commit: AuditedCommit, steps: readonly Step[]): Promise<void> {
    await commit.commit(this.#store, [], steps);
    this.#nextAt = Number.NEGATIVE_INFINITY;
    this.#wake();
  }

  /** On the monotonic clock. */
  wakeAt(): number {
    if (this.#schedules.size === 0) return Number.POSITIVE_INFINITY;
    const leftMs = Math.max(0, this.#nextAt - this.#clock.wallNow());
    return this.#clock.now() + Math.min(leftMs, lookMsMax);
  }

  reconcile(at: Moment, tasks: Dispatcher, { places }: WhatChanged): ReconcileResult {
    const steered: ReconcileResult = { start: [], stop: [], steps: [] };
    // What was found out while the clock was ahead may be wrong, also before this controller began.
    const isSure = Number.isFinite(this.#lookedAt) && this.#lookedAt <= at.wallMs;
    if (this.#nextAt > at.wallMs && isSure) return steered;
    this.#lookedAt = at.wallMs;
    this.#nextAt = Number.POSITIVE_INFINITY;
    for (const schedule of this.all) {
      const { id, owner, spec } = schedule;
      const before = this.progressOf(schedule);
      // To find out when one is due takes milliseconds, and there may be a thousand.
      if (isSure && before.nextAt !== null && before.nextAt > at.wallMs && !schedule.isPaused) {
        this.#nextAt = Math.min(this.#nextAt, before.nextAt);
        continue;
      }
      const all = tasks.membersOf(id);
      const members = all.filter(({ record }) => record.cancelReason === null);
      // Where its owner has no place left in the queue, one run at a time is all there is.
      const isFull = all.length > 0 && places.take(owner, spec, 1) === 0;
      const { isStarted, isReplacing, progress } = dueRun(
        isFull ? { ...schedule, overlap: 'skip' } : schedule,
        before,
        at.wallMs,
        isFull || members.length > 0,
      );
      const reason = 'its schedule has started it anew';
      if (isReplacing) {
        steered.stop.push(...members.map(({ record }) => ({ taskId: record.id, reason })));
      }
      if (isStarted) steered.start.push({ owner, spec, group: { id, generation: progress.runs } });
      if (progress !== before) steered.steps.push(this.#progress.put(id, progress));
      this.#nextAt = Math.min(this.#nextAt, progress.nextAt ?? Number.POSITIVE_INFINITY);
    }
    return steered;
  }

  /** Notes how the last run does, in the commit that stores it. */
  counted(_at: Moment, { inserts, updates }: Batch): readonly Step[] {
    if (this.#schedules.size === 0) return [];
    return [...inserts, ...updates].flatMap(({ id: taskId, group, state }) => {
      const schedule = group && this.find(group.id);
      if (!schedule) return [];
      const progress = this.progressOf(schedule);
      if (group.generation !== progress.runs) return [];
      return [this.#progress.put(schedule.id, { ...progress, last: { taskId, state } })];
    });
  }
}

/** What people do with schedules. */
export function scheduleOperations(deps: {
  readonly schedules: Schedules;
  readonly tasks: TaskOperations;
  readonly clock: Clock;
  readonly queue: Pick<Queue, 'refuseImpossible' | 'refuseFull' | 'decided'>;
}): Operations<typeof endpoints, Call> {
  const { schedules, tasks, clock, queue } = deps;
  const view = (schedule: ScheduleRecord) =>
    viewOf(schedule, schedules.progressOf(schedule), clock.wallNow());
  const findToHandle = (caller: KnownCaller, id: string): ScheduleRecord => {
    const named = schedules.all.filter(({ spec }) => spec.name === id);
    const own = named.findLast((schedule) => tasks.isOwner(caller, schedule));
    const schedule = schedules.find(id.toLowerCase()) ?? own ?? named.at(-1);
    const names = schedules.all.flatMap(({ spec }) => spec.name ?? []);
    if (schedule === undefined) throw noSuch('schedule', id, names);
    if (!tasks.isOwner(caller, schedule)) requireRole(caller, 'operator');
    return schedule;
  };
  const pause = async (id: string, isPaused: boolean, { caller, commit }: Call) => {
    const schedule = findToHandle(caller, id);
    if (!isPaused) tasks.checkLinks(caller, schedule.spec);
    return view(await schedules.save({ ...schedule, isPaused }, commit));
  };
  return {
    list: (page) => {
      const { items, total } = pageOf(schedules.all, page);
      return { items: items.map(view), total };
    },
    create: async (wanted, { caller, commit }) => {
      const { cron, zone = 'UTC', overlap = 'skip', missed = 'run' } = wanted;
      // The schema's own type, which only the wire makes read-only: a copy is ours.
      const spec = structuredClone(wanted.spec as TaskSpec);
      const createdAt = clock.wallNow();
      if (nextRun({ cron, zone }, createdAt) === null) throw neverDue(cron);
      const once = (['after', 'start_at', 'stdin'] as const).find((field) => spec[field]);
      if (once !== undefined) throw onlyOnce(once);
      await tasks.check(spec);
      tasks.refuseForeign(caller, spec);
      queue.refuseImpossible(spec);
      refuseTooMany('schedules', schedules.all, caller.principal.actor, limits.schedulesMax);
      const state = { overlap, missed, isPaused: false };
      const about = { owner: caller.principal.actor, createdAt, spec, cron, zone, ...state };
      return view(await schedules.add(about, commit));
    },
    pause: ({ id }, call) => pause(id, true, call),
    resume: ({ id }, call) => pause(id, false, call),
    run: async ({ id }, { caller, commit }) => {
      const schedule = findToHandle(caller, id);
      tasks.checkLinks(caller, schedule.spec);
      queue.refuseFull(schedule.owner, schedule.spec);
      await schedules.runNow(schedule, commit);
      // Whoever asks wants to follow what has begun.
      await queue.decided();
      return view(schedule);
    },
    remove: async ({ id }, { caller, commit }) => {
      const schedule = findToHandle(caller, id);
      const seen = view(schedule);
      await schedules.remove(schedule, commit);
      return seen;
    },
  };
}

function viewOf(
  schedule: ScheduleRecord,
  { nextAt, runs, skipped, last }: ScheduleProgress,
  wallNow: number,
): ScheduleView {
  const { id, spec, cron, zone, overlap, missed, owner } = schedule;
  return {
    id,
    cron,
    zone,
    overlap,
    missed,
    owner,
    runs,
    skipped,
    name: spec.name ?? null,
    is_paused: schedule.isPaused,
    next_at: isoTimeOrNull(schedule.isPaused ? null : (nextAt ?? nextRun(schedule, wallNow))),
    last_task_id: last?.taskId ?? null,
    last_state: last?.state ?? null,
    command: spec.command,
    created_at: isoTime(schedule.createdAt),
  };
}

/** @param taskId the run that goes on; null: there is none */
function notNow({ id }: ScheduleRecord, taskId: string | null): MusterError {
  return taskId === null
    ? new MusterError('CONFLICT', 'the schedule is paused', {
        suggestion: `go on with it first: muster schedules resume ${id}`,
      })
    : new MusterError('CONFLICT', 'the run before goes on', {
        details: `task ${taskId}; this schedule has one at a time`,
        suggestion: `wait for it, or end it: muster tasks cancel ${taskId}`,
      });
}

function neverDue(cron: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'this time never comes', { details: cron });
}

function onlyOnce(field: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'a schedule cannot have this', {
    details: `${field} is for a task that starts once`,
  });
}
