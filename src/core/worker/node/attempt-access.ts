/** Signs the token of an attempt. The controller checks it in core/tasks/controller/attempt-tokens.ts. */
import { httpsAddressesOf } from '../../../domain/cluster/controller-set.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { type AttemptAccess, tokenMessage } from '../../../domain/tasks/attempt-token.ts';
import type { NodeContext } from '../../../platform/node/context.ts';

export function accessOf(
  context: Pick<NodeContext, 'identity' | 'membership'>,
  { taskId, attempt }: Assignment,
): AttemptAccess {
  const membership = context.membership();
  const signature = context.identity.sign(tokenMessage(membership.cluster.id, taskId, attempt));
  return {
    servers: membership.controllers
      .flatMap(({ node_id: id }) => httpsAddressesOf(membership, id))
      .map((address) => `https://${address}`),
    ca: membership.ca_pem,
    token: `mj1.${taskId}.${attempt}.${Buffer.from(signature).toString('hex')}`,
  };
}
