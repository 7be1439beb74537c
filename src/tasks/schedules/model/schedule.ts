import { Cron } from 'croner';
import { MusterError } from '../../../lib/errors.ts';
import type { TaskSpec } from '../../model/spec.ts';
import type { TaskState } from '../../model/states.ts';

/** What becomes of a run while the one before goes on: it is left out, or runs too, or takes its place. */
export const overlaps = ['skip', 'allow', 'replace'] as const;
/** What becomes of runs that were due while no controller ran: one for all of them, or none. */
export const missedRuns = ['run', 'skip'] as const;

/** A task that is started again and again, as people want it. Times are wall-clock ms since 1970. */
export interface ScheduleRecord {
  readonly id: string;
  readonly owner: string;
  readonly createdAt: number;
  readonly spec: TaskSpec;
  /** Minute, hour, day, month, weekday; or `@daily` and the like. */
  readonly cron: string;
  /** In which it is what these say, e.g. `Europe/Berlin`. */
  readonly zone: string;
  readonly overlap: (typeof overlaps)[number];
  readonly missed: (typeof missedRuns)[number];
  readonly isPaused: boolean;
}

/** How far it is: changes in the same commit as its tasks. */
export interface ScheduleProgress {
  /** Null: it is to be found out. */
  readonly nextAt: number | null;
  readonly runs: number;
  readonly skipped: number;
  readonly last: { readonly taskId: string; readonly state: TaskState } | null;
}

/** Within a repeated hour a run that was there seems due again. */
const summerTimeMsMax = 2 * 3_600_000;

export const neverRun: ScheduleProgress = { nextAt: null, runs: 0, skipped: 0, last: null };

/** So late a run still counts as in time. */
const inTimeMs = 60_000;

/**
 * When a schedule is due next after this moment, wall-clock ms; null: never. An hour that a change of the
 * clock leaves out or repeats costs no run that is due once a day, and adds none. Throws INVALID_ARGUMENT.
 */
export function nextRun({ cron, zone }: Pick<ScheduleRecord, 'cron' | 'zone'>, afterMs: number) {
  try {
    const pattern = new Cron(cron, { mode: '5-part', paused: true, timezone: zone });
    return pattern.nextRun(new Date(afterMs))?.getTime() ?? null;
  } catch (error) {
    const isZone = error instanceof Error && error.message.includes('timezone');
    throw new MusterError(
      'INVALID_ARGUMENT',
      isZone ? 'there is no such time zone' : 'the schedule cannot be read',
      isZone
        ? { details: zone, suggestion: 'write it like Europe/Berlin, or UTC' }
        : {
            details: cron,
            suggestion: "write minute, hour, day, month, weekday: '0 3 * * *' is at 3 every day",
          },
    );
  }
}

/** What is due now. */
export interface DueRun {
  readonly isStarted: boolean;
  /** The runs before it are to end. */
  readonly isReplacing: boolean;
  readonly progress: ScheduleProgress;
}

/** @param isRunning a run before has not ended */
export function dueRun(
  schedule: ScheduleRecord,
  progress: ScheduleProgress,
  wallMs: number,
  isRunning: boolean,
): DueRun {
  const { nextAt, runs, skipped } = progress;
  const idle = { isStarted: false, isReplacing: false };
  if (schedule.isPaused) return { ...idle, progress: { ...progress, nextAt: null } };
  if (nextAt !== null && nextAt > wallMs) {
    // It was found out while the clock was ahead: else nothing would run until the clock is there again.
    const due = nextRun(schedule, wallMs);
    const isWrong = due !== null && nextAt - due > summerTimeMsMax;
    return { ...idle, progress: isWrong ? { ...progress, nextAt: due } : progress };
  }
  const next = { ...progress, nextAt: nextRun(schedule, wallMs) };
  if (nextAt === null) return { ...idle, progress: next };
  const isMissed = wallMs - nextAt > inTimeMs && schedule.missed === 'skip';
  if (isMissed || (isRunning && schedule.overlap === 'skip')) {
    return { ...idle, progress: { ...next, skipped: skipped + 1 } };
  }
  const isReplacing = isRunning && schedule.overlap === 'replace';
  return { isStarted: true, isReplacing, progress: { ...next, runs: runs + 1 } };
}
