/** Takes over the attempts and the saved replicas of a previous daemon. */

import type { AttemptKey } from '../../../execution/ports.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { UnfinishedAttempt } from '../../task-files/ports/attempt-directories.ts';
import type { SavedReplica } from '../model/local-restart.ts';
import { type ActiveAttempts, keyOf } from './active-attempts.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import type { HookRunner } from './hook-runner.ts';
import type { OutcomeCollector } from './outcome-collector.ts';
import type { SavedReplicas } from './saved-replicas.ts';
import type { WorkerDeps } from './worker-deps.ts';

type Deps = Pick<WorkerDeps, 'directories' | 'driver'>;

interface Parts {
  readonly attempts: Pick<ActiveAttempts, 'track' | 'find' | 'ofTask' | 'viewOf' | 'setServing'>;
  readonly loop: Pick<ExecutorLoop, 'handle'>;
  readonly hooks: Pick<HookRunner, 'adopt'>;
  readonly saved: Pick<SavedReplicas, 'find' | 'remove'>;
  readonly outcomes: Pick<OutcomeCollector, 'launchFailed'>;
}

export class Adoption {
  readonly #deps: Deps;
  readonly #attempts: Parts['attempts'];
  readonly #loop: Parts['loop'];
  readonly #hooks: Parts['hooks'];
  readonly #saved: Parts['saved'];
  readonly #outcomes: Parts['outcomes'];

  constructor(deps: Deps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
    this.#loop = parts.loop;
    this.#hooks = parts.hooks;
    this.#saved = parts.saved;
    this.#outcomes = parts.outcomes;
  }

  /** @param all Every attempt that the previous daemon has left, in any order. */
  async adopt(found: UnfinishedAttempt, all: readonly UnfinishedAttempt[]): Promise<void> {
    const { directories, driver } = this.#deps;
    // The next attempt of a task starts while the directory of the ended one is still being retired.
    if (all.some((other) => supersedes(other.assignment, found.assignment)))
      return await directories.retire(keyOf(found.assignment), { output: true, work: false });
    const { directory, pauses, ending } = found;
    const { extendedTimeoutMs } = pauses;
    const assignment = { ...found.assignment, ...(extendedTimeoutMs && { extendedTimeoutMs }) };
    const attempt = this.#attempts.track(assignment);
    attempt.directory = directory;
    attempt.pauses = pauses;
    // Keep the routes of an adopted attempt until a hook reports its readiness.
    attempt.serving = 'ready';
    const saved = this.#saved.find(assignment);
    this.#loop.handle({
      type: 'adopted',
      assignment,
      ...(saved && !saved.isAsleep && { restarts: saved.restarts }),
      ...(ending && { ending }),
    });
    const refusal = assignment.isNodeJob
      ? new MusterError('UNAVAILABLE', 'the daemon restarted during a job of the node')
      : await this.#hooks
          .adopt(this.#attempts.viewOf(attempt, directory), found)
          .then(() => null, toMusterError);
    if (refusal) {
      attempt.serving = 'no';
      // As for an init command, the exit of this process is not the task's result.
      attempt.onInitExit = () => this.#outcomes.launchFailed(assignment, refusal);
    }
    let reason = 'the daemon stopped before the process was started';
    try {
      if ((await driver.adopt(assignment, directory, assignment.bundle)) === 'running')
        return refusal ? await driver.signal(assignment, 'SIGKILL') : undefined;
    } catch (error) {
      reason = `the attempt could not be adopted after a daemon restart: ${toMusterError(error).message}`;
    }
    this.#attempts.setServing(attempt, 'no');
    attempt.ended.resolve();
    this.#loop.handle({
      type: 'unprepared',
      ...keyOf(assignment),
      reason,
      lost: true,
      isGivenBack: found.isUnstarted === true && assignment.bundle !== undefined,
    });
  }

  /** Adopts a saved replica if its attempt directory, which is never synced, was lost in a power cut. */
  adoptWithoutDirectory({ assignment, restarts }: SavedReplica): void {
    const { taskId, attempt } = assignment;
    if (this.#attempts.find(assignment)) return;
    if (this.#attempts.ofTask(taskId)) return this.#saved.remove(assignment);
    this.#attempts.track(assignment).ended.resolve();
    this.#loop.handle({ type: 'adopted', assignment, restarts });
    this.#loop.handle({
      type: 'unprepared',
      taskId,
      attempt,
      reason: 'the machine was restarted',
      lost: true,
    });
  }
}

function supersedes(newer: AttemptKey, older: AttemptKey): boolean {
  return newer.taskId === older.taskId && newer.attempt > older.attempt;
}
