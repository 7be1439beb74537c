/** API schema and endpoints for gossip membership. */
import { nullable, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  listEndpoint,
  listQueryFields,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

/** A gossip member: a Muster node, or a Serf agent that has joined the cluster. */
export const Member = namedObject('Member', {
  name: Type.String(),
  address: Type.String({ description: 'host:port' }),
  status: Type.Enum(['alive', 'leaving', 'left', 'failed']),
  node_id: nullable(Type.String({ description: 'null for a Serf agent' })),
  tags: Type.Record(Type.String(), Type.String()),
  rtt_ms: nullable(Type.Number({ description: 'round-trip time from the responding node' })),
  /** The Serf protocol version that the member uses. */
  protocol: Type.Integer(),
});
export type MemberView = Wire<typeof Member>;

export const members = defineEndpoints('nodes', {
  list: endpoint({
    route: 'GET /members',
    summary: 'List gossip members',
    description:
      'Returns the view of the responding node. Serf agents are members without a node id.',
    role: 'viewer',
    output: Type.Array(refTo(Member)),
  }),
});

/** Separate from `members`, which a node also serves while no controller is reachable. */
export const memberSearch = defineEndpoints('nodes', {
  search: listEndpoint({
    route: 'GET /members/search',
    summary: 'List one page of gossip members, filtered and sorted',
    role: 'viewer',
    input: listQueryFields,
    output: refTo(Member),
  }),
});
