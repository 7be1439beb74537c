import { toHex } from '../../../lib/bytes.ts';
import { limits } from '../../../lib/limits.ts';
import { SourceRates, TokenBucket } from '../../../lib/rate-limit.ts';
import type { Address } from '../../gossip/model/swim/address.ts';
import { Announcer, type BeaconSelf, type Outgoing } from './announcer.ts';
import { openBeacon, type Standing } from './codec.ts';
import {
  type BeaconMessage,
  type BeaconRecord,
  type BeaconSender,
  nonceBytes,
} from './messages.ts';
import {
  type Channel,
  channelOf,
  type Heard,
  type Moment,
  type Neighbour,
  Neighbours,
} from './neighbours.ts';
import { type BeaconTiming, heartbeatFloorMs, jittered } from './timing.ts';
import { type Stranger, type StrangerKind, Strangers } from './unknown-peers.ts';

/** Silent peers that are asked at each turn. */
const silentPeersPerTurn = 16;
/** A controller answers a newcomer within this time. */
const newcomerMs = 500;

export interface BeaconOptions {
  readonly self: BeaconSelf;
  /** See `makeBoot`. */
  readonly boot: string;
  readonly timing: BeaconTiming;
  readonly random: { bytes(count: number): Uint8Array; uint32(): number };
  /** It hears, but says nothing. */
  readonly isSilent: boolean;
}

/** What became of the datagrams that came. */
const zeroCounters = {
  received: 0,
  throttled: 0,
  own: 0,
  oversized: 0,
  malformed: 0,
  forged: 0,
  unchecked: 0,
  strangers: 0,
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
 * The beacon of one node: announces it, hears the others, asks who is silent. No I/O: datagrams and the
 * time are handed in, `drain` gives what is to be sent.
 */
export class Beacon {
  readonly counters = { ...zeroCounters };
  readonly #options: BeaconOptions;
  readonly #neighbours = new Neighbours();
  readonly #strangers = new Strangers();
  readonly #questions: Questions;
  readonly #voice: Announcer;
  readonly #gate: Gate;
  readonly #schedule: Schedule;
  #peers: readonly Address[] = [];
  #peerTurn = 0;
  #duplicate: { readonly host: string; readonly atMs: number } | null = null;
  #ownServer: (Address & { readonly atMs: number }) | null = null;

  constructor(options: BeaconOptions, now: number) {
    const { self, boot, timing, random, isSilent } = options;
    this.#options = options;
    this.#questions = new Questions((count) => random.bytes(count));
    this.#voice = new Announcer(self, boot, timing);
    this.#gate = new Gate(now);
    this.#schedule = new Schedule(timing, () => random.uint32(), now, isSilent);
  }

  /** Monotonic ms at which `tick` has something to do. */
  wakeAt(): number {
    return this.#schedule.wakeAt();
  }

  tick({ now, wallNow }: Moment): void {
    if (this.#schedule.takeHeartbeat(now)) this.#voice.heartbeat(wallNow);
    if (this.#schedule.takeDigest(now)) this.#askAround(now);
  }

  /** Addresses that may be members: configured, remembered, known by membership. Duplicates do no harm. */
  setPeers(peers: readonly Address[]): void {
    this.#peers = peers.slice(0, limits.beaconPeersMax);
  }

  /** Says something soon: the network, or what there is to say, has changed. */
  hurry(now: number): void {
    if (this.#options.isSilent) return;
    this.#schedule.hurryHeartbeat(now, 0);
    this.#schedule.hurryDigest(now);
  }

  drain(): readonly Outgoing[] {
    const said = this.#voice.drain();
    // What is said to all comes back, and is known then without a look at its signature.
    for (const { to, bytes } of said) if (to === null) this.#gate.remember(this.#digestOf(bytes));
    return said;
  }

  #digestOf(bytes: Uint8Array): string {
    return toHex(this.#options.self.seal().crypto.sha256(bytes).subarray(0, 8));
  }

  /** What could not be said, because it would not fit into a datagram. */
  get unfit(): number {
    return this.#voice.unfit;
  }

  /** The members that are heard. */
  neighbours(now: number): readonly Neighbour[] {
    return this.#neighbours.all(now);
  }

  neighbour(nodeId: string, now: number): Neighbour | undefined {
    return this.#neighbours.get(nodeId, now);
  }

  /** Who else is on the network. */
  strangers(now: number): readonly Stranger[] {
    return this.#strangers.all(now);
  }

  /** Somebody else runs with this node's key: where, and when it was heard last. */
  get duplicate(): { readonly host: string; readonly atMs: number } | null {
    return this.#duplicate;
  }

  /**
   * Where somebody who has this node's key said that their HTTPS door is, and when. It may be long gone: what
   * an earlier start of ours said can be repeated by anybody.
   */
  get ownServer(): (Address & { readonly atMs: number }) | null {
    return this.#ownServer;
  }

  /** One datagram, whatever is in it. Never throws. */
  receive(at: Moment, source: Address, channel: Channel, bytes: Uint8Array): void {
    this.counters.received += 1;
    const isMember = () => this.#neighbours.hasAddress(source.host, at.now);
    if (!this.#gate.admits(at.now, source.host, isMember)) {
      this.counters.throttled += 1;
      return;
    }
    const { self } = this.#options;
    const { crypto, proofKeys } = self.seal();
    const digest = this.#digestOf(bytes);
    if (this.#gate.isRepeated(digest)) {
      this.counters.repeated += 1;
      return;
    }
    const opened = openBeacon(bytes, {
      crypto,
      proofKeys,
      cluster: self.cluster(),
      mayVerifyStranger: () => this.#gate.mayVerify(at.now),
    });
    if (opened.kind === 'dropped') this.counters[opened.problem] += 1;
    else if (opened.kind === 'unsigned') {
      const { name, gpus } = opened;
      this.#countStranger(this.#strangers.noteUnsigned(at.now, name, gpus, source.host));
    } else {
      this.#gate.remember(digest);
      this.#take(at, source, channel, opened.standing, opened.beacon);
    }
  }

  #take(
    at: Moment,
    source: Address,
    channel: Channel,
    standing: Standing,
    beacon: BeaconMessage,
  ): void {
    const { from } = beacon;
    if (from.node_id === this.#options.self.nodeId) this.#hearOwn(at, beacon, source);
    else if (standing !== 'member') {
      if (beacon.type === 'heartbeat') {
        this.#noteStranger(at.now, standing, from, beacon.record, source);
      }
    } else if (beacon.type === 'heartbeat') {
      const { record } = beacon;
      this.#hear(at, { from, record, source, channel, isAnswer: false });
    } else if (beacon.type === 'digest_req') this.#answer(at, beacon, source);
    else this.#takeAnswer(at, beacon, source, channel);
  }

  #hear(at: Moment, heard: Heard): void {
    const { from, record, source } = heard;
    const acceptance = this.#neighbours.hear(at, heard);
    this.counters[acceptance] += 1;
    if (acceptance === 'unconfirmed') {
      this.#strangers.note(at.now, 'unconfirmed', from, record, source.host);
      this.#ask(at.now, from.node_id, source, '');
      return;
    }
    if (acceptance === 'first') this.#strangers.forget(from.node_id);
    const node = this.#neighbours.get(from.node_id, at.now);
    if (node === undefined || node.card !== null || node.record.card === '') return;
    this.#ask(at.now, node.id, node.address, node.record.card);
  }

  #takeAnswer(
    at: Moment,
    { from, nonce, record, part }: Extract<BeaconMessage, { type: 'digest_resp' }>,
    source: Address,
    channel: Channel,
  ): void {
    if (!this.#questions.isAnswered(at.now, nonce, from.node_id)) {
      this.counters.unanswered += 1;
      return;
    }
    if (record !== null) this.#hear(at, { from, record, source, channel, isAnswer: true });
    const { sha256 } = this.#options.self.seal().crypto;
    if (part !== null) this.#neighbours.takePart(sha256, from.node_id, part);
  }

  #noteStranger(
    now: number,
    kind: StrangerKind,
    from: BeaconSender,
    record: BeaconRecord,
    source: Address,
  ): void {
    this.#countStranger(this.#strangers.note(now, kind, from, record, source.host));
    const isController = this.#options.self.facts().roles.includes('controller');
    const isAnswered = kind === 'joining' && isController && !this.#options.isSilent;
    if (isAnswered) this.#schedule.hurryHeartbeat(now, newcomerMs);
  }

  #countStranger(isNoted: boolean): void {
    this.counters[isNoted ? 'strangers' : 'crowded'] += 1;
  }

  #hearOwn({ now, wallNow }: Moment, beacon: BeaconMessage, source: Address): void {
    this.counters.own += 1;
    const { from } = beacon;
    const { host } = source;
    if (from.boot === this.#options.boot) return;
    // What an earlier start of ours said may be repeated by anybody; a later start is another machine.
    if (from.boot > this.#options.boot) this.#duplicate = { host, atMs: now };
    if (beacon.type === 'digest_req' || beacon.record === null) return;
    this.#ownServer = { host, port: beacon.record.ports.https, atMs: now };
    // Who began just now is to know of us before it does anything.
    if (beacon.type === 'heartbeat' && !this.#options.isSilent) {
      const nonce = toHex(this.#options.random.bytes(nonceBytes));
      this.#voice.answer(source, wallNow, { nonce, card: '' });
    }
  }

  #answer(
    at: Moment,
    { from, target, nonce, card }: Extract<BeaconMessage, { type: 'digest_req' }>,
    to: Address,
  ): void {
    const { self, isSilent, timing } = this.#options;
    if (isSilent || (target !== '' && target !== self.nodeId)) return;
    // Who has to ask us cannot be heard by multicast either.
    const asker = this.#neighbours.get(from.node_id, at.now);
    if (asker === undefined || at.now - asker.heardAtMs > timing.heartbeatMs) {
      this.#ask(at.now, from.node_id, to, '');
    }
    this.#voice.answer(to, at.wallNow, { nonce, card });
  }

  /** Asks one that is heard, at random, and those that should be there but are not heard. */
  #askAround(now: number): void {
    if (this.#options.self.cluster() === '') return;
    const heard = this.#neighbours.all(now);
    const one = heard[this.#options.random.uint32() % Math.max(1, heard.length)];
    if (one !== undefined) this.#ask(now, one.id, one.address, '');
    const reached = new Set(
      heard
        .filter((node) => channelOf(node, now) === 'multicast')
        .map(({ address }) => address.host),
    );
    const silent = this.#peers.filter(({ host }) => !reached.has(host));
    for (let count = Math.min(silentPeersPerTurn, silent.length); count > 0; count--) {
      const peer = silent[this.#peerTurn++ % silent.length];
      if (peer !== undefined) this.#ask(now, '', peer, '');
    }
  }

  #ask(now: number, target: string, to: Address, card: string): void {
    if (this.#options.isSilent) return;
    const nonce = this.#questions.open(now, target, to);
    if (nonce === undefined) return;
    const seq = this.#neighbours.get(target, now)?.record.seq ?? 0;
    this.#voice.ask(to, { target, seq, nonce, card });
  }
}

/** Sources may be this many seconds ahead of their rate. */
const sourceBurstS = 3;
const strangerBurstS = 2;

/** How much of what comes is looked at: so that nobody can make a node do more than it wants to. */
class Gate {
  readonly #sources = ratesOf(limits.beaconSourcesMax);
  /** Strangers with many addresses leave members their share. */
  readonly #members = ratesOf(limits.nodesMax);
  readonly #strangers: TokenBucket;
  readonly #checks: TokenBucket;
  /** Digests of the signed beacons that came last. */
  readonly #recent = new Set<string>();

  constructor(now: number) {
    this.#strangers = bucket(limits.beaconsFromStrangersMax, now);
    this.#checks = bucket(limits.beaconStrangerChecksMax, now);
  }

  /** @param isMember is a member there that has this address? */
  admits(now: number, host: string, isMember: () => boolean): boolean {
    // Each address by itself, also of IPv6: all machines of a LAN have the same prefix.
    if (isMember()) return this.#members.take(now, host);
    return this.#sources.take(now, host) && this.#strangers.take(now);
  }

  /** May the signature of a stranger be verified? */
  mayVerify(now: number): boolean {
    return this.#checks.take(now);
  }

  /** The same beacon comes by every network that two machines share. */
  isRepeated(digest: string): boolean {
    return this.#recent.has(digest);
  }

  remember(digest: string): void {
    this.#recent.add(digest);
    const [oldest = ''] = this.#recent;
    if (this.#recent.size > limits.beaconRecentMax) this.#recent.delete(oldest);
  }
}

function bucket(perSecond: number, now: number): TokenBucket {
  return new TokenBucket(perSecond, strangerBurstS * perSecond, now);
}

/** An answer counts for so long, and until then the same is not asked again. */
const answerMs = 5000;

interface Question {
  readonly target: string;
  readonly address: Address;
  readonly askedAtMs: number;
}

/** The questions by unicast that are open, by their nonce: nobody can answer one that he has not seen. */
class Questions {
  readonly #open = new Map<string, Question>();
  readonly #randomBytes: (count: number) => Uint8Array;

  constructor(randomBytes: (count: number) => Uint8Array) {
    this.#randomBytes = randomBytes;
  }

  /**
   * The nonce of a new question; undefined while the same is open.
   * @param target node id; empty: whoever is there
   */
  open(now: number, target: string, address: Address): string | undefined {
    this.#age(now);
    const isSame = (other: Question): boolean =>
      other.target === target &&
      other.address.host === address.host &&
      other.address.port === address.port;
    if ([...this.#open.values()].some(isSame)) return undefined;
    const [oldest] = this.#open.keys();
    if (this.#open.size >= limits.beaconQuestionsMax && oldest !== undefined) {
      this.#open.delete(oldest);
    }
    const nonce = toHex(this.#randomBytes(nonceBytes));
    this.#open.set(nonce, { target, address, askedAtMs: now });
    return nonce;
  }

  /** Is this an answer of that node to a question that is open? It stays so: answers have several parts. */
  isAnswered(now: number, nonce: string, nodeId: string): boolean {
    this.#age(now);
    const question = this.#open.get(nonce);
    return question !== undefined && (question.target === '' || question.target === nodeId);
  }

  #age(now: number): void {
    for (const [nonce, { askedAtMs }] of this.#open) {
      if (now - askedAtMs < answerMs) return;
      this.#open.delete(nonce);
    }
  }
}

/** The first questions come early: what multicast does not show should not take long. */
const firstDigestShare = 0.1;

/** When a node speaks next. */
class Schedule {
  readonly #timing: BeaconTiming;
  readonly #uint32: () => number;
  #heartbeatAtMs: number;
  #lastHeartbeatMs = -Infinity;
  #digestAtMs: number;

  /** @param isSilent never */
  constructor(timing: BeaconTiming, uint32: () => number, now: number, isSilent: boolean) {
    this.#timing = timing;
    this.#uint32 = uint32;
    this.#heartbeatAtMs = isSilent ? Infinity : now;
    this.#digestAtMs = isSilent ? Infinity : now + firstDigestShare * this.#digestPause();
  }

  wakeAt(): number {
    return Math.min(this.#heartbeatAtMs, this.#digestAtMs);
  }

  /** True when it is time for a heartbeat; then the next one is planned. */
  takeHeartbeat(now: number): boolean {
    if (now < this.#heartbeatAtMs) return false;
    const { heartbeatMs, heartbeatJitterMs } = this.#timing;
    this.#lastHeartbeatMs = now;
    this.#heartbeatAtMs = now + jittered(heartbeatMs, heartbeatJitterMs, this.#uint32());
    return true;
  }

  /** True when it is time to ask others; then the next time is planned. */
  takeDigest(now: number): boolean {
    if (now < this.#digestAtMs) return false;
    this.#digestAtMs = now + this.#digestPause();
    return true;
  }

  /** A heartbeat at some time within `withinMs`, as far as the one before allows. */
  hurryHeartbeat(now: number, withinMs: number): void {
    const wanted = now + (withinMs * this.#uint32()) / 0xffff_ffff;
    const earliest = Math.max(wanted, this.#lastHeartbeatMs + heartbeatFloorMs);
    this.#heartbeatAtMs = Math.min(this.#heartbeatAtMs, earliest);
  }

  /** Questions now. */
  hurryDigest(now: number): void {
    this.#digestAtMs = Math.min(this.#digestAtMs, now);
  }

  #digestPause(): number {
    const { digestMs, digestJitterMs } = this.#timing;
    return jittered(digestMs, digestJitterMs, this.#uint32());
  }
}

function ratesOf(sourcesMax: number): SourceRates {
  const perSecond = limits.beaconsPerSourceMax;
  return new SourceRates(perSecond, sourceBurstS * perSecond, sourcesMax);
}
