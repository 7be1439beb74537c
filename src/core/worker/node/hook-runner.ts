/** Calls the attempt hooks in order, and applies the error rules of each step. See attempt-hook.ts. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Ending } from '../../scheduler/attempt-result.ts';
import type { UnfinishedAttempt } from '../../task-files/ports/attempt-directories.ts';
import type {
  Attempt,
  AttemptHook,
  ExitedAttempt,
  LiveAttempt,
  Prepared,
  PreparingAttempt,
  Reservation,
  StartedAttempt,
} from './attempt-hook.ts';
import type { AttemptReport } from './attempt-report.ts';
import { throwIfAborted } from './waiting.ts';

export class HookRunner {
  readonly #hooks: readonly AttemptHook[];
  readonly #log: Log;

  constructor(hooks: readonly AttemptHook[], log: Log) {
    this.#hooks = hooks;
    this.#log = log;
  }

  async reserve(assigned: Assignment, reservation: Reservation): Promise<Assignment> {
    let assignment = assigned;
    for (const hook of this.#hooks)
      if (hook.reserve) assignment = await hook.reserve(assignment, reservation);
    return assignment;
  }

  /**
   * Calls no further hook once the attempt is to be stopped, and rejects instead.
   * @param isDetached Whether the task's command will no longer be launched. The remaining hooks are skipped.
   */
  async prepare(
    attempt: PreparingAttempt,
    initial: Prepared,
    isDetached = () => false,
  ): Promise<Prepared> {
    let prepared = initial;
    for (const hook of this.#hooks) {
      if (!hook.prepare || isDetached()) continue;
      throwIfAborted(attempt.abort);
      prepared = { ...prepared, ...(await hook.prepare(attempt, prepared)) };
    }
    return prepared;
  }

  launched(attempt: LiveAttempt): void {
    this.#notify(attempt, (hook) => hook.launched?.(attempt));
  }

  async adopt(attempt: Attempt, found: UnfinishedAttempt): Promise<void> {
    for (const hook of this.#hooks) await hook.adopt?.(attempt, found);
  }

  started(attempt: StartedAttempt): void {
    this.#notify(attempt, (hook) => hook.started?.(attempt));
  }

  /** Returns the work of the hooks that have any. None of the promises rejects. */
  stopping(attempt: Attempt, ending: Ending): readonly Promise<unknown>[] {
    return this.#hooks.flatMap(
      (hook) =>
        hook
          .stopping?.(attempt, ending)
          ?.catch((error: unknown) => this.#logFailure(hook, attempt, error)) ?? [],
    );
  }

  /** Never rejects, because a failing hook must not lose the result. */
  async exited(attempt: ExitedAttempt, initial: AttemptReport): Promise<AttemptReport> {
    let report = initial;
    for (const hook of this.#hooks) {
      try {
        if (hook.exited) report = await hook.exited(attempt, report);
      } catch (error) {
        this.#logFailure(hook, attempt, error);
      }
    }
    return report;
  }

  /** Skips an attempt that has finished, because nothing would end the work that a hook starts. */
  #notify(attempt: LiveAttempt, call: (hook: AttemptHook) => void): void {
    if (attempt.finished.aborted) return;
    for (const hook of this.#hooks) {
      try {
        call(hook);
      } catch (error) {
        this.#logFailure(hook, attempt, error);
      }
    }
  }

  #logFailure({ name }: AttemptHook, { assignment }: Attempt, error: unknown): void {
    const { taskId, attempt } = assignment;
    const problem = toMusterError(error).message;
    this.#log.warn('an attempt hook failed', { hook: name, taskId, attempt, problem });
  }
}
