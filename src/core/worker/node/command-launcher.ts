/** Launches the commands of an attempt with the driver: its init commands, and then the task's own. */

import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { givenBack } from '../../../execution/model/bundle-queue.ts';
import type { DriverCapabilities, DriverExit } from '../../../execution/ports.ts';
import { RecentResults } from '../../../lib/recent-results.ts';
import { networkOf } from '../model/attempt-isolation.ts';
import type { ActiveAttempt, ActiveAttempts } from './active-attempts.ts';
import type { Prepared, PreparingAttempt } from './attempt-hook.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import type { LaunchMounts } from './launch-mounts.ts';
import { launchSpecOf } from './launch-spec.ts';
import { throwIfAborted } from './waiting.ts';
import type { WorkerDeps } from './worker-deps.ts';

interface Launcher {
  readonly preparing: PreparingAttempt;
  readonly launch: (spec: TaskSpec, fetched: Prepared) => Promise<void>;
}

interface Parts {
  readonly attempts: Pick<ActiveAttempts, 'viewOf'>;
  readonly loop: Pick<ExecutorLoop, 'executor'>;
  readonly capabilities: () => DriverCapabilities | null;
}

export class CommandLauncher {
  readonly #deps: WorkerDeps;
  readonly #attempts: Parts['attempts'];
  readonly #loop: Parts['loop'];
  readonly #capabilities: Parts['capabilities'];
  readonly #recentMounts: RecentResults<LaunchMounts>;

  constructor(deps: WorkerDeps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
    this.#loop = parts.loop;
    this.#capabilities = parts.capabilities;
    this.#recentMounts = new RecentResults(deps.clock, taskLimits.bundleWaitMsMax);
  }

  get confinesTasks(): boolean {
    const capabilities = this.#capabilities();
    return (
      capabilities?.canConfine === true && this.#deps.lend(capabilities).policy.is_confined === true
    );
  }

  /** Returns the attempt as `prepare` steps see it, and the function that launches one of its commands. */
  launcherOf(attempt: ActiveAttempt, directory: string, isolationLevel: IsolationLevel): Launcher {
    const { driver, clock } = this.#deps;
    const { assignment } = attempt;
    const abort = attempt.abort.signal;
    const launch = async (spec: TaskSpec, fetched: Prepared) => {
      throwIfAborted(abort);
      const settings = await launchSpecOf(this.#deps, {
        directory,
        isolationLevel,
        isConfined: isolationLevel === 'limits' && this.confinesTasks,
        fetched,
        assignment: { ...assignment, spec },
        recentMounts: this.#recentMounts,
        network: networkOf(this.#capabilities(), spec, isolationLevel),
        leaseLeftMs: () => this.#loop.executor?.leaseLeftMs(clock.now(), assignment) ?? 0,
      });
      throwIfAborted(abort);
      if (this.#loop.executor?.isDetached(assignment)) throw givenBack();
      if (assignment.bundle && attempt.isUnlaunched && this.#loop.executor?.isClosed)
        throw givenBack();
      // A setup command's directory is being observed, so its files cannot move into a shared sandbox.
      // Nor may the files of an earlier replica become part of its environment.
      const { series: _, replica: _replica, ...unshared } = settings;
      if (attempt.onInitExit === null) attempt.isRecallable = false;
      await driver.launch(attempt.onInitExit ? unshared : settings);
      attempt.isUnlaunched = false;
      // If the attempt was stopped during the launch, signal it again: the first signal may have
      // arrived before the process existed.
      if (abort.aborted) await driver.signal(settings.key, 'SIGTERM');
    };
    const runInit = async (spec: TaskSpec, fetched: Prepared) => {
      const { promise: exit, resolve } = Promise.withResolvers<DriverExit>();
      attempt.onInitExit = resolve;
      try {
        await launch(spec, fetched);
        return await exit;
      } finally {
        attempt.onInitExit = null;
      }
    };
    const preparing = {
      ...this.#attempts.viewOf(attempt, directory),
      isolationLevel,
      abort,
      runInit,
    };
    return { preparing, launch };
  }
}
