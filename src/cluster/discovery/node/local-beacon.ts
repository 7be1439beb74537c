import type { NodeContext } from '../../../daemon/node/context.ts';
import { version } from '../../../lib/executable.ts';
import {
  beaconsAreOn,
  gossipKeys,
  listOf,
  paceOf,
  textOf,
} from '../../../platform/config/model/config.ts';
import type { Hearing } from '../../doctor/model/facts.ts';
import type { ControllerAddress } from '../../enrolment/model/join-messages.ts';
import { type Address, addressText, splitHostPort } from '../../gossip/model/swim/address.ts';
import type { NetworkView } from '../api.ts';
import type { BeaconSelf } from '../model/announcer.ts';
import type { JsonObject } from '../model/canonical-json.ts';
import { type BeaconCrypto, type BeaconSeal, proofKey } from '../model/codec.ts';
import { type MeasuredMachine, machineCard, machineFacts } from '../model/descriptor.ts';
import { type BeaconFacts, bootRandomBytes, makeBoot } from '../model/messages.ts';
import { reachableHost } from '../model/unknown-peers.ts';
import { BeaconService, namedAddresses, networkView, silentNetwork } from './beacon-service.ts';

/** What of this node its beacon needs. */
interface Surroundings {
  /** Where membership knows other members to be, whatever the port. */
  members(): readonly Address[];
  /** Null: there is nobody who measures. */
  measured(): MeasuredMachine | null;
  /** Other members are heard than before. */
  heard(nodeIds: ReadonlySet<string>): void;
  /** Somebody who has this node's key may have their HTTPS door there. */
  heardOwn(door: Address): void;
}

/** This node's beacon: it announces itself on the LAN and hears who else is there. */
export class OwnBeacon {
  readonly #context: NodeContext;
  readonly #around: Surroundings;
  #service: BeaconService | null = null;
  /** Those that the settings name, once their names are resolved. */
  #configured: readonly Address[] = [];
  #card: { readonly text: string; readonly card: JsonObject | null } = { text: '', card: null };
  #seal: { readonly of: string; readonly seal: BeaconSeal } | null = null;

  constructor(context: NodeContext, around: Surroundings) {
    this.#context = context;
    this.#around = around;
  }

  async start(): Promise<void> {
    const { config, clock, log, random, lan } = this.#context;
    if (!beaconsAreOn(config)) return;
    const startedAtMs = await this.#context.startTime();
    this.#service = new BeaconService({
      beacon: {
        self: this.#self(),
        boot: makeBoot(startedAtMs, random.bytes(bootRandomBytes)),
        timing: paceOf(config).beacons,
        random,
        isSilent: false,
      },
      lan,
      clock,
      log,
      peers: () => this.#peers(),
      heard: (nodeIds) => this.#around.heard(nodeIds),
      heardOwn: (door) => this.#around.heardOwn(door),
    });
    await this.#service.start();
    void this.#resolvePeers();
  }

  /** Idempotent; legal before start. */
  async stop(): Promise<void> {
    await this.#service?.stop();
  }

  /** Who is heard now. */
  view(): NetworkView {
    const service = this.#service;
    return service === null ? silentNetwork : networkView(service, this.#context.clock.now());
  }

  /** Where a member is now, as its own beacon tells; undefined when it is not heard. */
  whereIs(nodeId: string): ControllerAddress | undefined {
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

  /** Where the members that are heard take part in gossip. */
  gossipAddresses(): readonly Address[] {
    const heard = this.#service?.beacon.neighbours(this.#context.clock.now()) ?? [];
    return heard
      .filter(({ record }) => record.ports.gossip !== 0)
      .map(({ address, record }) => ({
        host: reachableHost(address.host, record.addr),
        port: record.ports.gossip,
      }));
  }

  /** How the beacons of a member are heard; undefined while we do not listen. */
  hears(nodeId: string): Hearing | undefined {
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
      seal: () => this.#currentSeal(),
      facts: () => this.#facts(),
      card: () => this.#currentCard(),
    };
  }

  /** Membership is proven with the keys of gossip; where gossip is open, so is this. */
  #currentSeal(): BeaconSeal {
    const { config, identity, membership, beaconCrypto } = this.#context;
    const keys = gossipKeys(config, membership());
    const of = keys.join(' ');
    if (this.#seal?.of === of) return this.#seal.seal;
    const seal = beaconSeal(beaconCrypto, (data) => identity.sign(data), keys);
    this.#seal = { of, seal };
    return seal;
  }

  /** The same object while it says the same. */
  #currentCard(): JsonObject | null {
    const measured = this.#around.measured();
    const card = measured && machineCard(measured);
    const text = JSON.stringify(card);
    if (text !== this.#card.text) this.#card = { text, card };
    return this.#card.card;
  }

  #facts(): Omit<BeaconFacts, 'card'> {
    const { membership, ports } = this.#context;
    const { node, cluster } = membership();
    return {
      ...machineFacts(this.#around.measured()),
      name: node.name,
      cluster_name: cluster.name,
      roles: node.roles,
      ver: version,
      addr: namedAddresses(this.#service?.interfaces ?? []),
      ports: {
        https: ports.https,
        link: node.roles.includes('controller') ? ports.link : 0,
        gossip: ports.gossip,
      },
    };
  }

  /** Configured, in the membership file, or known by gossip, which also remembers over restarts. */
  #peers(): readonly Address[] {
    const { identity, membership } = this.#context;
    const controllers = membership()
      .controllers.filter(({ node_id: id }) => id !== identity.nodeId)
      .flatMap(({ https }) => splitHostPort(https) ?? []);
    const hosts = new Set([...controllers, ...this.#around.members()].map(({ host }) => host));
    const port = this.#port + 1;
    return [...this.#configured, ...[...hosts].map((host) => ({ host, port }))];
  }

  /** In the background, as a name server may be slow. Never rejects: an unknown name is a warning. */
  async #resolvePeers(): Promise<void> {
    const { config, log } = this.#context;
    for (const peer of listOf(config, 'beacon.peers')) {
      try {
        const found = await this.#context.resolve(peer, this.#port + 1);
        this.#configured = [...this.#configured, ...found];
      } catch {
        log.warn('a peer of the settings is not known', { peer });
      }
    }
    this.#service?.hurry();
  }
}

/** @param keys those of gossip; none: it is open, and so is this */
export function beaconSeal(
  crypto: BeaconCrypto,
  sign: BeaconSeal['sign'],
  keys: readonly string[],
): BeaconSeal {
  const secrets = keys.length === 0 ? [''] : keys;
  const proofKeys = secrets.map((key) => proofKey(crypto, Buffer.from(key, 'base64')));
  return { crypto, sign, proofKeys };
}
