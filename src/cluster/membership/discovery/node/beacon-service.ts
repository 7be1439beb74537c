/**
 * Runs LAN discovery: connects the `Beacon` state machine to the sockets and the clock, and reports
 * what it has found to the API.
 */

import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { type Address, addressText } from '../../../../lib/ip-address.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { Lan, LanInterface } from '../../../../lib/ports/network.ts';
import type {
  DiscoveredNodeView,
  NetworkInterfaceView,
  NetworkView,
  UnknownPeerView,
} from '../api.ts';
import { Beacon, type BeaconOptions } from '../model/beacon.ts';
import { type ClockReading, channelOf, type Neighbour, presenceOf } from '../model/neighbours.ts';
import type { UnknownPeer } from '../model/unknown-peers.ts';

interface BeaconServiceOptions {
  readonly beacon: BeaconOptions;
  readonly lan: Lan;
  readonly clock: Clock;
  readonly log: Log;
  /** Called after every datagram, valid or not. */
  received?(): void;
  /** Called when the set of online members changes. */
  onNeighboursChanged?(nodeIds: ReadonlySet<string>): void;
  /**
   * Called when a beacon has this node's key but comes from another daemon process, such as a
   * clone. Receives the HTTPS address in that beacon.
   */
  onOwnIdentitySeen?(server: Address): void;
  /**
   * Addresses of possible members. Those from which no multicast beacons arrive are contacted by
   * unicast.
   */
  peers(): readonly Address[];
}

/** Runs a beacon's timers, and sends and receives its datagrams. */
export class BeaconService {
  readonly beacon: Beacon;
  readonly #options: BeaconServiceOptions;
  #cancel: () => void = () => {};
  #isRunning = false;
  #reportedDuplicateHost = '';
  #reportedDuplicateServerMs = -Infinity;
  #reportedOnline: ReadonlySet<string> = new Set();

  constructor(options: BeaconServiceOptions) {
    this.#options = options;
    this.beacon = new Beacon(options.beacon, options.clock.now());
  }

  /** Resolves once listening. Never rejects: socket errors are reported in `interfaces`. */
  async start(): Promise<void> {
    const { lan, log } = this.#options;
    this.#isRunning = true;
    await lan.start({
      received: (from, isMulticast, bytes) => {
        this.beacon.receive(this.#readClocks(), from, isMulticast ? 'multicast' : 'unicast', bytes);
        this.#reportDuplicate();
        this.#reportDuplicateServer();
        this.#tick();
        this.#options.received?.();
      },
      changed: () => {
        log.info('network interfaces changed', { names: this.#namesInUse() });
        this.announceSoon();
      },
    });
    this.#tick();
  }

  /** Resolves once the sockets are closed. Idempotent, and safe to call before `start`. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    this.#cancel();
    await this.#options.lan.stop();
  }

  /**
   * Sends the next announcement early. Call it when the announced data, such as the addresses, has
   * changed.
   */
  announceSoon(): void {
    this.beacon.announceSoon(this.#options.clock.now());
    this.#tick();
  }

  get interfaces(): readonly LanInterface[] {
    return this.#options.lan.interfaces;
  }

  /** Number of datagrams that could not be sent. */
  get unsent(): number {
    return this.#options.lan.unsent;
  }

  #namesInUse(): readonly string[] {
    return this.interfaces.filter(({ skipped }) => skipped === null).map(({ name }) => name);
  }

  /** Runs due work, sends queued datagrams and schedules the next tick. */
  #tick(): void {
    if (!this.#isRunning) return;
    const { clock, lan, peers } = this.#options;
    if (clock.now() >= this.beacon.wakeAt()) {
      this.beacon.setPeers(peers());
      this.beacon.tick(this.#readClocks());
    }
    for (const { to, bytes } of this.beacon.drain()) {
      if (to === null) lan.announce(bytes);
      else lan.send(to, bytes);
    }
    this.#reportOnline();
    this.#cancel();
    const wakeAt = this.beacon.wakeAt();
    if (wakeAt === Infinity) return;
    this.#cancel = clock.after(Math.max(0, wakeAt - clock.now()), () => this.#tick());
  }

  /**
   * Calls `onNeighboursChanged` if the set of online members has changed. A member that goes silent
   * triggers no event, so this runs on every tick, which is at least as often as this node sends
   * heartbeats.
   */
  #reportOnline(): void {
    const now = this.#options.clock.now();
    const online = this.beacon
      .neighbours(now)
      .filter((node) => presenceOf(node, now) === 'online')
      .map(({ id }) => id);
    const before = this.#reportedOnline;
    if (online.length === before.size && online.every((id) => before.has(id))) return;
    this.#reportedOnline = new Set(online);
    this.#options.onNeighboursChanged?.(this.#reportedOnline);
  }

  #reportDuplicate(): void {
    const host = this.beacon.duplicate?.host ?? '';
    if (host === this.#reportedDuplicateHost) return;
    this.#reportedDuplicateHost = host;
    this.#options.log.warn(
      'duplicate node identity: another machine is using the key of this node',
      { host },
    );
  }

  #reportDuplicateServer(): void {
    const server = this.beacon.duplicateServer;
    if (server === null || server.atMs === this.#reportedDuplicateServerMs) return;
    this.#reportedDuplicateServerMs = server.atMs;
    this.#options.onOwnIdentitySeen?.(server);
  }

  #readClocks(): ClockReading {
    const { clock } = this.#options;
    return { now: clock.now(), wallNow: clock.wallNow() };
  }
}

/** The view of a node whose beacon is disabled. */
export const disabledNetworkView: NetworkView = {
  enabled: false,
  interfaces: [],
  nodes: [],
  unknown_peers: [],
  duplicate_address: null,
  counters: {},
};

/**
 * Returns the addresses to advertise, most useful first because the list may be truncated: IPv4,
 * routable IPv6, then link-local.
 */
export function advertisedAddresses(interfaces: readonly LanInterface[]): readonly string[] {
  const rank = (address: string): number =>
    address.includes(':') ? (/^fe[89ab]/i.test(address) ? 2 : 1) : 0;
  return interfaces
    .filter(({ skipped }) => skipped === null)
    .flatMap(({ addresses }) => addresses)
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, clusterLimits.beaconAddressesMax);
}

/**
 * Another machine that uses this node's key is reported until it has sent no beacon for this long.
 */
const duplicateTtlMs = 60_000;

/** Builds the API view of the interfaces, members and unknown peers that a beacon knows. */
export function networkView(
  { beacon, interfaces, unsent }: BeaconService,
  now: number,
): NetworkView {
  const { duplicate } = beacon;
  return {
    enabled: true,
    interfaces: interfaces.map(interfaceView),
    nodes: beacon.neighbours(now).map((node) => nodeView(node, now)),
    unknown_peers: beacon.unknownPeers(now).map((peer) => unknownPeerView(peer, now)),
    duplicate_address: duplicate && now - duplicate.atMs < duplicateTtlMs ? duplicate.host : null,
    counters: { ...beacon.counters, unsent, unfit: beacon.oversizedCount },
  };
}

function interfaceView(found: LanInterface): NetworkInterfaceView {
  const { name, addresses, skipped, problem } = found;
  return { name, addresses, used: skipped === null, reason: skipped ?? problem };
}

function nodeView(node: Neighbour, now: number): DiscoveredNodeView {
  const { id, record, address, descriptor: card } = node;
  return {
    id,
    name: record.name,
    state: presenceOf(node, now) === 'online' ? 'online' : 'stale',
    address: addressText(address),
    channel: channelOf(node, now),
    roles: record.roles,
    version: record.ver,
    gpus: record.gpus.length,
    age_ms: Math.round(now - node.lastSeenMs),
    clock_ahead_ms: Math.round(node.clockAheadMs),
    descriptor: card,
  };
}

function unknownPeerView(peer: UnknownPeer, now: number): UnknownPeerView {
  const { kind, id, name, cluster, clusterName, host, ports, roles, gpus } = peer;
  return {
    kind,
    id,
    name,
    cluster_id: cluster || null,
    cluster: clusterName || null,
    address: host,
    https_port: ports.https || null,
    roles,
    gpus: gpus.length,
    gpu_models: gpus.map(({ model, limit }) => (limit === '' ? model : `${model} (${limit})`)),
    age_ms: Math.round(now - peer.lastSeenMs),
  };
}
