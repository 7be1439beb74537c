/**
 * Finds clusters and members on the LAN without a running daemon, by briefly listening for their
 * announcements (beacons).
 */

import { generateKeyPairSync, sign } from 'node:crypto';
import { beaconTimings } from '../../../../domain/cluster/beacon-timing.ts';
import type { NodeIdentity } from '../../../../domain/cluster/credentials.ts';
import type { JoinAnswer } from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { nodeIdOfKey } from '../../../../domain/nodes/node-id.ts';
import { version } from '../../../../lib/version.ts';
import { beaconsAreOn, gossipKeys } from '../../../../platform/config/model/config.ts';
import type { ClusterDeps } from '../../node.ts';
import type { DiscoveryView, NetworkView } from '../api.ts';
import type { BeaconOptions } from '../model/beacon.ts';
import { bootRandomBytes, makeBoot } from '../model/messages.ts';
import { type DiscoveredClusterView, discoveredClusters } from '../model/unknown-peers.ts';
import {
  advertisedAddresses,
  BeaconService,
  disabledNetworkView,
  networkView,
} from './beacon-service.ts';
import { createBeaconSigner } from './local-beacon.ts';

/**
 * Discovery timeout. A controller normally responds to this machine's announcement at once. If it
 * misses the announcement, this is long enough to receive its next regular heartbeat.
 */
const discoveryMs = 6500;
/** How long to wait for further clusters after finding the first. */
const furtherClustersMs = 1500;
/** Duration of a listen-only scan. It exceeds the maximum interval between two heartbeats. */
const passiveScanMs = 7000;

/** The data that a machine announces before it has joined a cluster. Most fields are empty. */
const emptyInfo = {
  gpus: [],
  net_kbps: 0,
  link_speed: 0,
  link_speed_max: 0,
  ntp_drift: null,
  name: '',
  cluster_name: '',
  roles: [],
  ver: version,
  addr: [],
  ports: { https: 0, link: 0, gossip: 0 },
};

interface ScanResult {
  readonly network: NetworkView;
  /** Clusters other than the listener's own. */
  readonly clusters: readonly DiscoveredClusterView[];
}

/**
 * Announces that this machine has no cluster, and listens for clusters on the local networks.
 * @param onUpdate Called with the results so far whenever a cluster or its address is new.
 */
export async function discover(
  machine: ClusterDeps,
  onUpdate: (found: DiscoveryView) => void,
): Promise<DiscoveryView> {
  const { config, clock, random, localAddresses, lan, beaconCrypto } = machine;
  if (!beaconsAreOn(config)) return { enabled: false, clusters: [], interfaces: [] };
  // A temporary identity for this session only.
  const key = generateKeyPairSync('ed25519');
  const { x = '' } = key.publicKey.export({ format: 'jwk' });
  const publicKey = Buffer.from(x, 'base64url');
  const signed = (data: Uint8Array) => sign(null, data, key.privateKey);
  const signer = { crypto: beaconCrypto, sign: signed, proofKeys: [] };
  const name = (config.name.text ?? localAddresses.hostName).slice(
    0,
    clusterLimits.nodeNameLengthMax,
  );
  const viewOf = ({ network: { interfaces }, clusters }: ScanResult): DiscoveryView => ({
    enabled: true,
    clusters,
    interfaces,
  });
  let known = '';
  const scan = await listen(machine, {
    beacon: {
      self: {
        nodeId: nodeIdOfKey(beaconCrypto.sha256, publicKey),
        publicKey,
        cluster: () => '',
        signer: () => signer,
        descriptor: () => null,
        facts: () => ({ ...emptyInfo, name, addr: advertisedAddresses(lan.interfaces) }),
      },
      boot: makeBoot(clock.wallNow(), random.bytes(bootRandomBytes)),
      isSilent: false,
    },
    forMs: discoveryMs,
    received(found, endAfter) {
      const now = found.clusters.map(({ id, address }) => `${id} ${address}`).join();
      if (now === known) return;
      if (known === '') endAfter(furtherClustersMs);
      known = now;
      onUpdate(viewOf(found));
    },
  });
  return viewOf(scan);
}

/**
 * Listens without sending, until `peerCount` members (or, outside a cluster, any cluster) have been
 * seen or a full heartbeat interval has passed.
 * @param member This machine's identity and membership, or null if it has no cluster.
 */
export async function listenPassively(
  machine: ClusterDeps,
  member: {
    readonly identity: Pick<NodeIdentity, 'nodeId'>;
    readonly membership: JoinAnswer;
  } | null,
  peerCount: number,
): Promise<ScanResult> {
  const { config, beaconCrypto } = machine;
  if (!beaconsAreOn(config)) return { network: disabledNetworkView, clusters: [] };
  const keys = member === null ? [] : gossipKeys(config, member.membership);
  // This listener sends nothing, so it needs no identity key.
  const signer = createBeaconSigner(beaconCrypto, () => new Uint8Array(0), keys);
  return await listen(machine, {
    beacon: {
      self: {
        nodeId: member?.identity.nodeId ?? '',
        publicKey: new Uint8Array(0),
        cluster: () => member?.membership.cluster.id ?? '',
        signer: () => signer,
        facts: () => emptyInfo,
        descriptor: () => null,
      },
      // A beacon with this node's key and a later boot id is reported as a duplicate of this node.
      // This listener sends nothing itself, so use the lowest possible boot id to report every such
      // beacon.
      boot: makeBoot(0, new Uint8Array(0)),
      isSilent: true,
    },
    forMs: member !== null && peerCount === 0 ? 0 : passiveScanMs,
    received({ network, clusters }, endAfter) {
      const isEnough = member === null ? clusters.length > 0 : network.nodes.length >= peerCount;
      if (isEnough) endAfter(0);
    },
  });
}

async function listen(
  { clock, random, lan }: ClusterDeps,
  session: {
    readonly beacon: Pick<BeaconOptions, 'self' | 'boot' | 'isSilent'>;
    readonly forMs: number;
    readonly received: (scan: ScanResult, endAfter: (delayMs: number) => void) => void;
  },
): Promise<ScanResult> {
  const { promise: isOver, resolve: end } = Promise.withResolvers<void>();
  const scan = (): ScanResult => ({
    network: networkView(service, clock.now()),
    clusters: discoveredClusters(service.beacon.unknownPeers(clock.now()), clock.now()),
  });
  const service: BeaconService = new BeaconService({
    beacon: { ...session.beacon, timing: beaconTimings.lan, random },
    lan,
    clock,
    log: { debug() {}, info() {}, warn() {}, error() {} },
    received: () => session.received(scan(), (delayMs) => void clock.after(delayMs, end)),
    peers: () => [],
  });
  await service.start();
  const cancel = clock.after(session.forMs, end);
  await isOver;
  cancel();
  const found = scan();
  await service.stop();
  return found;
}
