/** Recognises the function workers of a program, and defines the reports that the program sends. */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';

export const programIdPattern = /^[0-9a-f]{16}$/;

/** A program sends a report at this interval while it has workers. */
export const reportIntervalMs = 1000;
export const functionLengthMax = 100;
/** The number of tasks with a program's name that are searched for its workers, newest first. */
export const workersReadMax = 500;

/** One line of JSON. The counts cover all calls of the process. */
export interface ProgramReport {
  /** The function that the program has called last. */
  readonly function: string;
  readonly calls_done: number;
  /** Null if an input has no length. */
  readonly calls_total: number | null;
}

/** The reason of the workers that the controller cancels because their program's connection has closed. */
export const programEndedReason = 'its program has ended';

/** Returns the id that a client library gives to all function workers of one process. */
export function programOf({ spec, group }: Pick<TaskRecord, 'spec' | 'group'>): string | undefined {
  const id = spec.env?.['MUSTER_PROGRAM'];
  return group === null && id !== undefined && programIdPattern.test(id) ? id : undefined;
}

/** Returns undefined if the line is not a report. */
export function parseReport(line: string): ProgramReport | undefined {
  const isCount = (value: unknown): value is number =>
    Number.isSafeInteger(value) && Number(value) >= 0;
  try {
    // Each field is checked before use.
    const fields = JSON.parse(line) as Record<string, unknown>;
    const { function: name, calls_done: done, calls_total: total } = fields;
    if (typeof name !== 'string' || !isCount(done) || !(total === null || isCount(total)))
      return undefined;
    return { function: name.slice(0, functionLengthMax), calls_done: done, calls_total: total };
  } catch {
    return undefined;
  }
}

/** A program cancels the workers that it no longer needs, so that state has the lowest precedence. */
const precedence: readonly TaskState[] = [
  'running',
  'assigned',
  'queued',
  'pending',
  'failed',
  'timeout',
  'completed',
  'cancelled',
];

/** Returns the first of the workers whose state stands for the whole program. */
export function leadingWorker<Worker extends { readonly state: TaskState }>(
  workers: readonly Worker[],
): Worker {
  return workers.reduce((a, b) =>
    precedence.indexOf(b.state) < precedence.indexOf(a.state) ? b : a,
  );
}

interface WorkerTimes {
  readonly started_at: string | null;
  readonly ended_at: string | null;
}

/** Returns when the first worker started and, once all have ended, the time until the last one did. */
export function runTimeOf(workers: readonly WorkerTimes[]) {
  const [startedAt = null] = workers.flatMap((one) => one.started_at ?? []).toSorted();
  const ends = workers.flatMap((one) => (one.ended_at === null ? [] : Date.parse(one.ended_at)));
  const hasRun = startedAt !== null && ends.length === workers.length;
  return {
    started_at: startedAt,
    execution_ms: hasRun ? Math.max(...ends) - Date.parse(startedAt) : null,
  };
}

/** Returns a text such as `120 of 400 calls`. */
export function callsText({
  calls_done: done,
  calls_total: total,
}: Omit<ProgramReport, 'function'>): string {
  const format = (count: number) => count.toLocaleString('en');
  const noun = (total ?? done) === 1 ? 'call' : 'calls';
  return total === null ? `${format(done)} ${noun}` : `${format(done)} of ${format(total)} ${noun}`;
}
