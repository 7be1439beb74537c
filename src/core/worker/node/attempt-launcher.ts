/** Takes an assigned attempt through its `reserve` and `prepare` hooks to the launch of its command. */

import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { hostMountsOf, mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import type { DriverCapabilities } from '../../../execution/ports.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { isolationOf } from '../model/attempt-isolation.ts';
import { fetchedValues, reusableValues } from '../model/local-restart.ts';
import { type ActiveAttempt, type ActiveAttempts, keyOf, logFieldsOf } from './active-attempts.ts';
import { InitFailure, type Prepared } from './attempt-hook.ts';
import type { CommandLauncher } from './command-launcher.ts';
import type { DirectoryCreator } from './directory-creator.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import type { HookRunner } from './hook-runner.ts';
import type { OutcomeCollector } from './outcome-collector.ts';
import type { SavedReplicas } from './saved-replicas.ts';
import type { WorkerDeps } from './worker-deps.ts';

type Deps = Pick<WorkerDeps, 'directories' | 'housekeeping' | 'log'>;

interface Parts {
  readonly attempts: Pick<ActiveAttempts, 'track' | 'find' | 'values' | 'recordActivity'>;
  readonly loop: Pick<ExecutorLoop, 'executor'>;
  readonly hooks: Pick<HookRunner, 'reserve' | 'prepare' | 'launched'>;
  readonly saved: Pick<SavedReplicas, 'find' | 'save'>;
  readonly creator: Pick<DirectoryCreator, 'create'>;
  readonly commands: Pick<CommandLauncher, 'launcherOf'>;
  readonly outcomes: Pick<OutcomeCollector, 'initFailed' | 'launchFailed'>;
  readonly capabilities: () => DriverCapabilities | null;
}

export class AttemptLauncher {
  readonly #deps: Deps;
  readonly #attempts: Parts['attempts'];
  readonly #loop: Parts['loop'];
  readonly #hooks: Parts['hooks'];
  readonly #saved: Parts['saved'];
  readonly #creator: Parts['creator'];
  readonly #commands: Parts['commands'];
  readonly #outcomes: Parts['outcomes'];
  readonly #capabilities: Parts['capabilities'];

  constructor(deps: Deps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
    this.#loop = parts.loop;
    this.#hooks = parts.hooks;
    this.#saved = parts.saved;
    this.#creator = parts.creator;
    this.#commands = parts.commands;
    this.#outcomes = parts.outcomes;
    this.#capabilities = parts.capabilities;
  }

  async launch(assigned: Assignment, restarts = 0): Promise<void> {
    const { log } = this.#deps;
    const { taskId, spec } = assigned;
    if (restarts > 0) {
      const fields = { name: spec.name, taskId, attempt: assigned.attempt, restarts };
      log.info('restarting a replica without the controller', fields);
    } else log[assigned.bundle ? 'debug' : 'info']('starting an attempt', logFieldsOf(assigned));
    this.#attempts.recordActivity();
    const saved = this.#saved.find(assigned);
    const { directory: earlierDirectory = null } = this.#attempts.find(assigned) ?? {};
    const attempt = this.#attempts.track(saved?.assignment ?? assigned);
    attempt.directory = earlierDirectory;
    attempt.isUnlaunched = restarts === 0;
    attempt.isRecallable = restarts === 0;
    try {
      const kept = spec.container_id
        ? await this.#deps.housekeeping.containerLevel(spec.container_id)
        : null;
      const { isolationLevel, network } = isolationOf(this.#capabilities(), assigned, kept);
      const reused = reusableValues(saved, isolationLevel);
      const others = () =>
        [...this.#attempts.values()].filter((it) => it !== attempt).map((it) => it.assignment);
      attempt.assignment = await this.#hooks.reserve(attempt.assignment, { network, others });
      // The files of the run before the sleep would be in the way when this one is retired.
      if (saved?.isAsleep && earlierDirectory === null)
        await this.#deps.directories.delete(keyOf(assigned));
      attempt.directory = await this.#creator.create(attempt.assignment);
      const prepared = await this.#prepareAndLaunch(
        attempt,
        attempt.directory,
        isolationLevel,
        reused,
      );
      if (!attempt.isRestartable) return;
      const { omitted, users } = attempt.assignment.hostPaths ?? {};
      this.#saved.save({
        ...fetchedValues(prepared),
        assignment: {
          ...attempt.assignment,
          existingVolumes: mountedVolumesOf(spec),
          hostPaths: {
            existing: hostMountsOf(spec).map(({ source }) => source),
            ...(omitted && { omitted }),
            ...(users && { users }),
          },
        },
        isolationLevel,
        restarts,
      });
    } catch (error) {
      if (error instanceof InitFailure) await this.#outcomes.initFailed(attempt, error);
      else this.#outcomes.launchFailed(attempt.assignment, toMusterError(error));
    }
  }

  /** Runs the `prepare` hooks, and then launches the task's command. */
  async #prepareAndLaunch(
    attempt: ActiveAttempt,
    directory: string,
    isolationLevel: IsolationLevel,
    reused: Prepared,
  ): Promise<Prepared> {
    const { preparing, launch } = this.#commands.launcherOf(attempt, directory, isolationLevel);
    const isDetached = () => this.#loop.executor?.isDetached(attempt.assignment) ?? false;
    const prepared = await this.#hooks.prepare(preparing, reused, isDetached);
    await launch(attempt.assignment.spec, prepared);
    this.#hooks.launched({ ...preparing, finished: attempt.finished.signal });
    return prepared;
  }
}
