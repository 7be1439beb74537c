/** The schedule reconciler, which starts recurring tasks. */

import type { Actor, Authoriser } from '../../../cluster/access/controller.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../../domain/tasks/timing.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Batch } from '../../scheduler/outbox.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import type { ReconcileChanges, ReconcileResult, Reconciler } from '../controller/reconciler.ts';
import {
  type CopyOfService,
  dueRun,
  neverRun,
  problemOf,
  type ScheduleHealth,
  type ScheduleProgress,
  type ScheduleRecord,
  withRunState,
} from './model.ts';

/** Key of the only document in `schedule-numbers`, which holds the last schedule number issued. */
const lastNumberKey = 'last';
/** Maximum sleep between checks, because the wall clock may be adjusted in the meantime. */
const pollMsMax = 60_000;
const heldPollMs = 1000;

/**
 * Starts tasks on cron schedules. As with job arrays, the definition (`ScheduleRecord`) is stored
 * separately from the progress (`ScheduleProgress`).
 */
export class Schedules implements Reconciler {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #wake: () => void;
  readonly #copyFor: CopyOfService | undefined;
  readonly #schedules = new Collection<ScheduleRecord>('schedules');
  readonly #progress = new Collection<ScheduleProgress>('schedule-progress');
  readonly #numbers = new Collection<number>('schedule-numbers');
  /** The earliest time at which any schedule is due, in wall-clock ms. */
  #nextAt = Number.NEGATIVE_INFINITY;
  /** When `#nextAt` was computed, in wall-clock ms. */
  #computedAt = Number.NEGATIVE_INFINITY;

  /** @param wake Schedules a tick of the queue. */
  constructor(store: Store, clock: Clock, wake: () => void, copyFor?: CopyOfService) {
    this.#store = store;
    this.#clock = clock;
    this.#wake = wake;
    this.#copyFor = copyFor;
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

  health(): readonly ScheduleHealth[] {
    return this.all.map((schedule) => {
      const progress = this.progressOf(schedule);
      const problem = problemOf(schedule, progress, this.#clock.wallNow());
      return {
        id: schedule.id,
        name: schedule.spec.name ?? schedule.id,
        problem,
        ...(problem && progress.hasWorsened && { worsenedIn: progress.failedTaskId }),
      };
    });
  }

  /** Returns the hashes of the input files that the schedules need. */
  neededFiles(): readonly string[] {
    return this.all.flatMap(({ spec }) => blobsOf(spec).map(({ sha256 }) => sha256));
  }

  /** Assigns an id and stores the schedule. */
  async add(schedule: Omit<ScheduleRecord, 'id'>, commit: AuditedCommit): Promise<ScheduleRecord> {
    const number = (this.#numbers.get(lastNumberKey) ?? 0) + 1;
    const id = `s${number}`;
    const added = { ...schedule, id };
    const steps = [this.#numbers.put(lastNumberKey, number), this.#schedules.put(id, added)];
    await this.#change(commit.withAuditFields({ subject: id }), steps);
    return added;
  }

  async save(schedule: ScheduleRecord, commit: AuditedCommit): Promise<ScheduleRecord> {
    const { id, cron, zone } = schedule;
    const steps = [this.#schedules.put(id, schedule)];
    if (this.find(id)?.cron !== cron || this.find(id)?.zone !== zone)
      steps.push(this.#progress.put(id, { ...this.progressOf(schedule), nextAt: null }));
    await this.#change(commit, steps);
    return schedule;
  }

  /**
   * Makes a run due now, without moving later runs. Rejects with CONFLICT if the schedule is
   * paused, or if a run is still active and the overlap policy is `skip`.
   */
  async runNow(schedule: ScheduleRecord, commit: AuditedCommit): Promise<void> {
    const before = this.progressOf(schedule);
    const isActive = before.last !== null && !isTerminal(before.last.state);
    if (schedule.isPaused) throw cannotRunNow(schedule, null);
    if (isActive && schedule.overlap === 'skip') throw cannotRunNow(schedule, before.last.taskId);
    const { copy_of: service } = schedule.spec;
    if (!this.#specOf(schedule))
      throw new MusterError('CONFLICT', `the service ${service} is stopped or was removed`, {
        suggestion: `run muster start ${service}, or muster schedules remove ${schedule.id}`,
      });
    const progress = { ...before, nextAt: this.#clock.wallNow() };
    await this.#change(commit, [this.#progress.put(schedule.id, progress)]);
  }

  async remove({ id }: ScheduleRecord, commit: AuditedCommit): Promise<void> {
    await this.#change(commit, [this.#schedules.delete(id), this.#progress.delete(id)]);
  }

  #specOf(schedule: ScheduleRecord) {
    return schedule.spec.copy_of === undefined ? schedule.spec : this.#copyFor?.(schedule);
  }

  async #change(commit: AuditedCommit, steps: readonly Step[]): Promise<void> {
    await commit.commit(this.#store, [], steps);
    this.#nextAt = Number.NEGATIVE_INFINITY;
    this.#wake();
  }

  /** Returns the monotonic time of the next check. */
  wakeAt(): number {
    if (this.#schedules.size === 0) return Number.POSITIVE_INFINITY;
    const leftMs = Math.max(0, this.#nextAt - this.#clock.wallNow());
    return this.#clock.now() + Math.min(leftMs, pollMsMax);
  }

  reconcile(at: Moment, tasks: DispatcherView, { slotBudget }: ReconcileChanges): ReconcileResult {
    const result: ReconcileResult = { start: [], stop: [], steps: [] };
    // Recompute the due times after a restart or if the clock was set back, because they may have
    // been computed while the clock was ahead.
    const isCacheValid = Number.isFinite(this.#computedAt) && this.#computedAt <= at.wallMs;
    if (this.#nextAt > at.wallMs && isCacheValid) return result;
    this.#computedAt = at.wallMs;
    this.#nextAt = Number.POSITIVE_INFINITY;
    for (const schedule of this.all) {
      const { id, owner } = schedule;
      const before = this.progressOf(schedule);
      // Reuse the stored due time if possible. Computing one takes milliseconds, and there may be a
      // thousand schedules.
      if (
        isCacheValid &&
        before.nextAt !== null &&
        before.nextAt > at.wallMs &&
        !schedule.isPaused
      ) {
        this.#nextAt = Math.min(this.#nextAt, before.nextAt);
        continue;
      }
      const all = tasks.tasksInGroup(id);
      const active = all.filter(({ record }) => record.cancelReason === null);
      const spec = this.#specOf(schedule);
      if (spec === 'held') {
        this.#nextAt = Math.min(this.#nextAt, at.wallMs + heldPollMs);
        continue;
      }
      // If the owner has no free queue slots, allow only one run at a time.
      // A batch also waits for a cancelled run, which may still be writing to its directory.
      const isBlocked =
        !spec ||
        (all.length > 0 &&
          (spec.share_batch !== undefined || slotBudget.take(owner, spec, 1) === 0));
      const { isStarted, isReplacing, progress } = dueRun(
        isBlocked ? { ...schedule, overlap: 'skip' } : schedule,
        before,
        at.wallMs,
        isBlocked || active.length > 0,
      );
      const reason = 'replaced by the next run of its schedule';
      if (isReplacing) {
        result.stop.push(...active.map(({ record }) => ({ taskId: record.id, reason })));
      }
      if (isStarted && spec)
        result.start.push({
          owner,
          spec,
          group: { kind: 'schedule', id, generation: progress.runs },
        });
      if (progress !== before) result.steps.push(this.#progress.put(id, progress));
      this.#nextAt = Math.min(this.#nextAt, progress.nextAt ?? Number.POSITIVE_INFINITY);
    }
    return result;
  }

  /** Records the state of each schedule's latest run, in the commit that stores the task. */
  stepsForBatch(_at: Moment, { inserts, updates }: Batch): readonly Step[] {
    if (this.#schedules.size === 0) return [];
    const changed = new Map<string, ScheduleProgress>();
    for (const { id: taskId, group, state, createdAt, outcome } of [...inserts, ...updates]) {
      if (!group || !this.find(group.id)) continue;
      const before = changed.get(group.id) ?? this.progressOf(group);
      const progress = withRunState(before, group.generation, taskId, state, outcome?.batch);
      const time = progress.last?.taskId === taskId && { lastAt: createdAt };
      if (progress !== before) changed.set(group.id, { ...progress, ...time });
    }
    return [...changed].map(([id, progress]) => this.#progress.put(id, progress));
  }
}

/** A name means the caller's own schedule first, and then a granted one. Throws NOT_FOUND. */
export function findSchedule(
  {
    schedules,
    access,
  }: { readonly schedules: Pick<Schedules, 'all' | 'find'>; readonly access: Authoriser },
  caller: Actor,
  text: string,
): ScheduleRecord {
  const named = schedules.all.filter(({ spec }) => spec.name === text);
  const schedule =
    schedules.find(text.toLowerCase()) ??
    named.findLast((it) => access.owns(caller, it)) ??
    named.findLast((it) => access.hasScheduleGrant(caller, it)) ??
    named.at(-1);
  if (schedule !== undefined) return schedule;
  throw noSuch(
    'schedule',
    text,
    schedules.all.flatMap(({ spec }) => spec.name ?? []),
  );
}

/**
 * Returns the error for a manual run. `taskId` is the active run, or null if the schedule is
 * paused.
 */
function cannotRunNow({ id }: ScheduleRecord, taskId: string | null): MusterError {
  return taskId === null
    ? new MusterError('CONFLICT', 'the schedule is paused', {
        suggestion: `resume the schedule first: muster schedules resume ${id}`,
      })
    : new MusterError('CONFLICT', 'the previous run is still active', {
        details: `task ${taskId} has not ended, and this schedule allows one run at a time`,
        suggestion: `wait for the task, or cancel it: muster tasks cancel ${taskId}`,
      });
}
