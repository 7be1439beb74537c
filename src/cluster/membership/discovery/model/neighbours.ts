/** The table of cluster members seen through beacons, with replay protection. */

import { type Presence, presenceAfter } from '../../../../domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { Address } from '../../../../lib/ip-address.ts';
import type { JsonObject } from './canonical-json.ts';
import { DescriptorAssembly } from './descriptor.ts';
import type { BeaconRecord, BeaconSender, DescriptorPart } from './messages.ts';

/** How a member's beacons arrive. */
export type Channel = 'multicast' | 'unicast';

/** The current time: monotonic ms for durations, and wall-clock ms for comparing clocks. */
export interface ClockReading {
  readonly now: number;
  readonly wallNow: number;
}

/** A cluster member as described by its beacons. */
export interface Neighbour {
  readonly id: string;
  readonly boot: string;
  readonly record: BeaconRecord;
  /** Destination for unicast requests to the node. */
  readonly address: Address;
  /** Monotonic ms of the last multicast from the node, or -Infinity if there was none. */
  readonly multicastAtMs: number;
  /**
   * The node's clock minus the local clock, in ms. Approximate, due to latency and timestamp
   * rounding.
   */
  readonly clockAheadMs: number;
  /** When the last valid beacon from the node arrived, in monotonic ms. */
  readonly lastSeenMs: number;
  readonly descriptor: JsonObject | null;
}

/**
 * The result of processing the state (record) that a member sent in a beacon. These results reject
 * it:
 * - `repeated`: a duplicate, for example from a second network.
 * - `stale`: older than the known record, and therefore a replay.
 * - `unconfirmed`: its timestamp suggests a replay, so the sender must first respond to a request.
 * - `full`: the table has no space for another node.
 */
export type Acceptance =
  'first' | 'restarted' | 'newer' | 'repeated' | 'stale' | 'unconfirmed' | 'full';

export interface ReceivedRecord {
  readonly from: BeaconSender;
  readonly record: BeaconRecord;
  /** Source address of the datagram. */
  readonly source: Address;
  readonly channel: Channel;
  /**
   * True if the record arrived in response to a request from this node. The response echoes the
   * request's random nonce, so it cannot be a replay, whatever its timestamp.
   */
  readonly isResponse: boolean;
}

/**
 * A heartbeat is treated as a possible replay if its timestamp differs by more than this from the
 * time that the sender's clock is expected to show.
 */
export const replayWindowMs = 60_000;

type Watermark = Pick<Neighbour, 'boot'> & { readonly seq: number };

/** Members by node id. The caller must pass in only verified messages. */
export class Neighbours {
  readonly #nodes = new Map<string, Neighbour>();
  /** Id of the node last seen at each host. */
  readonly #ids = new Map<string, string>();
  /**
   * The newest boot id and sequence number seen from each node. An older beacon is a replay and is
   * rejected. Entries are kept even after a node is removed from the table.
   */
  readonly #watermarks = new Map<string, Watermark>();
  readonly #assemblies = new Map<string, DescriptorAssembly>();

  receiveRecord(at: ClockReading, received: ReceivedRecord): Acceptance {
    const { from, record } = received;
    const watermark = this.#watermarks.get(from.node_id);
    if (watermark !== undefined) {
      const order = compare(watermark, { boot: from.boot, seq: record.seq });
      if (order === 0 && !received.isResponse) return 'repeated';
      if (order > 0) return 'stale';
    }
    const known = this.#live(from.node_id, at.now);
    if (!received.isResponse && !isFresh(at, record, known)) return 'unconfirmed';
    if (!this.#nodes.has(from.node_id) && !this.#ensureCapacity(at.now)) return 'full';
    this.#store(at, received, known);
    if (known === undefined) return 'first';
    return known.boot === from.boot ? 'newer' : 'restarted';
  }

  /**
   * Adds one received part of a node's hardware profile (descriptor). Stores the profile once all
   * parts have arrived.
   */
  addDescriptorPart(
    sha256: (data: Uint8Array) => Uint8Array,
    nodeId: string,
    part: DescriptorPart,
  ): void {
    const node = this.#nodes.get(nodeId);
    if (node === undefined || node.record.card !== part.digest || node.descriptor !== null) return;
    let assembly = this.#assemblies.get(nodeId);
    if (assembly?.digest !== part.digest) assembly = new DescriptorAssembly(part.digest);
    this.#assemblies.set(nodeId, assembly);
    const card = assembly.add(sha256, part);
    if (card === undefined) return;
    this.#assemblies.delete(nodeId);
    this.#nodes.set(nodeId, { ...node, descriptor: card });
  }

  /** Returns undefined if the node is unknown or removed. */
  get(nodeId: string, now: number): Neighbour | undefined {
    return this.#live(nodeId, now);
  }

  /** Online and stale members, in the order in which they were first seen. */
  all(now: number): readonly Neighbour[] {
    return [...this.#nodes.values()].filter((node) => presenceOf(node, now) !== 'removed');
  }

  /** Whether an online or stale member has this address. */
  hasAddress(host: string, now: number): boolean {
    return this.#live(this.#ids.get(host), now)?.address.host === host;
  }

  forget(nodeId: string): void {
    this.#unindexAddress(nodeId);
    this.#nodes.delete(nodeId);
    this.#assemblies.delete(nodeId);
  }

  #live(nodeId: string | null | undefined, now: number): Neighbour | undefined {
    const node = this.#nodes.get(nodeId);
    return node !== undefined && presenceOf(node, now) !== 'removed' ? node : undefined;
  }

  #store(
    { now, wallNow }: ClockReading,
    received: ReceivedRecord,
    known: Neighbour | undefined,
  ): void {
    const { from, record, channel } = received;
    const id = from.node_id;
    const address = addressOf(received);
    this.#unindexAddress(id);
    this.#ids.set(address.host, id);
    this.#nodes.set(id, {
      id,
      boot: from.boot,
      record,
      address,
      multicastAtMs: channel === 'multicast' ? now : (known?.multicastAtMs ?? -Infinity),
      clockAheadMs: record.epoch * 1000 - wallNow,
      lastSeenMs: now,
      descriptor:
        known !== undefined && known.record.card === record.card ? known.descriptor : null,
    });
    // Reinsert to keep LRU order, so that the nodes absent the longest are evicted first.
    this.#watermarks.delete(id);
    this.#watermarks.set(id, { boot: from.boot, seq: record.seq });
    const [oldest] = this.#watermarks.keys();
    if (this.#watermarks.size > 2 * clusterLimits.nodesMax && oldest !== undefined)
      this.#watermarks.delete(oldest);
  }

  #unindexAddress(nodeId: string): void {
    const host = this.#nodes.get(nodeId)?.address.host ?? '';
    if (this.#ids.get(host) === nodeId) this.#ids.delete(host);
  }

  #ensureCapacity(now: number): boolean {
    if (this.#nodes.size < clusterLimits.nodesMax) return true;
    for (const node of this.#nodes.values()) {
      if (presenceOf(node, now) === 'removed') this.forget(node.id);
    }
    return this.#nodes.size < clusterLimits.nodesMax;
  }
}

export function presenceOf(node: Neighbour, now: number): Presence {
  return presenceAfter(now - node.lastSeenMs, node.record.every_ms);
}

/**
 * Returns `multicast` if a multicast beacon from the node arrived recently, and `unicast`
 * otherwise. Unicast responses are ignored here, because they arrive whether or not multicast
 * works.
 */
export function channelOf(node: Neighbour, now: number): Channel {
  const byMulticast = presenceAfter(now - node.multicastAtMs, node.record.every_ms);
  return byMulticast === 'online' ? 'multicast' : 'unicast';
}

/** Compares two records by boot id, then by `seq`. Returns a negative number if `b` is newer. */
function compare(a: Watermark, b: Watermark): number {
  if (a.boot !== b.boot) return a.boot < b.boot ? -1 : 1;
  return a.seq - b.seq;
}

/**
 * Chooses the address for requests to a node: the datagram's source, but only if the signed record
 * lists it. This stops an attacker from redirecting requests by replaying another node's heartbeat.
 */
function addressOf({ record, source }: ReceivedRecord): Address {
  const [first] = record.addr;
  const plain = source.host.replace(/%.*$/s, '');
  if (first === undefined || record.addr.includes(plain)) return source;
  return { host: first, port: source.port };
}

/**
 * Whether a beacon's timestamp is within `replayWindowMs` of the current time. The check allows for
 * the sender's known clock offset, so a constant clock skew is tolerated.
 */
function isFresh(
  { wallNow }: ClockReading,
  record: BeaconRecord,
  known: Neighbour | undefined,
): boolean {
  const aheadMs = record.epoch * 1000 - wallNow;
  return Math.abs(aheadMs - (known?.clockAheadMs ?? 0)) <= replayWindowMs;
}
