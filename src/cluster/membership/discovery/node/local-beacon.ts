/**
 * Sets up the daemon's LAN discovery announcements (beacons) from the node's identity, membership
 * and configuration.
 */

import type { ControllerAddress } from '../../../../domain/cluster/join-messages.ts';
import { type Address, addressText, splitHostPort } from '../../../../lib/ip-address.ts';
import { version } from '../../../../lib/version.ts';
import {
  beaconsAreOn,
  gossipKeys,
  listOf,
  outboundCauseOf,
  textOf,
} from '../../../../platform/config/model/config.ts';
import { timingOf } from '../../../../platform/config/model/timing.ts';
import type { BeaconReception } from '../../gossip/model/doctor-query.ts';
import type { ClusterContext } from '../../node.ts';
import type { NetworkView } from '../api.ts';
import type { BeaconSelf } from '../model/announcer.ts';
import type { JsonObject } from '../model/canonical-json.ts';
import { type BeaconCrypto, type BeaconSigner, proofKey } from '../model/codec.ts';
import { type MeasuredMachine, machineDescriptor, machineFacts } from '../model/descriptor.ts';
import { type BeaconFacts, bootRandomBytes, makeBoot } from '../model/messages.ts';
import { reachableHost } from '../model/unknown-peers.ts';
import {
  advertisedAddresses,
  BeaconService,
  disabledNetworkView,
  networkView,
} from './beacon-service.ts';

/** Callbacks into the rest of the node. */
interface LocalBeaconDeps {
  /** Addresses of other members according to gossip. The ports are ignored. */
  members(): readonly Address[];
  /** The latest measurements, or null if there are none. */
  measured(): MeasuredMachine | null;
  /** Called when the set of online members changes. */
  onNeighboursChanged(nodeIds: ReadonlySet<string>): void;
  /**
   * Called when a beacon has this node's key but comes from another daemon process, such as a
   * clone. Receives the HTTPS address in that beacon.
   */
  onOwnIdentitySeen(server: Address): void;
}

/** Announces this node on the LAN and tracks the other nodes there. */
export class LocalBeacon {
  readonly #context: ClusterContext;
  readonly #deps: LocalBeaconDeps;
  #service: BeaconService | null = null;
  #isStarted = false;
  /** Resolved addresses of the `beacon.peers` setting. */
  #configured: readonly Address[] = [];
  #descriptor: { readonly text: string; readonly card: JsonObject | null } = {
    text: '',
    card: null,
  };
  #signer: { readonly of: string; readonly seal: BeaconSigner } | null = null;

  constructor(context: ClusterContext, deps: LocalBeaconDeps) {
    this.#context = context;
    this.#deps = deps;
  }

  /** Does nothing while the node is outbound-only, or after an earlier start or stop. */
  async start(): Promise<void> {
    const { config, clock, log, random, lan, membership } = this.#context;
    if (this.#isStarted || !beaconsAreOn(config) || outboundCauseOf(config, membership())) return;
    this.#isStarted = true;
    const startedAtMs = await this.#context.startTime();
    this.#service = new BeaconService({
      beacon: {
        self: this.#self(),
        boot: makeBoot(startedAtMs, random.bytes(bootRandomBytes)),
        timing: timingOf(config).beacons,
        random,
        isSilent: false,
      },
      lan,
      clock,
      log,
      peers: () => this.#peers(),
      onNeighboursChanged: (nodeIds) => this.#deps.onNeighboursChanged(nodeIds),
      onOwnIdentitySeen: (server) => this.#deps.onOwnIdentitySeen(server),
    });
    await this.#service.start();
    void this.#resolvePeers();
  }

  /** Idempotent, and safe to call before `start`. */
  async stop(): Promise<void> {
    this.#isStarted = true;
    await this.#service?.stop();
  }

  /** The nodes currently seen on the network. */
  view(): NetworkView {
    const service = this.#service;
    return service === null ? disabledNetworkView : networkView(service, this.#context.clock.now());
  }

  /**
   * Returns a controller's current addresses from its beacons. Undefined if no beacon has arrived,
   * or if the beacon lists no control link port.
   */
  findControllerAddress(nodeId: string): ControllerAddress | undefined {
    const now = this.#context.clock.now();
    const node = this.#service?.beacon.neighbour(nodeId, now);
    if (node === undefined || node.record.ports.link === 0) return undefined;
    const { ports } = node.record;
    const host = reachableHost(node.address.host, node.record.addr);
    return {
      node_id: nodeId,
      link: addressText({ host, port: ports.link }),
      https: addressText({ host, port: ports.https }),
      gossip: addressText({ host, port: ports.gossip }),
    };
  }

  /** Gossip addresses of the members seen through beacons. */
  gossipAddresses(): readonly Address[] {
    const neighbours = this.#service?.beacon.neighbours(this.#context.clock.now()) ?? [];
    return neighbours
      .filter(({ record }) => record.ports.gossip !== 0)
      .map(({ address, record }) => ({
        host: reachableHost(address.host, record.addr),
        port: record.ports.gossip,
      }));
  }

  /**
   * How a member's beacons reach this node: by multicast, by unicast or not at all. Undefined if
   * LAN discovery is not running.
   */
  beaconChannelOf(nodeId: string): BeaconReception | undefined {
    if (this.#service === null) return undefined;
    const node = this.view().nodes.find(({ id }) => id === nodeId);
    return node?.state === 'online' ? node.channel : 'none';
  }

  get #port(): number {
    return Number(textOf(this.#context.config, 'ports.beacon'));
  }

  #self(): BeaconSelf {
    const { identity, membership } = this.#context;
    return {
      nodeId: identity.nodeId,
      publicKey: identity.publicKey,
      cluster: () => membership().cluster.id,
      signer: () => this.#currentSigner(),
      facts: () => this.#facts(),
      descriptor: () => this.#currentDescriptor(),
    };
  }

  /**
   * Returns the signer for beacons. A beacon proves cluster membership with an HMAC whose key is
   * derived from the gossip encryption key. If gossip is not encrypted, anyone can therefore forge
   * that proof.
   */
  #currentSigner(): BeaconSigner {
    const { config, identity, membership, beaconCrypto } = this.#context;
    const keys = gossipKeys(config, membership());
    const of = keys.join(' ');
    if (this.#signer?.of === of) return this.#signer.seal;
    const seal = createBeaconSigner(beaconCrypto, (data) => identity.sign(data), keys);
    this.#signer = { of, seal };
    return seal;
  }

  /**
   * Returns this node's hardware profile (descriptor), which peers can request. The same object is
   * returned while the content is unchanged, because `Announcer` hashes and splits every new
   * object.
   */
  #currentDescriptor(): JsonObject | null {
    const measured = this.#deps.measured();
    const card = measured && machineDescriptor(measured);
    const text = JSON.stringify(card);
    if (text !== this.#descriptor.text) this.#descriptor = { text, card };
    return this.#descriptor.card;
  }

  #facts(): Omit<BeaconFacts, 'card'> {
    const { membership, ports } = this.#context;
    const { node, cluster } = membership();
    return {
      ...machineFacts(this.#deps.measured()),
      name: node.name,
      cluster_name: cluster.name,
      roles: node.roles,
      ver: version,
      addr: advertisedAddresses(this.#service?.interfaces ?? []),
      ports: {
        https: ports.https,
        link: node.roles.includes('controller') ? ports.link : 0,
        gossip: ports.gossip,
      },
    };
  }

  /**
   * Returns the addresses to contact by unicast in case multicast does not reach them. They come
   * from the `beacon.peers` setting, the known controllers and the gossip member list, which
   * survives restarts.
   */
  #peers(): readonly Address[] {
    const { identity, membership } = this.#context;
    const controllers = membership()
      .controllers.filter(({ node_id: id }) => id !== identity.nodeId)
      .flatMap(({ https }) => splitHostPort(https) ?? []);
    const hosts = new Set([...controllers, ...this.#deps.members()].map(({ host }) => host));
    const port = this.#port + 1;
    return [...this.#configured, ...[...hosts].map((host) => ({ host, port }))];
  }

  /**
   * Resolves the host names in `beacon.peers`. Runs in the background because DNS may be slow.
   * Never rejects: a failed lookup logs a warning.
   */
  async #resolvePeers(): Promise<void> {
    const { config, log } = this.#context;
    for (const peer of listOf(config, 'beacon.peers')) {
      try {
        const found = await this.#context.resolve(peer, this.#port + 1);
        this.#configured = [...this.#configured, ...found];
      } catch {
        log.warn('cannot resolve a host in beacon.peers', { peer });
      }
    }
    this.#service?.announceSoon();
  }
}

/**
 * Builds the signer that signs beacons and adds an HMAC to prove cluster membership.
 * @param keys The gossip keys. If there are none, the HMAC uses an empty key and proves nothing.
 */
export function createBeaconSigner(
  crypto: BeaconCrypto,
  sign: BeaconSigner['sign'],
  keys: readonly string[],
): BeaconSigner {
  const secrets = keys.length === 0 ? [''] : keys;
  const proofKeys = secrets.map((key) => proofKey(crypto, Buffer.from(key, 'base64')));
  return { crypto, sign, proofKeys };
}
