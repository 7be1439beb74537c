/**
 * The state of a schedule, and the rules that decide when a run starts, is skipped or replaces
 * another.
 */

import { Cron } from 'croner';
import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import type { BatchSummary } from '../../../domain/tasks/outcome.ts';
import type { missedRuns, overlaps } from '../../../domain/tasks/schedule-options.ts';
import { isTerminal, type TaskState } from '../../../domain/tasks/states.ts';
import { counted } from '../../../lib/counted-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { isoTime } from '../../../lib/wall-time.ts';

/** The stored definition of a recurring task. Times are wall-clock ms since 1970. */
export interface ScheduleRecord extends Owned {
  readonly id: string;
  readonly spec: AdmittedSpec;
  /**
   * A five-field cron expression (minute, hour, day, month, weekday), or a macro such as `@daily`.
   */
  readonly cron: string;
  /** The time zone of the cron expression, such as `Europe/Berlin`. */
  readonly zone: string;
  readonly overlap: (typeof overlaps)[number];
  readonly missed: (typeof missedRuns)[number];
  readonly isPaused: boolean;
}

/**
 * Returns the next task of a schedule with `copy_of`, or undefined if the service is stopped or gone. While
 * an operation on its data has stopped the service, the run is `held`.
 */
export type CopyOfService = (schedule: ScheduleRecord) => AdmittedSpec | 'held' | undefined;

/** The progress of a schedule. It is updated in the same commit as the schedule's tasks. */
export interface ScheduleProgress {
  /** When the next run is due, or null if that has yet to be computed. */
  readonly nextAt: number | null;
  readonly runs: number;
  readonly skipped: number;
  readonly last: { readonly taskId: string; readonly state: TaskState } | null;
  /** When the task of `last` was created. */
  readonly lastAt?: number;
  /** The runs that have become due since the last success, whether they started or were skipped. */
  readonly owed?: { readonly sinceAt: number; readonly runs: number } | undefined;
  /** The last run that failed or timed out, until a later one succeeds. */
  readonly failedTaskId?: string | undefined;
  /** The number of items that have failed in that run, if it was a batch that ran to its end. */
  readonly failedItems?: number | undefined;
  /** That run has failed in more ways than the run before it, which had failed too. */
  readonly hasWorsened?: boolean | undefined;
}

/**
 * A stored due time is corrected only if it is this much later than the recomputed one. When
 * daylight saving time repeats an hour, a run that has already happened appears to be due again.
 */
const dstShiftMsMax = 2 * 3_600_000;

export const neverRun: ScheduleProgress = { nextAt: null, runs: 0, skipped: 0, last: null };

/** A run that is at most this late does not count as missed. */
const lateToleranceMs = 60_000;

/**
 * Returns the first due time after `afterMs` in wall-clock ms, or null if there is none. A daily
 * run happens exactly once on a day with a daylight saving change.
 * @throws INVALID_ARGUMENT if the cron expression or the time zone is invalid.
 */
export function nextRun({ cron, zone }: Pick<ScheduleRecord, 'cron' | 'zone'>, afterMs: number) {
  try {
    const pattern = new Cron(cron, { mode: '5-part', paused: true, timezone: zone });
    return pattern.nextRun(new Date(afterMs))?.getTime() ?? null;
  } catch (error) {
    const isZone = error instanceof Error && error.message.includes('timezone');
    throw new MusterError(
      'INVALID_ARGUMENT',
      isZone ? 'unknown time zone' : 'invalid cron expression',
      isZone
        ? { details: zone, suggestion: 'use a name such as Europe/Berlin or UTC' }
        : {
            details: cron,
            suggestion:
              "use the fields minute, hour, day, month and weekday: '0 3 * * *' runs daily at 03:00",
          },
    );
  }
}

/** The decision for one schedule at the current time. */
export interface DueRun {
  readonly isStarted: boolean;
  /** Whether the active runs must be cancelled. */
  readonly isReplacing: boolean;
  readonly progress: ScheduleProgress;
}

/** Decides whether a run starts now. `isRunning` means that an earlier run has not ended. */
export function dueRun(
  schedule: ScheduleRecord,
  progress: ScheduleProgress,
  wallMs: number,
  isRunning: boolean,
): DueRun {
  const { nextAt, runs, skipped } = progress;
  const idle = { isStarted: false, isReplacing: false };
  if (schedule.isPaused)
    return { ...idle, progress: { ...progress, nextAt: null, owed: undefined } };
  if (nextAt !== null && nextAt > wallMs) {
    // Correct a due time that was computed while the clock was ahead. Otherwise the schedule would
    // not run until that distant time.
    const due = nextRun(schedule, wallMs);
    const isWrong = due !== null && nextAt - due > dstShiftMsMax;
    return { ...idle, progress: isWrong ? { ...progress, nextAt: due } : progress };
  }
  const next = { ...progress, nextAt: nextRun(schedule, wallMs) };
  if (nextAt === null) return { ...idle, progress: next };
  const owed = { sinceAt: progress.owed?.sinceAt ?? nextAt, runs: (progress.owed?.runs ?? 0) + 1 };
  const isMissed = wallMs - nextAt > lateToleranceMs && schedule.missed === 'skip';
  if (isMissed || (isRunning && schedule.overlap === 'skip')) {
    return { ...idle, progress: { ...next, owed, skipped: skipped + 1 } };
  }
  const isReplacing = isRunning && schedule.overlap === 'replace';
  return { isStarted: true, isReplacing, progress: { ...next, owed, runs: runs + 1 } };
}

/** Records a change of state of one of the schedule's tasks. `run` counts from 1. */
export function withRunState(
  progress: ScheduleProgress,
  run: number,
  taskId: string,
  state: TaskState,
  batch?: BatchSummary,
): ScheduleProgress {
  const next = run === progress.runs ? { ...progress, last: { taskId, state } } : progress;
  // With overlapping runs, an older one can end last.
  if (run < progress.runs && progress.last && isTerminal(progress.last.state)) return next;
  const { failedItems: before, hasWorsened: _, ...rest } = next;
  if (state === 'completed') return { ...rest, owed: undefined, failedTaskId: undefined };
  if ((state !== 'failed' && state !== 'timeout') || taskId === progress.failedTaskId) return next;
  const hasWorsened = before !== undefined && (batch === undefined || batch.failed > before);
  return {
    ...rest,
    failedTaskId: taskId,
    ...(batch && { failedItems: batch.failed }),
    ...(hasWorsened && { hasWorsened }),
  };
}

/** How long a due run may wait, or be skipped, before that counts as a problem. The same as for backups. */
const overdueMs = 6 * 3_600_000;

/** Describes why the schedule's latest due run has not succeeded. Null if it has, or is still on time. */
export function problemOf(
  { id, isPaused }: ScheduleRecord,
  { last, owed, failedTaskId, failedItems }: ScheduleProgress,
  wallMs: number,
): string | null {
  if (isPaused) return null;
  const failure = failedItems ? `${counted(failedItems, 'item')} of its last run` : 'its last run';
  if (failedTaskId !== undefined) return `${failure} failed; see: muster logs ${failedTaskId}`;
  if (owed === undefined || wallMs - owed.sinceAt < overdueMs) return null;
  // A long run is late only once the next one is due.
  if (owed.runs === 1 && last?.state === 'running') return null;
  const next = last && !isTerminal(last.state) ? `why ${last.taskId}` : `schedules show ${id}`;
  return `a run has been due since ${isoTime(owed.sinceAt)}; see: muster ${next}`;
}

/** A schedule for `status` and the alerts. */
export interface ScheduleHealth {
  readonly id: string;
  readonly name: string;
  /** See `problemOf`. */
  readonly problem: string | null;
  /** The run that has added failures to a lasting problem, whose alert would hide them. */
  readonly worsenedIn?: string | undefined;
}
