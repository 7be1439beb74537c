import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Lan, LanInterface } from '../../../lib/ports/network.ts';
import { type Address, addressText } from '../../gossip/model/swim/address.ts';
import type { HeardNodeView, NetworkInterfaceView, NetworkView, StrangerView } from '../api.ts';
import { Beacon, type BeaconOptions } from '../model/beacon.ts';
import { channelOf, type Moment, type Neighbour, presenceOf } from '../model/neighbours.ts';
import type { Stranger } from '../model/unknown-peers.ts';

interface BeaconServiceOptions {
  readonly beacon: BeaconOptions;
  readonly lan: Lan;
  readonly clock: Clock;
  readonly log: Log;
  /** Something came, whatever it was. */
  received?(): void;
  /** The members whose beacons arrive are others than before. */
  heard?(nodeIds: ReadonlySet<string>): void;
  /** Somebody who has this node's key may have their HTTPS door there. */
  heardOwn?(door: Address): void;
  /** Where members may be, for when multicast does not reach them. */
  peers(): readonly Address[];
}

/** Drives a beacon: its timers, its datagrams. */
export class BeaconService {
  readonly beacon: Beacon;
  readonly #options: BeaconServiceOptions;
  #cancel: () => void = () => {};
  #isRunning = false;
  #toldDuplicateAt = '';
  #toldOwnMs = -Infinity;
  #toldHeard: ReadonlySet<string> = new Set();

  constructor(options: BeaconServiceOptions) {
    this.#options = options;
    this.beacon = new Beacon(options.beacon, options.clock.now());
  }

  /** Resolves when it listens. Never rejects: what does not work is in `interfaces`. */
  async start(): Promise<void> {
    const { lan, log } = this.#options;
    this.#isRunning = true;
    await lan.start({
      received: (from, isMulticast, bytes) => {
        this.beacon.receive(this.#moment(), from, isMulticast ? 'multicast' : 'unicast', bytes);
        this.#tellDuplicate();
        this.#tellOwn();
        this.#turn();
        this.#options.received?.();
      },
      changed: () => {
        log.info('the network interfaces changed', { names: this.#namesInUse() });
        this.hurry();
      },
    });
    this.#turn();
  }

  /** Resolves when nothing is heard or said any more. Idempotent; legal before start. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    this.#cancel();
    await this.#options.lan.stop();
  }

  /** Says something soon: what there is to say has changed. */
  hurry(): void {
    this.beacon.hurry(this.#options.clock.now());
    this.#turn();
  }

  get interfaces(): readonly LanInterface[] {
    return this.#options.lan.interfaces;
  }

  /** Datagrams that the system refused to send. */
  get unsent(): number {
    return this.#options.lan.unsent;
  }

  #namesInUse(): readonly string[] {
    return this.interfaces.filter(({ skipped }) => skipped === null).map(({ name }) => name);
  }

  /** Does what is due, sends what there is to send, and sets the alarm for what comes next. */
  #turn(): void {
    if (!this.#isRunning) return;
    const { clock, lan, peers } = this.#options;
    if (clock.now() >= this.beacon.wakeAt()) {
      this.beacon.setPeers(peers());
      this.beacon.tick(this.#moment());
    }
    for (const { to, bytes } of this.beacon.drain()) {
      if (to === null) lan.announce(bytes);
      else lan.send(to, bytes);
    }
    this.#tellHeard();
    this.#cancel();
    const wakeAt = this.beacon.wakeAt();
    if (wakeAt === Infinity) return;
    this.#cancel = clock.after(Math.max(0, wakeAt - clock.now()), () => this.#turn());
  }

  /** Looked at with every turn, so at least with every heartbeat of our own. */
  #tellHeard(): void {
    const now = this.#options.clock.now();
    const online = this.beacon
      .neighbours(now)
      .filter((node) => presenceOf(node, now) === 'online')
      .map(({ id }) => id);
    const before = this.#toldHeard;
    if (online.length === before.size && online.every((id) => before.has(id))) return;
    this.#toldHeard = new Set(online);
    this.#options.heard?.(this.#toldHeard);
  }

  #tellDuplicate(): void {
    const host = this.beacon.duplicate?.host ?? '';
    if (host === this.#toldDuplicateAt) return;
    this.#toldDuplicateAt = host;
    this.#options.log.warn('another machine runs with the identity of this node', { host });
  }

  #tellOwn(): void {
    const door = this.beacon.ownServer;
    if (door === null || door.atMs === this.#toldOwnMs) return;
    this.#toldOwnMs = door.atMs;
    this.#options.heardOwn?.(door);
  }

  #moment(): Moment {
    const { clock } = this.#options;
    return { now: clock.now(), wallNow: clock.wallNow() };
  }
}

/** Of a node whose beacon is switched off. */
export const silentNetwork: NetworkView = {
  enabled: false,
  interfaces: [],
  nodes: [],
  strangers: [],
  duplicate_at: null,
  counters: {},
};

/** The addresses that a beacon names: those that most can use first, as the last may not fit. */
export function namedAddresses(interfaces: readonly LanInterface[]): readonly string[] {
  const rank = (address: string): number =>
    address.includes(':') ? (/^fe[89ab]/i.test(address) ? 2 : 1) : 0;
  return interfaces
    .filter(({ skipped }) => skipped === null)
    .flatMap(({ addresses }) => addresses)
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, limits.beaconAddressesMax);
}

/** Who was not heard for so long has stopped. */
const duplicateMs = 60_000;

/** What a beacon hears, for people and programs. */
export function networkView(
  { beacon, interfaces, unsent }: BeaconService,
  now: number,
): NetworkView {
  const { duplicate } = beacon;
  return {
    enabled: true,
    interfaces: interfaces.map(interfaceView),
    nodes: beacon.neighbours(now).map((node) => nodeView(node, now)),
    strangers: beacon.strangers(now).map((stranger) => strangerView(stranger, now)),
    duplicate_at: duplicate && now - duplicate.atMs < duplicateMs ? duplicate.host : null,
    counters: { ...beacon.counters, unsent, unfit: beacon.unfit },
  };
}

function interfaceView(found: LanInterface): NetworkInterfaceView {
  const { name, addresses, skipped, problem } = found;
  return { name, addresses, used: skipped === null, reason: skipped ?? problem };
}

function nodeView(node: Neighbour, now: number): HeardNodeView {
  const { id, record, address, card } = node;
  return {
    id,
    name: record.name,
    state: presenceOf(node, now) === 'online' ? 'online' : 'stale',
    address: addressText(address),
    channel: channelOf(node, now),
    roles: record.roles,
    version: record.ver,
    gpus: record.gpus.length,
    age_ms: Math.round(now - node.heardAtMs),
    clock_ahead_ms: Math.round(node.clockAheadMs),
    card,
  };
}

function strangerView(stranger: Stranger, now: number): StrangerView {
  const { kind, id, name, cluster, clusterName, host, ports, roles, gpus } = stranger;
  return {
    kind,
    id,
    name,
    cluster_id: cluster || null,
    cluster: clusterName || null,
    address: host,
    https_port: ports.https || null,
    roles,
    gpus,
    age_ms: Math.round(now - stranger.heardAtMs),
  };
}
