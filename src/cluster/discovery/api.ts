import type { MusterError } from '../../lib/errors.ts';
import { Count, nullable, Texts, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import type { MemberView } from '../gossip/api.ts';
import type { HeardClusterView } from './model/unknown-peers.ts';

const IpAddress = Type.String({ description: 'IP address' });
const AgeMs = Type.Integer({ description: 'since its last beacon' });

/** A network interface of the node that answers. */
const Interface = Type.Object({
  name: Type.String(),
  addresses: Texts,
  /** Are beacons sent and heard there? */
  used: Type.Boolean(),
  reason: nullable(Type.String({ description: 'why not, or what does not work' })),
});
export type NetworkInterfaceView = Wire<typeof Interface>;

/** What a machine hears that looks for a cluster. */
export interface DiscoveryView {
  readonly enabled: boolean;
  readonly clusters: readonly HeardClusterView[];
  readonly interfaces: readonly NetworkInterfaceView[];
}

/** A member of the cluster, as its beacons show it. */
const HeardNode = Type.Object({
  id: Type.String(),
  name: Type.String(),
  state: Type.Enum(['online', 'stale']),
  address: Type.String({ description: 'host:port' }),
  channel: Type.Enum(['multicast', 'unicast']),
  roles: Texts,
  version: Type.String(),
  gpus: Count,
  age_ms: AgeMs,
  /** Its clock minus that of the node that answers, less what the network took. */
  clock_ahead_ms: Type.Integer(),
  /** What it says of itself; null until it has come. */
  card: nullable(Type.Record(Type.String(), Type.Unknown())),
});
export type HeardNodeView = Wire<typeof HeardNode>;

/** A machine that is no member. */
const Stranger = Type.Object({
  kind: Type.Enum(['foreign', 'joining', 'unproven', 'unconfirmed', 'unsigned']),
  id: Type.String(),
  name: Type.String(),
  cluster_id: nullable(Type.String()),
  cluster: nullable(Type.String()),
  address: IpAddress,
  https_port: nullable(Type.Integer()),
  roles: Texts,
  gpus: Count,
  age_ms: AgeMs,
});
export type StrangerView = Wire<typeof Stranger>;

/** What the node that answers hears on its local networks. */
export const Network = namedObject('Network', {
  enabled: Type.Boolean(),
  interfaces: Type.Array(Interface),
  nodes: Type.Array(HeardNode, { description: 'members' }),
  strangers: Type.Array(Stranger, {
    description: 'seen on this network, not members: what they say is not checked',
  }),
  /** Where another machine runs with the identity of this node. */
  duplicate_at: nullable(IpAddress),
  /** What became of the datagrams. */
  counters: Type.Record(Type.String(), Type.Integer()),
});
export type NetworkView = Wire<typeof Network>;

export const network = defineEndpoints('nodes', {
  show: endpoint({
    route: 'GET /network',
    summary: 'Show who is heard on the local network',
    description:
      'As the node that answers hears it: members, and machines that are none. ' +
      'What the latter say of themselves is not checked.',
    role: 'viewer',
    output: refTo(Network),
  }),
});

/** What a running node tells the doctor. */
export interface RunningNodeView {
  readonly members: readonly MemberView[];
  readonly network: NetworkView;
  /** Why the cluster does not take this node for a member; null: it does, or cannot be asked. */
  readonly refusal: MusterError | null;
}
