/**
 * Authenticates the programs that run inside an attempt. The attempt's node signs the token, so a launch
 * needs no request and the controller stores nothing. A hostile node gains nothing by that, because it could
 * read any token of its own attempts. The feature that issues a token decides which requests it permits.
 */
import { createPublicKey, verify } from 'node:crypto';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { userOfActor } from '../../../domain/roles.ts';
import { tokenMessage } from '../../../domain/tasks/attempt-token.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { ControllerContext } from '../../../platform/controller.ts';
import type { NamedPrincipal } from '../../../platform/http/api/caller.ts';
import { placementRole } from '../../scheduler/placement/demand.ts';
import type { DispatcherView } from '../../scheduler/view.ts';

export interface TokenDeps {
  readonly context: Pick<ControllerContext, 'cluster'>;
  readonly queue: { readonly dispatcher: DispatcherView };
  readonly enrolment: { node(id: string | null): NodeRecord | undefined };
  readonly identities: Pick<Identities, 'roleOfAnyOwner' | 'hasSuccessor'>;
}

/**
 * Returns the task of a token, while its attempt is current on a managed node.
 * @param hasToken Whether the caller's feature gives the task a token.
 */
export function taskOfToken(
  { queue, enrolment, context }: TokenDeps,
  token: string,
  hasToken: (task: Readonly<TaskRecord>) => boolean,
): Readonly<TaskRecord> | undefined {
  const [, taskId, attempt, signature = ''] =
    /^mj1\.(\w+)\.(\d+)\.([0-9a-f]{128})$/.exec(token) ?? [];
  const task = taskId === undefined ? undefined : queue.dispatcher.task(taskId);
  if (!task || task.attempt !== Number(attempt) || !['assigned', 'running'].includes(task.state))
    return undefined;
  const node = enrolment.node(task.nodeId);
  if (node?.state !== 'active' || queue.dispatcher.node(node.id)?.isLent !== false)
    return undefined;
  if (!hasToken(task)) return undefined;
  const x = Buffer.from(node.identityPublicKey, 'base64').toString('base64url');
  const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
  const message = tokenMessage(context.cluster.id, task.id, task.attempt);
  return verify(null, message, key, Buffer.from(signature, 'hex')) ? task : undefined;
}

/** Returns the owner of a task as the principal of its token, unless the owner has lost access. */
export function principalOfTask(
  { identities }: TokenDeps,
  task: Readonly<TaskRecord>,
): Extract<NamedPrincipal, { kind: 'key' }> | undefined {
  const role = identities.roleOfAnyOwner(task.owner);
  if (role === null || identities.hasSuccessor(task)) return undefined;
  return {
    kind: 'key',
    actor: task.owner,
    keyId: `job-${task.id}`,
    role: placementRole(task.spec, role),
    user: userOfActor(task.owner),
    scopes: ['tasks'],
    taskId: task.id,
  };
}
