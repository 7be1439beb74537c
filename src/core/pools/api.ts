/** API schemas and endpoints for pools. */

import { Count, nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { offerFields } from './model/definition.ts';
import { workerStates } from './model/scale.ts';

export const Pool = namedObject('Pool', {
  name: Type.String(),
  state: Type.Enum(['active', 'paused', 'removing']),
  status: Type.String({ description: 'whether the pool can start workers, and if not, why' }),
  node: Type.String({ description: 'the node that runs the provider' }),
  trusted: Type.Boolean(),
  ...offerFields,
  workers: Type.Array(
    Type.Object({
      id: Type.String({ description: 'also the name of the worker’s node' }),
      state: Type.Enum([...workerStates]),
      tasks_running: Count,
      created_at: Time,
    }),
  ),
  failures: Type.Integer({ minimum: 0, description: 'consecutive failed workers' }),
  last_failure: nullable(
    Type.Object({
      worker: Type.String(),
      reason: Type.String(),
      output: nullable(Type.String({ description: 'of the provider; null below the admin role' })),
      at: Time,
    }),
  ),
});
export type PoolView = Wire<typeof Pool>;

export const pools = defineEndpoints('cluster', {
  list: endpoint({
    route: 'GET /pools',
    summary: 'List pools with their workers, in the order in which they are used',
    role: 'viewer',
    output: Type.Array(refTo(Pool)),
  }),
  show: endpoint({
    route: 'GET /pools/:id',
    summary: 'Show a pool, by name',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Pool),
  }),
  add: endpoint({
    route: 'POST /pools',
    summary: 'Add or update a pool that the owner of a node has defined',
    description:
      'The provider and its arguments are defined on that node with `muster pools add`, and cannot be set through the API.',
    role: 'admin',
    input: {
      name: Id,
      node: Type.String({ minLength: 1, maxLength: 128, description: 'name or id' }),
      untrusted: Type.Optional(Type.Boolean()),
    },
    output: refTo(Pool),
    audit: ({ name }) => ({ action: 'pool.add', subject: name }),
  }),
  pause: endpoint({
    route: 'POST /pools/:id/pause',
    summary: 'Start no more workers in a pool, and cancel those that have not joined',
    role: 'admin',
    input: { id: Id },
    output: refTo(Pool),
    audit: ({ id }) => ({ action: 'pool.pause', subject: id }),
  }),
  resume: endpoint({
    route: 'POST /pools/:id/resume',
    summary: 'Resume a paused pool',
    role: 'admin',
    input: { id: Id },
    output: refTo(Pool),
    audit: ({ id }) => ({ action: 'pool.resume', subject: id }),
  }),
  remove: endpoint({
    route: 'DELETE /pools/:id',
    summary: 'Stop the workers of a pool, and then remove it',
    role: 'admin',
    input: {
      id: Id,
      force: Type.Optional(
        Type.Boolean({ description: 'remove it at once, without the provider' }),
      ),
    },
    output: refTo(Pool),
    audit: ({ id }) => ({ action: 'pool.remove', subject: id }),
  }),
});
