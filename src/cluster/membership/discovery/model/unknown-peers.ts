/**
 * Tracks nodes on the LAN that are not cluster members, and lists the clusters that they belong to.
 */

import { presenceAfter } from '../../../../domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { addressGroup, FairShare } from '../../../../lib/fair-share.ts';
import { addressText } from '../../../../lib/ip-address.ts';
import type { SenderStatus } from './codec.ts';
import type { BeaconGpu, BeaconPorts, BeaconRecord, BeaconSender } from './messages.ts';

/**
 * The heartbeat interval assumed for peers that send unsigned heartbeats in the format of the
 * CoreLink project. That format has no field for the interval.
 */
const unsignedEveryMs = 5000;

/**
 * Why a peer is not a verified member. In addition to the values of `SenderStatus`:
 * - `unconfirmed`: a member whose timestamps are so far off that its beacons could be replays, and
 *   that has not yet responded to a direct request.
 * - `unsigned`: a sender that uses the unauthenticated format of the CoreLink project.
 */
export type UnknownPeerKind = Exclude<SenderStatus, 'member'> | 'unconfirmed' | 'unsigned';

/** A machine on this network that is not a member. All self-reported fields are untrusted. */
export interface UnknownPeer {
  readonly kind: UnknownPeerKind;
  /** Node id, or the self-reported name of an unsigned peer. */
  readonly id: string;
  readonly name: string;
  /** Cluster id, or empty if the peer has none. */
  readonly cluster: string;
  readonly clusterName: string;
  /** Source address of the last beacon. */
  readonly host: string;
  readonly roles: readonly string[];
  readonly ports: BeaconPorts;
  readonly gpus: readonly BeaconGpu[];
  /** Monotonic ms of the last beacon. */
  readonly lastSeenMs: number;
  readonly intervalMs: number;
}

/** The table of unknown peers, bounded both in total and per address. */
export class UnknownPeers {
  readonly #peers = new Map<string, UnknownPeer>();
  readonly #slots = new FairShare<string>(clusterLimits.beaconUnknownPeersMax);

  /** Records a peer that sent a signed beacon. Returns false if a limit is reached. */
  note(now: number, kind: UnknownPeerKind, from: BeaconSender, record: BeaconRecord, host: string) {
    return this.#store(now, {
      kind,
      id: from.node_id,
      name: record.name,
      cluster: from.cluster,
      clusterName: record.cluster_name,
      host: reachableHost(host, record.addr),
      roles: record.roles,
      ports: record.ports,
      gpus: record.gpus,
      lastSeenMs: now,
      intervalMs: record.every_ms,
    });
  }

  /** Records a peer that sent an unsigned heartbeat. Returns false if a limit is reached. */
  recordUnsigned(now: number, name: string, gpus: readonly BeaconGpu[], host: string): boolean {
    return this.#store(now, {
      kind: 'unsigned',
      id: name,
      name,
      cluster: '',
      clusterName: '',
      host,
      roles: [],
      ports: { https: 0, link: 0, gossip: 0 },
      gpus,
      lastSeenMs: now,
      intervalMs: unsignedEveryMs,
    });
  }

  /** Online and stale peers, in the order in which they were first seen. */
  all(now: number): readonly UnknownPeer[] {
    return [...this.#peers.values()].filter((peer) => !isExpired(peer, now));
  }

  /** Removes a peer from this table once it has been verified as a member. */
  forget(id: string): void {
    for (const [key, peer] of this.#peers) {
      if (peer.id === id && peer.kind !== 'unsigned') this.#delete(key);
    }
  }

  #store(now: number, peer: UnknownPeer): boolean {
    // Unsigned peers can claim any name, so their map keys also include the source address.
    const isUnsigned = peer.kind === 'unsigned';
    const key = isUnsigned ? `unsigned ${peer.host} ${peer.id}` : peer.id;
    if (!this.#peers.has(key) && !this.#reserveSlot(now, key, peer.host)) return false;
    this.#peers.set(key, peer);
    return true;
  }

  #delete(key: string): void {
    this.#peers.delete(key);
    this.#slots.release(key);
  }

  #reserveSlot(now: number, key: string, host: string): boolean {
    let atHost = 0;
    for (const [known, other] of this.#peers) {
      if (isExpired(other, now)) this.#delete(known);
      else if (other.host === host) atHost += 1;
    }
    if (atHost >= clusterLimits.beaconUnknownPeersPerAddressMax) return false;
    const excess = this.#slots.take(addressGroup(host), key);
    for (const other of excess) this.#peers.delete(other);
    return !excess.includes(key);
  }
}

function isExpired(peer: UnknownPeer, now: number): boolean {
  return presenceAfter(now - peer.lastSeenMs, peer.intervalMs) === 'removed';
}

/**
 * Chooses the address at which to reach a node over TCP. Avoids link-local IPv6, which most
 * programs cannot use.
 * @param source Source address of the node's beacon.
 * @param advertised Addresses that the node advertises.
 */
export function reachableHost(source: string, advertised: readonly string[]): string {
  if (!isLinkLocal(source)) return source;
  const ipv4 = advertised.find((address) => !address.includes(':'));
  return ipv4 ?? advertised.find((address) => !isLinkLocal(address)) ?? source;
}

function isLinkLocal(address: string): boolean {
  return /^fe[89ab]/i.test(address);
}

/**
 * A cluster that a machine has discovered before joining it. The data is unauthenticated. The
 * cluster's identity is verified only during the join, when the user compares a six-digit code.
 */
export interface DiscoveredClusterView {
  readonly id: string;
  readonly name: string;
  /** `host:port` of an API server in the cluster. */
  readonly address: string;
  /** Name of the node at `address`. */
  readonly node: string;
  readonly is_controller: boolean;
  /** Number of the cluster's nodes seen on the network. */
  readonly nodes: number;
  readonly age_ms: number;
}

/** Lists discovered clusters, sorted by name. Each entry points to a controller if one was seen. */
export function discoveredClusters(
  peers: readonly UnknownPeer[],
  now: number,
): readonly DiscoveredClusterView[] {
  const foreign = peers.filter(({ kind, ports }) => kind === 'foreign' && ports.https !== 0);
  const byCluster = Map.groupBy(foreign, ({ cluster }) => cluster);
  const clusters = [...byCluster].flatMap(([id, nodes]) => {
    const best = nodes.find(isController) ?? nodes[0];
    if (best === undefined) return [];
    return {
      id,
      name: best.clusterName,
      address: addressText({ host: best.host, port: best.ports.https }),
      node: best.name,
      is_controller: isController(best),
      nodes: nodes.length,
      age_ms: Math.round(now - best.lastSeenMs),
    };
  });
  return clusters.toSorted((a, b) => (a.name + a.id < b.name + b.id ? -1 : 1));
}

function isController({ roles }: UnknownPeer): boolean {
  return roles.includes('controller');
}
