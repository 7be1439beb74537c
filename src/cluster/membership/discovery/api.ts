/** API schemas and endpoint for peer discovery on the local network. */
import { LinkState, VersionProblem } from '../../../domain/nodes/liveness.ts';
import type { SelfTest } from '../../../domain/runtimes/self-test.ts';
import type { MusterError } from '../../../lib/errors.ts';
import { Count, nullable, Texts, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import type { MemberView } from '../gossip/api.ts';
import type { DiscoveredClusterView } from './model/unknown-peers.ts';

const IpAddress = Type.String({ description: 'IP address' });
const AgeMs = Type.Integer({ description: 'time since the last beacon' });

/** A network interface of the responding node. */
const Interface = Type.Object({
  name: Type.String(),
  addresses: Texts,
  /** Whether beacons are sent and received on this interface. */
  used: Type.Boolean(),
  reason: nullable(Type.String({ description: 'why the interface is unused or impaired' })),
});
export type NetworkInterfaceView = Wire<typeof Interface>;

/** The clusters that a machine discovers before it joins one. */
export interface DiscoveryView {
  readonly enabled: boolean;
  readonly clusters: readonly DiscoveredClusterView[];
  readonly interfaces: readonly NetworkInterfaceView[];
}

/** A cluster member, as described by its beacons. */
const DiscoveredNode = Type.Object({
  id: Type.String(),
  name: Type.String(),
  state: Type.Enum(['online', 'stale']),
  address: Type.String({ description: 'host:port' }),
  channel: Type.Enum(['multicast', 'unicast']),
  roles: Texts,
  version: Type.String(),
  gpus: Count,
  age_ms: AgeMs,
  /** The peer's clock minus the responding node's clock, less the network delay. */
  clock_ahead_ms: Type.Integer(),
  /** The node descriptor (its hardware profile), or null until it has been received. */
  descriptor: nullable(Type.Record(Type.String(), Type.Unknown())),
});
export type DiscoveredNodeView = Wire<typeof DiscoveredNode>;

/** A machine on the local network that is not a cluster member. */
const UnknownPeer = Type.Object({
  kind: Type.Enum(['foreign', 'joining', 'unproven', 'unconfirmed', 'unsigned']),
  id: Type.String(),
  name: Type.String(),
  cluster_id: nullable(Type.String()),
  cluster: nullable(Type.String()),
  address: IpAddress,
  https_port: nullable(Type.Integer()),
  roles: Texts,
  gpus: Count,
  gpu_models: Type.Array(Type.String(), {
    description: 'one entry per GPU, with its PCIe bottleneck, e.g. `GeForce RTX 3090 (3.0 x 16)`',
  }),
  age_ms: AgeMs,
});
export type UnknownPeerView = Wire<typeof UnknownPeer>;

/** The peers that the responding node has discovered on its local networks. */
export const Network = namedObject('Network', {
  enabled: Type.Boolean(),
  interfaces: Type.Array(Interface),
  nodes: Type.Array(DiscoveredNode, { description: 'members' }),
  unknown_peers: Type.Array(UnknownPeer, {
    description: 'machines on this network that are not members; their data is unverified',
  }),
  /** Address of another machine that uses this node's identity. */
  duplicate_address: nullable(IpAddress),
  /** Present if the controller rejects the version of this node. */
  version_problem: Type.Optional(VersionProblem),
  link_state: Type.Optional(LinkState),
  /** Datagram counts by outcome. */
  counters: Type.Record(Type.String(), Type.Integer()),
});
export type NetworkView = Wire<typeof Network>;

export const network = defineEndpoints('nodes', {
  show: endpoint({
    route: 'GET /network',
    summary: 'List the peers discovered on the local network',
    description:
      'Returns the members and non-members that the responding node has discovered. ' +
      'Data reported by non-members is unverified.',
    role: 'viewer',
    output: refTo(Network),
  }),
});

/** The state that `muster doctor` reads from a running node. */
export interface RunningNodeView {
  readonly members: readonly MemberView[];
  readonly network: NetworkView;
  /**
   * Why the cluster rejects this node. Null if the node is accepted or the cluster is unreachable.
   */
  readonly refusal: MusterError | null;
  /** Descriptions of the problem and of the local replicas. Null unless the controller is unreachable. */
  readonly outage: readonly string[] | null;
  /** The warnings of `muster controllers list`. Empty if the leader is unreachable. */
  readonly controllerWarnings: readonly string[];
  /** The ids of the controllers that do not report to the leader. */
  readonly offlineControllerIds: readonly string[];
  /** Null unless the node is a worker and belongs to the caller. */
  readonly selfTest?: SelfTest | null;
}
