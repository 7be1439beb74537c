import { limits } from '../../lib/limits.ts';
import { nullable, optional, Time, Type, type Wire } from '../../lib/schema.ts';
import { Id, named, refTo, verb, verbsOf } from '../../platform/http/api/endpoint.ts';
import { apiRoles, scopes } from '../model/roles.ts';

export const Role = Type.Enum([...apiRoles]);

const key = {
  id: Type.String(),
  name: Type.String(),
  role: Role,
  scopes: nullable(
    Type.Array(Type.Enum([...scopes]), {
      description: 'parts of the API that it opens; null: all',
    }),
  ),
  user: nullable(Type.String({ description: 'the account that made it, with which it ends' })),
  created_at: Time,
  expires_at: nullable(Time),
};

export const Key = named('Key', Type.Object(key));
export type KeyView = Wire<typeof Key>;

/** The answer to its creation: the only time that the key itself is shown. */
export const CreatedKey = named(
  'CreatedKey',
  Type.Object({ ...key, key: Type.String({ description: 'shown this once' }) }),
);
export type CreatedKeyView = Wire<typeof CreatedKey>;

export const keys = verbsOf('keys', {
  list: verb({
    at: 'GET /keys',
    does: 'List API keys',
    needs: 'admin',
    gives: Type.Array(refTo(Key)),
  }),
  create: verb({
    at: 'POST /keys',
    does: 'Make an API key',
    more: 'The key itself is shown this once.',
    needs: 'admin',
    takes: {
      name: Type.String({
        maxLength: limits.keyNameLengthMax,
        pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$',
        description: 'stands in the audit log and as the owner of tasks',
      }),
      role: Role,
      ...optional({
        scopes: Type.Array(Type.Enum([...scopes]), {
          minItems: 1,
          uniqueItems: true,
          description: 'the parts of the API that it opens; default: all',
        }),
        expires_in_ms: Type.Integer({
          minimum: 1000,
          maximum: limits.keyLifeMsMax,
          description: 'default: it does not expire',
        }),
      }),
    },
    gives: refTo(CreatedKey),
    creates: true,
    audit: ({ name, role, scopes: parts = ['all'] }) => ({
      action: 'key.create',
      subject: name,
      details: `role ${role}, for ${parts.join(', ')}`,
    }),
  }),
  remove: verb({
    at: 'DELETE /keys/:id',
    does: 'Remove an API key, by id or name',
    needs: 'admin',
    takes: { id: Id },
    gives: refTo(Key),
    audit: ({ id }) => ({ action: 'key.remove', subject: id }),
  }),
});
