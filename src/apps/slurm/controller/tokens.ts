/**
 * Authenticates the commands that run inside a job. The job's node signs the token, so a launch needs no
 * request and the controller stores nothing. A hostile node gains nothing by that, because it could read any
 * token of its own attempts.
 */
import { createPublicKey, verify } from 'node:crypto';
import { placementRole } from '../../../core/scheduler/placement/demand.ts';
import { userOfActor } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { AuthenticatedCaller, NamedPrincipal } from '../../../platform/http/api/caller.ts';
import { tokenMessage } from '../model/job.ts';
import type { SlurmDeps } from './deps.ts';

const jobUrl = /^\/api\/v1\/slurm\/(nodes|jobs(\/\d+\/(cancel|hold|requeue|signal))?)(\?|$)/;

/**
 * Returns the submitter of a job, while the token's attempt is current on a managed node.
 * @throws UNAUTHENTICATED if another node of the job is lent.
 */
export function findJob(deps: SlurmDeps, token: string, url: string): NamedPrincipal | undefined {
  const [, taskId, attempt, signature = ''] =
    /^mj1\.(\w+)\.(\d+)\.([0-9a-f]{128})$/.exec(token) ?? [];
  if (taskId === undefined || !jobUrl.test(url)) return undefined;
  const { queue, numbers, identities, enrolment, context } = deps;
  const task = queue.dispatcher.task(taskId);
  if (!task || task.attempt !== Number(attempt) || !['assigned', 'running'].includes(task.state))
    return undefined;
  const node = enrolment.node(task.nodeId);
  if (node?.state !== 'active' || queue.dispatcher.node(node.id)?.isLent !== false)
    return undefined;
  if (!numbers.jobOf(task)) return undefined;
  const x = Buffer.from(node.identityPublicKey, 'base64').toString('base64url');
  const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
  const message = tokenMessage(context.cluster.id, taskId, task.attempt);
  if (!verify(null, message, key, Buffer.from(signature, 'hex'))) return undefined;
  // Every rank can run a step in the others, and so read their tokens.
  const ranks = task.spec.nodes ? queue.dispatcher.tasksInGroup(task.group?.id) : [];
  const nodeIds = ranks.flatMap(({ record }) => record.nodeId ?? []);
  if (nodeIds.some((id) => queue.dispatcher.node(id)?.isLent !== false))
    throw new MusterError('UNAUTHENTICATED', 'a job with a lent machine has no credentials', {
      suggestion: 'keep the job off lent machines with --exclude',
    });
  const role = identities.roleOfAnyOwner(task.owner);
  if (role === null || identities.hasSuccessor(task)) return undefined;
  return {
    kind: 'key',
    actor: task.owner,
    keyId: `job-${taskId}`,
    role: placementRole(task.spec, role),
    user: userOfActor(task.owner),
    scopes: ['tasks'],
    taskId,
  };
}

/** The task of the job that sent a request. Whatever its role, it controls only its owner's jobs. */
export function callingTaskId({ principal }: AuthenticatedCaller): string | undefined {
  return principal.kind === 'key' ? principal.taskId : undefined;
}
