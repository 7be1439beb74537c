import { generateKeyPairSync, sign } from 'node:crypto';
import type { NodeDeps } from '../../../daemon/node/context.ts';
import { version } from '../../../lib/executable.ts';
import { limits } from '../../../lib/limits.ts';
import { beaconsAreOn, gossipKeys } from '../../../platform/config/model/config.ts';
import type { JoinAnswer } from '../../enrolment/model/join-messages.ts';
import { nodeIdOfKey } from '../../identity/model/node-id.ts';
import type { NodeIdentity } from '../../identity/ports.ts';
import type { DiscoveryView, NetworkView } from '../api.ts';
import type { BeaconOptions } from '../model/beacon.ts';
import { bootRandomBytes, makeBoot } from '../model/messages.ts';
import { beaconTimings } from '../model/timing.ts';
import { type HeardClusterView, heardClusters } from '../model/unknown-peers.ts';
import { BeaconService, namedAddresses, networkView, silentNetwork } from './beacon-service.ts';
import { beaconSeal } from './local-beacon.ts';

/** A controller answers a newcomer at once; one that did not hear it speaks within this time anyway. */
const discoveryMs = 6500;
/** Once one cluster is heard, others get so long. */
const othersMs = 1500;
/** Longer than the longest pause between two heartbeats of a node. */
const heartbeatsMs = 7000;

/** Of a machine that is nobody yet. */
const noFacts = {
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

interface Heard {
  readonly network: NetworkView;
  /** Clusters other than that of the one who listens. */
  readonly clusters: readonly HeardClusterView[];
}

/**
 * Listens for clusters on the local networks, and tells them that this machine, which is in none, wants to
 * join.
 * @param onHeard called with what is known whenever a cluster or an address of one is new
 */
export async function discover(
  machine: NodeDeps,
  onHeard: (found: DiscoveryView) => void,
): Promise<DiscoveryView> {
  const { config, clock, random, place, lan, beaconCrypto } = machine;
  if (!beaconsAreOn(config)) return { enabled: false, clusters: [], interfaces: [] };
  // An identity for this talk alone.
  const key = generateKeyPairSync('ed25519');
  const { x = '' } = key.publicKey.export({ format: 'jwk' });
  const publicKey = Buffer.from(x, 'base64url');
  const signed = (data: Uint8Array) => sign(null, data, key.privateKey);
  const seal = { crypto: beaconCrypto, sign: signed, proofKeys: [] };
  const name = (config.name.text ?? place.hostName).slice(0, limits.nodeNameLengthMax);
  const viewOf = ({ network: { interfaces }, clusters }: Heard): DiscoveryView => ({
    enabled: true,
    clusters,
    interfaces,
  });
  let known = '';
  const heard = await listen(machine, {
    beacon: {
      self: {
        nodeId: nodeIdOfKey(beaconCrypto.sha256, publicKey),
        publicKey,
        cluster: () => '',
        seal: () => seal,
        card: () => null,
        facts: () => ({ ...noFacts, name, addr: namedAddresses(lan.interfaces) }),
      },
      boot: makeBoot(clock.wallNow(), random.bytes(bootRandomBytes)),
      isSilent: false,
    },
    forMs: discoveryMs,
    received(found, endAfter) {
      const now = found.clusters.map(({ id, address }) => `${id} ${address}`).join();
      if (now === known) return;
      if (known === '') endAfter(othersMs);
      known = now;
      onHeard(viewOf(found));
    },
  });
  return viewOf(heard);
}

/**
 * Who is heard, without a word of our own: until all are heard, or everybody would have spoken.
 * @param member who this machine is; null: it is in no cluster, and looks for one
 */
export async function overhear(
  machine: NodeDeps,
  member: { readonly identity: NodeIdentity; readonly membership: JoinAnswer } | null,
  peerCount: number,
): Promise<Heard> {
  const { config, beaconCrypto } = machine;
  if (!beaconsAreOn(config)) return { network: silentNetwork, clusters: [] };
  const keys = member === null ? [] : gossipKeys(config, member.membership);
  const signed = (data: Uint8Array) => member?.identity.sign(data) ?? new Uint8Array(0);
  const seal = beaconSeal(beaconCrypto, signed, keys);
  return await listen(machine, {
    beacon: {
      self: {
        nodeId: member?.identity.nodeId ?? '',
        publicKey: member?.identity.publicKey ?? new Uint8Array(0),
        cluster: () => member?.membership.cluster.id ?? '',
        seal: () => seal,
        facts: () => noFacts,
        card: () => null,
      },
      // Older than any start of a node: whoever speaks with our identity is another machine.
      boot: makeBoot(0, new Uint8Array(0)),
      isSilent: true,
    },
    forMs: member !== null && peerCount === 0 ? 0 : heartbeatsMs,
    received({ network, clusters }, endAfter) {
      const isEnough = member === null ? clusters.length > 0 : network.nodes.length >= peerCount;
      if (isEnough) endAfter(0);
    },
  });
}

async function listen(
  { clock, random, lan }: NodeDeps,
  talk: {
    readonly beacon: Pick<BeaconOptions, 'self' | 'boot' | 'isSilent'>;
    readonly forMs: number;
    readonly received: (heard: Heard, endAfter: (delayMs: number) => void) => void;
  },
): Promise<Heard> {
  const { promise: isOver, resolve: end } = Promise.withResolvers<void>();
  const heard = (): Heard => ({
    network: networkView(service, clock.now()),
    clusters: heardClusters(service.beacon.strangers(clock.now()), clock.now()),
  });
  const service: BeaconService = new BeaconService({
    beacon: { ...talk.beacon, timing: beaconTimings.lan, random },
    lan,
    clock,
    log: { debug() {}, info() {}, warn() {}, error() {} },
    received: () => talk.received(heard(), (delayMs) => void clock.after(delayMs, end)),
    peers: () => [],
  });
  await service.start();
  const cancel = clock.after(talk.forMs, end);
  await isOver;
  cancel();
  const found = heard();
  await service.stop();
  return found;
}
