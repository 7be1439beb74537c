/** Controller module for the endpoints behind Slurm's commands. */
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { dependantsOf } from '../../platform/removals/controller.ts';
import { slurm } from './api.ts';
import type { SlurmDeps } from './controller/deps.ts';
import { submitEpilogue } from './controller/epilogue.ts';
import { homesOf, shareHome, unshareOrphanedHomes } from './controller/home.ts';
import { listJobs, listNodes } from './controller/list.ts';
import { cancelJob, holdJob, requeueJob, signalJob } from './controller/manage.ts';
import { JobNumbers } from './controller/numbers.ts';
import { submitJob } from './controller/submit.ts';
import { findJob } from './controller/tokens.ts';

export function slurmModule(
  context: ControllerContext,
  others: Omit<SlurmDeps, 'context' | 'numbers'>,
) {
  const numbers = new JobNumbers(context.store, others.queue.dispatcher, others.arrays);
  const deps = { ...others, context, numbers };
  const module: ControllerModule = {
    dependants: { user: ({ id }) => dependantsOf('stops', 'share', homesOf(deps, id)) },
    start: () => numbers.start(),
    onRegister(nodeId) {
      // The link accepts requests once the registration is complete.
      queueMicrotask(() => void unshareOrphanedHomes(deps, nodeId));
      return [];
    },
    addEndpoints: (endpoints) =>
      endpoints.add(slurm, {
        submit: (input, call) => submitJob(deps, input, call),
        list: (query, { caller }) => listJobs(deps, query, caller),
        cancel: (input, call) => cancelJob(deps, input, call),
        hold: (input, call) => holdJob(deps, input, call),
        requeue: (input, call) => requeueJob(deps, input, call),
        signal: (input, call) => signalJob(deps, input, call),
        nodes: () => listNodes(deps),
        shareHome: (input, call) => shareHome(deps, input, call),
      }),
  };
  function onTaskEnded(task: TaskRecord): void {
    submitEpilogue(deps, task).catch((error: unknown) =>
      context.log.warn('cannot report the end of a job in its output', {
        taskId: task.id,
        problem: toMusterError(error).message,
      }),
    );
  }
  return {
    ...module,
    onTaskEnded,
    resolveNumber: (text: string) => numbers.resolve(text),
    async onUserRemoved(): Promise<void> {
      await Promise.all(deps.links.nodeIds.map((id) => unshareOrphanedHomes(deps, id)));
    },
    findJob: (token: string, url: string) => findJob(deps, token, url),
  };
}
