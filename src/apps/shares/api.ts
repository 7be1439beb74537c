/** API schema and endpoint for the shared directories of all nodes. */
import { nullable, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';

const Share = namedObject('Share', {
  node_id: Type.String(),
  node: Type.String({ description: 'name of the node that has the directory' }),
  path: Type.String({ description: 'real path of the directory on that node' }),
  name: nullable(Type.String()),
  is_writable: Type.Boolean(),
  has_single_writer: Type.Boolean({
    description: 'whether only one task at a time may write to a path in it',
  }),
  is_served: Type.Boolean({ description: 'whether other nodes can mount it by its name' }),
  is_remote_writable: Type.Boolean({
    description: 'whether batch tasks on other nodes can write to it',
  }),
  obstacle: Type.Optional(
    Type.String({ description: 'why other nodes cannot mount it, or cannot write to it' }),
  ),
  users: nullable(
    Type.Array(Type.String(), { description: 'the only owners whose work may mount it' }),
  ),
  used_by: Type.Array(Type.String(), { description: 'the services that need the share to start' }),
});
export type ShareView = Wire<typeof Share>;

export const shares = defineEndpoints('nodes', {
  list: endpoint({
    route: 'GET /shares',
    summary: 'List the shared directories of all nodes',
    role: 'viewer',
    input: {},
    output: Type.Array(refTo(Share)),
  }),
});
