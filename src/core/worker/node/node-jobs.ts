/** Runs the jobs that a node needs for itself, such as the installation of packages. */

import { randomUUID } from 'node:crypto';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { DriverCapabilities } from '../../../execution/ports.ts';
import { MusterError } from '../../../lib/errors.ts';
import { definedFields } from '../../../lib/pick.ts';
import { type ActiveAttempts, keyOf } from './active-attempts.ts';
import type { PreparingAttempt } from './attempt-hook.ts';
import type { CommandLauncher } from './command-launcher.ts';
import type { DirectoryCreator } from './directory-creator.ts';
import type { ExecutorLoop } from './executor-loop.ts';
import { throwIfAborted } from './waiting.ts';
import type { WorkerDeps } from './worker-deps.ts';

export type JobRequest = Pick<Assignment, 'spec' | 'account' | 'role' | 'hasHostNetwork'>;

type Deps = Pick<WorkerDeps, 'clock'>;

interface Parts {
  readonly attempts: Pick<ActiveAttempts, 'track'>;
  readonly loop: Pick<ExecutorLoop, 'handle' | 'executor' | 'isStopped'>;
  readonly creator: Pick<DirectoryCreator, 'create'>;
  readonly commands: Pick<CommandLauncher, 'launcherOf' | 'confinesTasks'>;
  readonly capabilities: () => DriverCapabilities | null;
}

export class NodeJobs {
  readonly #deps: Deps;
  readonly #attempts: Parts['attempts'];
  readonly #loop: Parts['loop'];
  readonly #creator: Parts['creator'];
  readonly #commands: Parts['commands'];
  readonly #capabilities: Parts['capabilities'];

  constructor(deps: Deps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
    this.#loop = parts.loop;
    this.#creator = parts.creator;
    this.#commands = parts.commands;
    this.#capabilities = parts.capabilities;
  }

  /**
   * Runs a job of the node in a sandbox, for an account. `work` gets an attempt without hooks, and starts its
   * command with `runInit`. The job reserves no resources, but its limits, its timeout and the lending rules
   * apply. A restart of the daemon ends it.
   * @throws UNAVAILABLE if the node refuses or stops the job, and UNSATISFIABLE after its timeout
   */
  async run<Result>(
    { spec, account, role, hasHostNetwork }: JobRequest,
    work: (job: PreparingAttempt) => Promise<Result>,
  ): Promise<Result> {
    const { isolationLevels = [], ownUid } = this.#capabilities() ?? {};
    const isConfined =
      this.#commands.confinesTasks && !ownUid && !isolationLevels.includes('sandbox');
    const isolation = isConfined ? 'limits' : 'sandbox';
    const assignment: Assignment = {
      taskId: `job-${randomUUID()}`,
      attempt: 1,
      spec: { ...spec, isolation, resources: { cpus: 0, memory_bytes: 0 } },
      leaseMs: 0,
      isNodeJob: true,
      ...definedFields({ account, role, hasHostNetwork }),
    };
    const executor = this.#loop.isStopped ? null : this.#loop.executor;
    const refusal = executor
      ? executor.admitJob(this.#deps.clock.now(), assignment)
      : 'the node is stopping';
    if (refusal !== null) throw new MusterError('UNAVAILABLE', refusal);
    const job = this.#attempts.track(assignment);
    try {
      job.directory = await this.#creator.create(assignment);
      const { preparing } = this.#commands.launcherOf(job, job.directory, isolation);
      const runInit: PreparingAttempt['runInit'] = async (...args) => {
        const exit = await preparing.runInit(...args);
        this.#loop.handle({ type: 'exited', ...keyOf(assignment) });
        if (exit.interrupted) throw new MusterError('UNAVAILABLE', 'the job was interrupted');
        throwIfAborted(preparing.abort);
        return exit;
      };
      return await work({ ...preparing, runInit });
    } catch (error) {
      const { status, reason } = executor?.endingOf(assignment) ?? {};
      if (reason === undefined) throw error;
      throw new MusterError(status === 'timeout' ? 'UNSATISFIABLE' : 'UNAVAILABLE', reason);
    } finally {
      job.ended.resolve();
      this.#loop.handle({ type: 'unprepared', ...keyOf(assignment), reason: 'ended', lost: false });
    }
  }
}
