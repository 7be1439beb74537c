import { nullable, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';

/** Who takes part in gossip: every node, and whatever agents of Serf have joined. */
export const Member = namedObject('Member', {
  name: Type.String(),
  address: Type.String({ description: 'host:port' }),
  status: Type.Enum(['alive', 'leaving', 'left', 'failed']),
  node_id: nullable(Type.String({ description: 'null: an agent of Serf' })),
  tags: Type.Record(Type.String(), Type.String()),
  rtt_ms: nullable(Type.Number({ description: 'from the node that answers' })),
  /** Version of Serf's protocol that it speaks. */
  protocol: Type.Integer(),
});
export type MemberView = Wire<typeof Member>;

export const members = defineEndpoints('nodes', {
  list: endpoint({
    route: 'GET /members',
    summary: 'List the members of gossip',
    description: 'As the node that answers sees them; agents of Serf are members without a node.',
    role: 'viewer',
    output: Type.Array(refTo(Member)),
  }),
});
