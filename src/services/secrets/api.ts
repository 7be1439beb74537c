import { limits } from '../../lib/limits.ts';
import { Time, Type, type Wire } from '../../lib/schema.ts';
import { Id, namedObject, refTo, verb, verbsOf } from '../../platform/http/api/endpoint.ts';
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

export const secrets = verbsOf('services', {
  list: verb({
    at: 'GET /secrets',
    does: 'List secrets, without their values',
    needs: 'viewer',
    gives: Type.Array(refTo(Secret)),
  }),
  set: verb({
    at: 'POST /secrets',
    does: 'Make a secret, or give it another value',
    more: 'What runs keeps the value that it has; what starts from now on gets this one. Nothing shows it again.',
    needs: 'submitter of it',
    takes: {
      name: SecretName,
      value: Type.String({
        minLength: 1,
        maxLength: limits.secretBytesMax,
        pattern: '^[^\\u0000]*$',
      }),
    },
    gives: refTo(Secret),
    audit: ({ name: subject }) => ({ action: 'secret.set', subject }),
  }),
  remove: verb({
    at: 'DELETE /secrets/:id',
    does: 'Remove a secret, by its name',
    more: 'Not while something uses it.',
    needs: 'submitter of it',
    takes: { id: Id },
    gives: refTo(Secret),
    audit: ({ id }) => ({ action: 'secret.remove', subject: id }),
  }),
});
