/** API schemas and endpoints for API keys. */

import { apiRoles, scopes } from '../../../domain/roles.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { nullable, optional, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { Removal } from '../../../platform/removals/api.ts';
import { accountLimits } from '../limits.ts';

export const Role = Type.Enum([...apiRoles]);

export const RequestsPerMinute = nullable(
  Type.Integer({
    minimum: 1,
    maximum: accountLimits.requestsPerMinuteMax,
    description: 'request rate limit; null means no limit',
  }),
);

const key = {
  id: Type.String(),
  name: Type.String(),
  role: Role,
  scopes: nullable(
    Type.Array(Type.Enum([...scopes]), {
      description: 'API scopes that the key can access; null means all',
    }),
  ),
  user: nullable(
    Type.String({
      description:
        'the account that created the key or that it acts as; removing it revokes the key',
    }),
  ),
  acts_as: nullable(
    Type.String({ description: 'the user of a login, such as user:anna; null for other keys' }),
  ),
  requests_per_minute: RequestsPerMinute,
  created_at: Time,
  expires_at: nullable(Time),
};

export const Key = named('Key', Type.Object(key));
export type KeyView = Wire<typeof Key>;

/** The response to creating a key. No other response contains the secret. */
export const CreatedKey = named(
  'CreatedKey',
  Type.Object({ ...key, key: Type.String({ description: 'the secret; returned only once' }) }),
);
export type CreatedKeyView = Wire<typeof CreatedKey>;

export const keys = defineEndpoints('keys', {
  list: endpoint({
    route: 'GET /keys',
    summary: 'List API keys',
    role: 'admin',
    output: Type.Array(refTo(Key)),
  }),
  create: endpoint({
    route: 'POST /keys',
    summary: 'Create an API key',
    description: 'The secret is returned only in this response.',
    role: 'admin',
    input: {
      name: Type.String({
        maxLength: accountLimits.keyNameLengthMax,
        pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$',
        description: 'identifies the key in the audit log and as the owner of tasks',
      }),
      role: Role,
      ...optional({
        scopes: Type.Array(Type.Enum([...scopes]), {
          minItems: 1,
          uniqueItems: true,
          description: 'API scopes that the key can access; default: all',
        }),
        requests_per_minute: RequestsPerMinute,
        expires_in_ms: Type.Integer({
          minimum: 1000,
          maximum: taskLimits.keyLifetimeMsMax,
          description: 'lifetime of the key; default: no expiry',
        }),
      }),
    },
    output: refTo(CreatedKey),
    creates: true,
    audit: ({ name, role, scopes: parts = ['all'], requests_per_minute: perMinute }) => ({
      action: 'key.create',
      subject: name,
      details: `role ${role}, for ${parts.join(', ')}${perMinute ? `, requests_per_minute ${perMinute}` : ''}`,
    }),
  }),
  setLimits: endpoint({
    route: 'POST /keys/:id/limits',
    summary: 'Set the request rate limit of an API key, by id or name',
    description: 'The limit of the key’s account also applies.',
    role: 'admin',
    input: { id: Id, requests_per_minute: RequestsPerMinute },
    output: refTo(Key),
    audit: ({ id, requests_per_minute: perMinute }) => ({
      action: 'key.limits',
      subject: id,
      details: `requests_per_minute ${perMinute ?? 'all'}`,
    }),
  }),
  previewRemoval: endpoint({
    route: 'GET /keys/:id/removal',
    summary: 'Show what removing an API key would stop',
    role: 'admin',
    input: { id: Id },
    output: refTo(Removal),
  }),
  remove: endpoint({
    route: 'DELETE /keys/:id',
    summary: 'Remove an API key, by id or name',
    role: 'admin',
    input: { id: Id },
    output: refTo(Key),
    audit: ({ id }) => ({ action: 'key.remove', subject: id }),
  }),
});
