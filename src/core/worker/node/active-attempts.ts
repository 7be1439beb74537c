/** The worker's table of attempts, which all of its parts share. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { Readiness } from '../../../domain/tasks/outcome.ts';
import type { AttemptKey, DriverExit } from '../../../execution/ports.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { Pauses, RetainedParts } from '../../task-files/ports/attempt-directories.ts';
import { canRestartLocally } from '../model/local-restart.ts';
import type { Attempt } from './attempt-hook.ts';
import { TransferTimer } from './transfer-timer.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** The I/O state of an attempt, from its assignment until it is retired. */
export interface ActiveAttempt {
  assignment: Assignment;
  directory: string | null;
  /** The last readiness that a hook has reported. */
  readiness: Readiness | null;
  /** Whether gateways may send requests to the attempt. For `starting`, see `servesWhileStarting`. */
  serving: 'no' | 'starting' | 'ready';
  /** Whether the attempt is saved for a restart once it has been launched. */
  isRestartable: boolean;
  readonly timer: TransferTimer;
  /** Aborted to cancel the launch before the process has started. */
  readonly abort: AbortController;
  /** Aborted when the task's command exits or the worker stops. */
  readonly finished: AbortController;
  /** Aborted to stop waiting for uploads. Null until the process has exited. */
  uploadAbort: AbortController | null;
  readonly ended: PromiseWithResolvers<void>;
  /** The files to keep when the attempt is retired. */
  retained: RetainedParts;
  /** When the first process started, on the monotonic clock. This may predate the current daemon. */
  startedMs: number;
  /** Whether this daemon is preparing the attempt, and the driver has accepted none of its commands. */
  isUnlaunched: boolean;
  /** Whether this daemon is preparing the attempt, and has not launched the task's own command. */
  isRecallable: boolean;
  /** The last of the attempt's commands that has started. */
  started: 'none' | 'init' | 'main';
  pauses: Pauses;
  /** Serialises pause and resume operations. */
  pausing: Promise<void>;
  resumeHealthChecks?: (() => void) | undefined;
  /** Receives the exit of an init command. Null unless such a command is the attempt's process. */
  onInitExit: ((exit: DriverExit) => void) | null;
}

type Deps = Pick<WorkerDeps, 'clock' | 'log' | 'send' | 'onServingChanged'>;

/** Holds at most one attempt of each task. */
export class ActiveAttempts {
  readonly #deps: Deps;
  readonly #attempts = new Map<string, ActiveAttempt>();
  #lastActivityAt: number | null = null;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  track(assignment: Assignment): ActiveAttempt {
    const attempt: ActiveAttempt = {
      assignment,
      directory: null,
      readiness: null,
      serving: 'no',
      isRestartable: canRestartLocally(assignment.spec),
      timer: new TransferTimer(this.#deps.clock),
      abort: new AbortController(),
      finished: new AbortController(),
      uploadAbort: null,
      ended: Promise.withResolvers<void>(),
      retained: { output: !assignment.isNodeJob, work: false },
      startedMs: this.#deps.clock.now(),
      isUnlaunched: false,
      isRecallable: false,
      started: 'none',
      pauses: { totalMs: 0, ranMs: null },
      pausing: Promise.resolve(),
      onInitExit: null,
    };
    this.#attempts.set(assignment.taskId, attempt);
    return attempt;
  }

  delete(taskId: string): void {
    this.#attempts.delete(taskId);
  }

  values(): Iterable<ActiveAttempt> {
    return this.#attempts.values();
  }

  /** The task's attempt, whatever its number. */
  ofTask(taskId: string): ActiveAttempt | undefined {
    return this.#attempts.get(taskId);
  }

  find(key: AttemptKey): ActiveAttempt | undefined {
    const attempt = this.#attempts.get(key.taskId);
    return attempt?.assignment.attempt === key.attempt ? attempt : undefined;
  }

  /** The directory of an attempt whose process has started and that is not retired yet. */
  directoryOf(key: AttemptKey): string | undefined {
    const { directory = null, started = 'none' } = this.find(key) ?? {};
    return started !== 'none' && directory !== null ? directory : undefined;
  }

  /** When an attempt was last launched or last ended, as wall-clock time in ms. */
  get lastActivityAt(): number | null {
    return this.#lastActivityAt;
  }

  recordActivity(): void {
    this.#lastActivityAt = this.#deps.clock.wallNow();
  }

  setServing(attempt: ActiveAttempt, serving: ActiveAttempt['serving']): void {
    if (attempt.serving === serving) return;
    attempt.serving = serving;
    this.#deps.onServingChanged();
  }

  /** The attempt as hooks see it. */
  viewOf({ assignment, timer, ended }: ActiveAttempt, directory: string): Attempt {
    const reportProgress = (message: string) => this.sendProgress(assignment, { message });
    return { assignment, directory, timer, ended: ended.promise, reportProgress };
  }

  sendProgress(
    { taskId, attempt }: AttemptKey,
    progress: Pick<DataOf<'task_progress'>, 'message' | 'readiness'>,
  ): void {
    const data = { task_id: taskId, attempt, ...progress };
    this.#deps.send({ message_type: 'task_progress', data });
  }

  /** Logs an unexpected error in one attempt, so that it does not affect the others. */
  logErrors(key: AttemptKey, work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) => {
      const { message, details } = toMusterError(error);
      this.#deps.log.error('unexpected error in an attempt', {
        ...logFieldsOf(this.find(key)?.assignment ?? key),
        message,
        details,
      });
    });
  }
}

export function keyOf({ taskId, attempt }: AttemptKey): AttemptKey {
  return { taskId, attempt };
}

export function logFieldsOf({
  taskId,
  attempt,
  requestId,
  trace,
}: AttemptKey & Partial<Assignment>) {
  return {
    ...(requestId !== undefined && { requestId }),
    taskId,
    attempt,
    ...(trace && { traceId: trace.traceId }),
  };
}
