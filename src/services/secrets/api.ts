import { limits } from '../../lib/limits.ts';
import { Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { SecretName } from '../../tasks/model/spec.ts';

/** Never with its value: that is for the programs which use it. */
export const Secret = namedObject('Secret', {
  name: Type.String(),
  owner: Type.String({ description: 'who set it first; they and operators may use it' }),
  changed_at: Time,
  used_by: Type.Array(Type.String(), {
    description: 'services, and tasks that have not ended: at most ten',
  }),
});
export type SecretView = Wire<typeof Secret>;

export const secrets = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /secrets',
    summary: 'List secrets, without their values',
    role: 'viewer',
    output: Type.Array(refTo(Secret)),
  }),
  set: endpoint({
    route: 'POST /secrets',
    summary: 'Make a secret, or give it another value',
    description:
      'What runs keeps the value that it has; what starts from now on gets this one. Nothing shows it again.',
    role: 'submitter of it',
    input: {
      name: SecretName,
      value: Type.String({
        minLength: 1,
        maxLength: limits.secretBytesMax,
        pattern: '^[^\\u0000]*$',
      }),
    },
    output: refTo(Secret),
    audit: ({ name: subject }) => ({ action: 'secret.set', subject }),
  }),
  remove: endpoint({
    route: 'DELETE /secrets/:id',
    summary: 'Remove a secret, by its name',
    description: 'Not while something uses it.',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Secret),
    audit: ({ id }) => ({ action: 'secret.remove', subject: id }),
  }),
});
