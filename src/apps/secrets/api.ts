/** API schema and endpoints for secrets. */

import { AcceptLoss } from '../../domain/changes/losses.ts';
import { SecretName } from '../../domain/tasks/spec.ts';
import { Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { serviceLimits } from '../services/limits.ts';

/** A secret's metadata. The value is delivered only to the tasks that use it. */
export const Secret = namedObject('Secret', {
  name: Type.String(),
  owner: Type.String({
    description: 'the account that created the secret; others need a grant or the admin role',
  }),
  changed_at: Time,
  used_by: Type.Array(Type.String(), {
    description: 'backups, services and active tasks that use the secret; at most 10',
  }),
});
export type SecretView = Wire<typeof Secret>;

export const secrets = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /secrets',
    summary: 'List secrets, without their values',
    role: 'viewer',
    input: {
      usable: Type.Optional(Type.Boolean({ description: 'only those that the caller may use' })),
    },
    output: Type.Array(refTo(Secret)),
  }),
  set: endpoint({
    route: 'POST /secrets',
    summary: 'Create or replace a secret',
    description:
      'Running tasks keep the old value, and new tasks get the new one. The value cannot be read back. Replacing a secret of a backup needs `accept_loss`.',
    role: 'owner',
    input: {
      name: SecretName,
      value: Type.String({
        minLength: 1,
        maxLength: serviceLimits.secretBytesMax,
        pattern: '^[^\\u0000]*$',
      }),
      create_only: Type.Optional(Type.Boolean({ description: 'fail if the secret exists' })),
      accept_loss: AcceptLoss,
    },
    output: refTo(Secret),
    audit: ({ name: subject }) => ({ action: 'secret.set', subject }),
  }),
  remove: endpoint({
    route: 'DELETE /secrets/:id',
    summary: 'Remove a secret, by name',
    description: 'Fails while the secret is in use.',
    role: 'owner',
    input: { id: Id },
    output: refTo(Secret),
    audit: ({ id }) => ({ action: 'secret.remove', subject: id }),
  }),
});
