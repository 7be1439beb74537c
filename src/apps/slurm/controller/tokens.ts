/** Authenticates the commands that run inside a job. */
import { principalOfTask, taskOfToken } from '../../../core/tasks/controller/attempt-tokens.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { AuthenticatedCaller, NamedPrincipal } from '../../../platform/http/api/caller.ts';
import type { SlurmDeps } from './deps.ts';

const jobUrl = /^\/api\/v1\/slurm\/(nodes|jobs(\/\d+\/(cancel|hold|requeue|signal))?)(\?|$)/;

/**
 * Returns the submitter of a job, while the token's attempt is current on a managed node.
 * @throws UNAUTHENTICATED if another node of the job is lent.
 */
export function findJob(deps: SlurmDeps, token: string, url: string): NamedPrincipal | undefined {
  const { queue, numbers } = deps;
  const task = jobUrl.test(url) && taskOfToken(deps, token, (it) => Boolean(numbers.jobOf(it)));
  if (!task) return undefined;
  // Every rank can run a step in the others, and so read their tokens.
  const ranks = task.spec.nodes ? queue.dispatcher.tasksInGroup(task.group?.id) : [];
  const nodeIds = ranks.flatMap(({ record }) => record.nodeId ?? []);
  if (nodeIds.some((id) => queue.dispatcher.node(id)?.isLent !== false))
    throw new MusterError('UNAUTHENTICATED', 'a job with a lent machine has no credentials', {
      suggestion: 'keep the job off lent machines with --exclude',
    });
  return principalOfTask(deps, task);
}

/** The task of the job that sent a request. Whatever its role, it controls only its owner's jobs. */
export function callingTaskId({ principal }: AuthenticatedCaller): string | undefined {
  return principal.kind === 'key' ? principal.taskId : undefined;
}
