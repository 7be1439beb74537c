/** API schemas and endpoints for orphans: running attempts that the store has no record of. */
import { Count, nullable, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

const Orphan = namedObject('Orphan', {
  task_id: Type.String(),
  attempt: Type.Integer({ minimum: 1 }),
  state: Type.Enum(['running', 'stopping', 'unreachable']),
  node: Type.String({ description: 'name' }),
  node_id: Type.String(),
  title: nullable(Type.String({ description: 'name or command, as reported by the node' })),
  cpus: Type.Number(),
  memory_bytes: Count,
});
export type OrphanView = Wire<typeof Orphan>;

export const orphans = defineEndpoints('tasks', {
  list: listEndpoint({
    route: 'GET /orphans',
    summary: 'List running work that the store has no record of',
    description:
      'Orphans are usually tasks and replicas that started after the backup from which the store was restored.',
    role: 'viewer',
    input: {},
    output: refTo(Orphan),
  }),
  stop: endpoint({
    route: 'POST /orphans/:id/stop',
    summary: 'Stop an orphan',
    description:
      'Accepts a task id or a unique prefix of one. Sends SIGTERM, then SIGKILL after the grace period.',
    role: 'admin',
    input: { id: Id },
    output: refTo(Orphan),
    audit: ({ id }) => ({ action: 'orphan.stop', subject: id }),
  }),
});
