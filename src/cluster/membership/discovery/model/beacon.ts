/**
 * The beacon (LAN discovery) protocol for one node. A node multicasts its *record*, a summary of
 * its state, in heartbeats. In a periodic *digest round*, it also requests the records of some
 * peers by unicast. Incoming datagrams are rate limited.
 *
 * A sender is either a neighbour (a verified cluster member) or an unknown peer. A neighbour is
 * `online`, `stale` or `removed`, depending on the age of its last record.
 *
 * Invariants:
 * - Only signed messages with a valid membership proof update the neighbour table.
 * - A digest response is accepted only if its nonce matches a pending request.
 * - A node with `isSilent` set only listens, and sends nothing.
 */

import {
  type BeaconTiming,
  beaconTimings,
  heartbeatFloorMs,
  jittered,
} from '../../../../domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { toHex } from '../../../../lib/bytes.ts';
import type { Address } from '../../../../lib/ip-address.ts';
import { SourceRates, TokenBucket } from '../../../../lib/rate-limit.ts';
import { Announcer, type BeaconSelf, type Outgoing } from './announcer.ts';
import { openBeacon, type SenderStatus } from './codec.ts';
import {
  type BeaconMessage,
  type BeaconRecord,
  type BeaconSender,
  nonceBytes,
} from './messages.ts';
import {
  type Channel,
  type ClockReading,
  channelOf,
  type Neighbour,
  Neighbours,
  type ReceivedRecord,
} from './neighbours.ts';
import { type UnknownPeer, type UnknownPeerKind, UnknownPeers } from './unknown-peers.ts';

/**
 * Peers from which no multicast arrives are contacted by unicast. This many are contacted in each
 * periodic round.
 */
const silentPeersPerRound = 16;
/**
 * When a controller sees a machine that has no cluster, it sends a heartbeat within this time, so
 * that the machine discovers the cluster quickly.
 */
const newcomerMs = 500;

export interface BeaconOptions {
  readonly self: BeaconSelf;
  /** The boot id, which identifies this run of the daemon. See `makeBoot`. */
  readonly boot: string;
  readonly timing: BeaconTiming;
  readonly random: { bytes(count: number): Uint8Array; uint32(): number };
  /** If true, the node only listens. */
  readonly isSilent: boolean;
}

/** Counts of received datagrams, by outcome. */
const zeroCounters = {
  received: 0,
  throttled: 0,
  own: 0,
  oversized: 0,
  malformed: 0,
  forged: 0,
  unchecked: 0,
  unknown_peers: 0,
  crowded: 0,
  unanswered: 0,
  first: 0,
  restarted: 0,
  newer: 0,
  repeated: 0,
  stale: 0,
  unconfirmed: 0,
  full: 0,
};

/**
 * Announces this node, tracks other nodes, and probes peers whose multicast does not arrive.
 * Performs no I/O: the caller passes in datagrams and the time, and sends the output of `drain`.
 */
export class Beacon {
  readonly counters = { ...zeroCounters };
  readonly #options: BeaconOptions;
  readonly #neighbours = new Neighbours();
  readonly #unknownPeers = new UnknownPeers();
  readonly #requests: PendingRequests;
  readonly #announcer: Announcer;
  readonly #limiter: IngressLimiter;
  readonly #schedule: Schedule;
  #peers: readonly Address[] = [];
  #peerCursor = 0;
  #duplicate: { readonly host: string; readonly atMs: number } | null = null;
  #duplicateServer: (Address & { readonly atMs: number }) | null = null;

  constructor(options: BeaconOptions, now: number) {
    const { self, boot, timing, random, isSilent } = options;
    this.#options = options;
    this.#requests = new PendingRequests((count) => random.bytes(count));
    this.#announcer = new Announcer(self, boot, timing);
    this.#limiter = new IngressLimiter(now);
    this.#schedule = new Schedule(timing, () => random.uint32(), now, isSilent);
  }

  /** Monotonic time in ms at which `tick` must next be called. */
  wakeAt(): number {
    return this.#schedule.wakeAt();
  }

  tick({ now, wallNow }: ClockReading): void {
    if (this.#schedule.takeHeartbeat(now)) this.#announcer.heartbeat(wallNow);
    if (this.#schedule.takeDigest(now)) this.#runDigestRound(now);
  }

  /**
   * Sets the addresses of possible members: configured, cached or from gossip. Duplicates are
   * harmless.
   */
  setPeers(peers: readonly Address[]): void {
    this.#peers = peers.slice(0, clusterLimits.beaconPeersMax);
  }

  /**
   * Sends the next heartbeat and the next unicast requests to peers early. Call it when the network
   * or this node's announced state has changed.
   */
  announceSoon(now: number): void {
    if (this.#options.isSilent) return;
    this.#schedule.expediteHeartbeat(now, 0);
    this.#schedule.expediteDigest(now);
  }

  drain(): readonly Outgoing[] {
    const outgoing = this.#announcer.drain();
    // This node receives its own multicast. Remember each datagram's hash, so that the echo is
    // dropped without a signature check.
    for (const { to, bytes } of outgoing)
      if (to === null) this.#limiter.remember(this.#digestOf(bytes));
    return outgoing;
  }

  #digestOf(bytes: Uint8Array): string {
    return toHex(this.#options.self.signer().crypto.sha256(bytes).subarray(0, 8));
  }

  /** Number of messages dropped because they did not fit in a datagram. */
  get oversizedCount(): number {
    return this.#announcer.oversizedCount;
  }

  /** Cluster members that are online or stale. */
  neighbours(now: number): readonly Neighbour[] {
    return this.#neighbours.all(now);
  }

  neighbour(nodeId: string, now: number): Neighbour | undefined {
    return this.#neighbours.get(nodeId, now);
  }

  /** Nodes on the network that are not verified members. */
  unknownPeers(now: number): readonly UnknownPeer[] {
    return this.#unknownPeers.all(now);
  }

  /** Host and last-seen time of another machine that runs with this node's key, or null. */
  get duplicate(): { readonly host: string; readonly atMs: number } | null {
    return this.#duplicate;
  }

  /**
   * The HTTPS address and arrival time of the latest beacon that has this node's key but a different
   * boot id. The address may be stale, because anyone can replay a beacon that this node sent before
   * it restarted.
   */
  get duplicateServer(): (Address & { readonly atMs: number }) | null {
    return this.#duplicateServer;
  }

  /** Handles one untrusted datagram. Never throws. */
  receive(at: ClockReading, source: Address, channel: Channel, bytes: Uint8Array): void {
    this.counters.received += 1;
    const isMember = () => this.#neighbours.hasAddress(source.host, at.now);
    if (!this.#limiter.allow(at.now, source.host, isMember)) {
      this.counters.throttled += 1;
      return;
    }
    const { self } = this.#options;
    const { crypto, proofKeys } = self.signer();
    const digest = this.#digestOf(bytes);
    if (this.#limiter.isRepeated(digest)) {
      this.counters.repeated += 1;
      return;
    }
    const opened = openBeacon(bytes, {
      crypto,
      proofKeys,
      cluster: self.cluster(),
      mayVerifyUnknownPeer: () => this.#limiter.takeVerificationToken(at.now),
    });
    if (opened.kind === 'dropped') this.counters[opened.problem] += 1;
    else if (opened.kind === 'unsigned') {
      const { name, gpus } = opened;
      this.#countUnknownPeer(this.#unknownPeers.recordUnsigned(at.now, name, gpus, source.host));
    } else {
      this.#limiter.remember(digest);
      this.#dispatch(at, source, channel, opened.senderStatus, opened.beacon);
    }
  }

  #dispatch(
    at: ClockReading,
    source: Address,
    channel: Channel,
    status: SenderStatus,
    beacon: BeaconMessage,
  ): void {
    const { from } = beacon;
    if (from.node_id === this.#options.self.nodeId) this.#handleOwnBeacon(at, beacon, source);
    else if (status !== 'member') {
      if (beacon.type === 'heartbeat') {
        this.#recordUnknownPeer(at.now, status, from, beacon.record, source);
      }
    } else if (beacon.type === 'heartbeat') {
      const { record } = beacon;
      this.#handleRecord(at, { from, record, source, channel, isResponse: false });
    } else if (beacon.type === 'digest_req') this.#handleRequest(at, beacon, source);
    else this.#handleResponse(at, beacon, source, channel);
  }

  #handleRecord(at: ClockReading, received: ReceivedRecord): void {
    const { from, record, source } = received;
    const acceptance = this.#neighbours.receiveRecord(at, received);
    this.counters[acceptance] += 1;
    if (acceptance === 'unconfirmed') {
      this.#unknownPeers.note(at.now, 'unconfirmed', from, record, source.host);
      this.#sendRequest(at.now, from.node_id, source, '');
      return;
    }
    if (acceptance === 'first') {
      this.#unknownPeers.forget(from.node_id);
      // Even on a metered network, let a new neighbour learn soon whether multicast reaches it.
      if (
        !this.#options.isSilent &&
        this.#options.timing.heartbeatMs > beaconTimings.lan.heartbeatMs
      )
        this.#schedule.expediteHeartbeat(at.now, beaconTimings.lan.heartbeatMs);
    }
    const node = this.#neighbours.get(from.node_id, at.now);
    if (node === undefined || node.descriptor !== null || node.record.card === '') return;
    this.#sendRequest(at.now, node.id, node.address, node.record.card);
  }

  #handleResponse(
    at: ClockReading,
    { from, nonce, record, part }: Extract<BeaconMessage, { type: 'digest_resp' }>,
    source: Address,
    channel: Channel,
  ): void {
    if (!this.#requests.matchesResponse(at.now, nonce, from.node_id)) {
      this.counters.unanswered += 1;
      return;
    }
    if (record !== null)
      this.#handleRecord(at, { from, record, source, channel, isResponse: true });
    const { sha256 } = this.#options.self.signer().crypto;
    if (part !== null) this.#neighbours.addDescriptorPart(sha256, from.node_id, part);
  }

  #recordUnknownPeer(
    now: number,
    kind: UnknownPeerKind,
    from: BeaconSender,
    record: BeaconRecord,
    source: Address,
  ): void {
    this.#countUnknownPeer(this.#unknownPeers.note(now, kind, from, record, source.host));
    const isController = this.#options.self.facts().roles.includes('controller');
    const matchesResponse = kind === 'joining' && isController && !this.#options.isSilent;
    if (matchesResponse) this.#schedule.expediteHeartbeat(now, newcomerMs);
  }

  #countUnknownPeer(isRecorded: boolean): void {
    this.counters[isRecorded ? 'unknown_peers' : 'crowded'] += 1;
  }

  #handleOwnBeacon({ now, wallNow }: ClockReading, beacon: BeaconMessage, source: Address): void {
    this.counters.own += 1;
    const { from } = beacon;
    const { host } = source;
    if (from.boot === this.#options.boot) return;
    // The beacon has this node's key but comes from a different daemon run. If that run started
    // before this one, the beacon may be a replay from before a restart. If it started later,
    // another machine must be using the key.
    if (from.boot > this.#options.boot) this.#duplicate = { host, atMs: now };
    if (beacon.type === 'digest_req' || beacon.record === null) return;
    this.#duplicateServer = { host, port: beacon.record.ports.https, atMs: now };
    // The sender may be a clone of this machine that has just started. Respond immediately, so that
    // the clone detects this node before it does any work.
    if (beacon.type === 'heartbeat' && !this.#options.isSilent) {
      const nonce = toHex(this.#options.random.bytes(nonceBytes));
      this.#announcer.sendDigestResponse(source, wallNow, { nonce, card: '' });
    }
  }

  #handleRequest(
    at: ClockReading,
    { from, target, nonce, card }: Extract<BeaconMessage, { type: 'digest_req' }>,
    to: Address,
  ): void {
    const { self, isSilent, timing } = this.#options;
    if (isSilent || (target !== '' && target !== self.nodeId)) return;
    // If this node has received no beacon from the requester recently, the requester's multicast
    // probably does not arrive here. Request its state by unicast in return.
    const requester = this.#neighbours.get(from.node_id, at.now);
    if (requester === undefined || at.now - requester.lastSeenMs > timing.heartbeatMs) {
      this.#sendRequest(at.now, from.node_id, to, '');
    }
    this.#announcer.sendDigestResponse(to, at.wallNow, { nonce, card });
  }

  /**
   * Requests the current state of some peers by unicast: one random member, and the known peers
   * from which no multicast arrives.
   */
  #runDigestRound(now: number): void {
    if (this.#options.self.cluster() === '') return;
    const neighbours = this.#neighbours.all(now);
    const one = neighbours[this.#options.random.uint32() % Math.max(1, neighbours.length)];
    if (one !== undefined) this.#sendRequest(now, one.id, one.address, '');
    const reached = new Set(
      neighbours
        .filter((node) => channelOf(node, now) === 'multicast')
        .map(({ address }) => address.host),
    );
    const silent = this.#peers.filter(({ host }) => !reached.has(host));
    for (let count = Math.min(silentPeersPerRound, silent.length); count > 0; count--) {
      const peer = silent[this.#peerCursor++ % silent.length];
      if (peer !== undefined) this.#sendRequest(now, '', peer, '');
    }
  }

  #sendRequest(now: number, target: string, to: Address, card: string): void {
    if (this.#options.isSilent) return;
    const nonce = this.#requests.open(now, target, to);
    if (nonce === undefined) return;
    const seq = this.#neighbours.get(target, now)?.record.seq ?? 0;
    this.#announcer.sendDigestRequest(to, { target, seq, nonce, card });
  }
}

/** The rate limits allow bursts of this many seconds' worth of datagrams. */
const sourceBurstS = 3;
const unknownPeerBurstS = 2;

/** Rate-limits and deduplicates incoming datagrams, to bound the work that a sender can cause. */
class IngressLimiter {
  readonly #sources = ratesOf(clusterLimits.beaconSourcesMax);
  /**
   * Rate limits for members. They are separate, so that a flood from many addresses cannot starve
   * members.
   */
  readonly #members = ratesOf(clusterLimits.nodesMax);
  readonly #unknownPeers: TokenBucket;
  readonly #checks: TokenBucket;
  /** Hashes of the most recent signed beacons, for detecting duplicates. */
  readonly #recent = new Set<string>();

  constructor(now: number) {
    this.#unknownPeers = bucket(clusterLimits.beaconsFromUnknownPeersMax, now);
    this.#checks = bucket(clusterLimits.beaconUnknownPeerChecksMax, now);
  }

  /** @param isMember Returns whether a live member has this address. */
  allow(now: number, host: string, isMember: () => boolean): boolean {
    // Limit per address, not per IPv6 prefix, because all machines on a LAN share the prefix.
    if (isMember()) return this.#members.take(now, host);
    return this.#sources.take(now, host) && this.#unknownPeers.take(now);
  }

  /**
   * Whether the signature of a beacon from a non-member may be verified now. Verification is
   * expensive, so it is rate limited.
   */
  takeVerificationToken(now: number): boolean {
    return this.#checks.take(now);
  }

  /**
   * Whether a beacon with this hash was seen recently. Duplicates are normal, because a beacon
   * arrives once on each network that two machines share.
   */
  isRepeated(digest: string): boolean {
    return this.#recent.has(digest);
  }

  remember(digest: string): void {
    this.#recent.add(digest);
    const [oldest = ''] = this.#recent;
    if (this.#recent.size > clusterLimits.beaconDedupCacheMax) this.#recent.delete(oldest);
  }
}

function bucket(perSecond: number, now: number): TokenBucket {
  return new TokenBucket(perSecond, unknownPeerBurstS * perSecond, now);
}

/** How long a request stays pending. An identical request is not sent during this time. */
const responseTimeoutMs = 5000;

interface PendingRequest {
  readonly target: string;
  readonly address: Address;
  readonly sentAtMs: number;
}

/**
 * The unicast requests that await a response, by their random nonce. A response must echo the
 * nonce, so an old response cannot be replayed.
 */
class PendingRequests {
  readonly #pending = new Map<string, PendingRequest>();
  readonly #randomBytes: (count: number) => Uint8Array;

  constructor(randomBytes: (count: number) => Uint8Array) {
    this.#randomBytes = randomBytes;
  }

  /**
   * Registers a request and returns its nonce, or undefined if an identical request is pending.
   * @param target Node id, or empty for any node at the address.
   */
  open(now: number, target: string, address: Address): string | undefined {
    this.#expire(now);
    const isSame = (other: PendingRequest): boolean =>
      other.target === target &&
      other.address.host === address.host &&
      other.address.port === address.port;
    if ([...this.#pending.values()].some(isSame)) return undefined;
    const [oldest] = this.#pending.keys();
    if (this.#pending.size >= clusterLimits.beaconPendingRequestsMax && oldest !== undefined) {
      this.#pending.delete(oldest);
    }
    const nonce = toHex(this.#randomBytes(nonceBytes));
    this.#pending.set(nonce, { target, address, sentAtMs: now });
    return nonce;
  }

  /**
   * Whether a response matches a pending request. The request stays pending, because a response can
   * consist of several datagrams.
   */
  matchesResponse(now: number, nonce: string, nodeId: string): boolean {
    this.#expire(now);
    const request = this.#pending.get(nonce);
    return request !== undefined && (request.target === '' || request.target === nodeId);
  }

  #expire(now: number): void {
    for (const [nonce, { sentAtMs }] of this.#pending) {
      if (now - sentAtMs < responseTimeoutMs) return;
      this.#pending.delete(nonce);
    }
  }
}

/**
 * After startup, the first unicast requests to peers are sent after this fraction of the usual
 * interval. Peers that multicast does not reach are then found quickly.
 */
const firstDigestFraction = 0.1;

/**
 * Schedules the multicast heartbeats and the periodic unicast requests to peers (digest rounds).
 */
class Schedule {
  readonly #timing: BeaconTiming;
  readonly #uint32: () => number;
  #heartbeatAtMs: number;
  #lastHeartbeatMs = -Infinity;
  #digestAtMs: number;

  /** @param isSilent If true, nothing is scheduled. */
  constructor(timing: BeaconTiming, uint32: () => number, now: number, isSilent: boolean) {
    this.#timing = timing;
    this.#uint32 = uint32;
    this.#heartbeatAtMs = isSilent ? Infinity : now;
    this.#digestAtMs = isSilent ? Infinity : now + firstDigestFraction * this.#digestInterval();
  }

  wakeAt(): number {
    return Math.min(this.#heartbeatAtMs, this.#digestAtMs);
  }

  /** Returns true if a heartbeat is due, and schedules the next one. */
  takeHeartbeat(now: number): boolean {
    if (now < this.#heartbeatAtMs) return false;
    const { heartbeatMs, heartbeatJitterMs } = this.#timing;
    this.#lastHeartbeatMs = now;
    this.#heartbeatAtMs = now + jittered(heartbeatMs, heartbeatJitterMs, this.#uint32());
    return true;
  }

  /** Returns true if a round of unicast requests to peers is due, and schedules the next one. */
  takeDigest(now: number): boolean {
    if (now < this.#digestAtMs) return false;
    this.#digestAtMs = now + this.#digestInterval();
    return true;
  }

  /** Schedules a heartbeat at a random time within `withinMs`, respecting the minimum interval. */
  expediteHeartbeat(now: number, withinMs: number): void {
    const preferred = now + (withinMs * this.#uint32()) / 0xffff_ffff;
    const earliest = Math.max(preferred, this.#lastHeartbeatMs + heartbeatFloorMs);
    this.#heartbeatAtMs = Math.min(this.#heartbeatAtMs, earliest);
  }

  /** Makes the next round of unicast requests to peers due immediately. */
  expediteDigest(now: number): void {
    this.#digestAtMs = Math.min(this.#digestAtMs, now);
  }

  #digestInterval(): number {
    const { digestMs, digestJitterMs } = this.#timing;
    return jittered(digestMs, digestJitterMs, this.#uint32());
  }
}

function ratesOf(sourcesMax: number): SourceRates {
  const perSecond = clusterLimits.beaconsPerSourceMax;
  return new SourceRates(perSecond, sourceBurstS * perSecond, sourcesMax);
}
