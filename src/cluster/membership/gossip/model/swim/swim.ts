/**
 * The SWIM protocol as implemented by HashiCorp's memberlist: probes, gossip and push/pull (a
 * periodic full state sync with one peer over TCP).
 *
 * An instance is idle until `start`, and then runs its probe and push/pull timers. The gossip timer
 * runs only while broadcasts are queued. rumours.ts describes the member states and their
 * invariants.
 */

import {
  type Profile,
  pushPullIntervalMs,
  retransmitLimit,
} from '../../../../../domain/cluster/gossip-profile.ts';
import { concatBytes } from '../../../../../lib/bytes.ts';
import { type Address, addressText } from '../../../../../lib/ip-address.ts';
import { encryptionOverheadBytes } from '../wire/key-ring.ts';
import { swimLimits } from '../wire/limits.ts';
import {
  accusation,
  ack,
  alive,
  errorMessage,
  indirectPing,
  messageTypes,
  nack,
  ping,
} from '../wire/messages.ts';
import {
  compoundEntryBytes,
  compoundHeaderBytes,
  joinMessages,
  makePacket,
  openPacket,
} from '../wire/packet.ts';
import type { WireSettings } from '../wire/settings.ts';
import {
  encodePushPull,
  makeStreamBytes,
  type PushPull,
  type StreamMessage,
} from '../wire/stream.ts';
import { decode, encodeMessage, type WireType } from '../wire/struct.ts';
import { BroadcastQueue } from './broadcast-queue.ts';
import {
  findIncompatible,
  isDeadOrLeft,
  MemberList,
  type SwimMember,
  toNodeState,
  type Versions,
} from './member.ts';
import { Prober } from './prober.ts';
import { randomFraction, type SwimRandom } from './random.ts';
import { Rumours } from './rumours.ts';
import {
  Awareness,
  type StreamResponseHandler,
  type SwimContext,
  type SwimCounters,
  type SwimDelegate,
  type SwimInput,
  type SwimOutput,
  zeroCounters,
} from './swim-types.ts';
import { Timers } from './timers.ts';

/** The minimum memberlist protocol version that supports packet checksums. */
const checksumVersionMin = 5;
/** After an idle period, a new broadcast is gossiped after a random delay of up to this long. */
const firstGossipMsMax = 20;
/**
 * Shortly after joining, a node syncs its full state with a peer once more (see
 * `#scheduleCatchUp`). This is the delay, in gossip intervals. It varies randomly by ±50%.
 */
const catchUpRounds = 5;

interface SwimOptions {
  readonly name: string;
  /** The advertised address. `ip` is its host as bytes. */
  readonly address: Address;
  readonly ip: Uint8Array;
  readonly profile: Profile;
  readonly wire: WireSettings;
  readonly versions: Versions;
  readonly random: SwimRandom;
  readonly delegate: SwimDelegate;
  /**
   * Maximum size of a message from the layer above (Serf). Packets may exceed the default size
   * limit in order to hold one such message.
   */
  readonly userBytesMax: number;
}

/** The number of nodes contacted in a join, and the errors for the others. */
export interface JoinResult {
  readonly contacted: number;
  readonly problems: readonly string[];
}

/**
 * Tracks cluster membership and detects failures. Performs no I/O: the caller uses `handle` and
 * `drain`.
 */
export class Swim {
  readonly timers: Timers;
  readonly counters: SwimCounters = { ...zeroCounters };
  readonly #options: SwimOptions;
  readonly #members: MemberList;
  readonly #awareness: Awareness;
  readonly #queue: BroadcastQueue;
  readonly #prober: Prober;
  readonly #rumours: Rumours;
  readonly #exchanges = new Map<number, StreamResponseHandler>();
  #lastExchange = 0;
  #outbox: SwimOutput[] = [];
  #lastGossipAt = -Infinity;
  #isGossipDue = false;
  #isStarted = false;

  constructor(options: SwimOptions) {
    this.#options = options;
    const { profile, random, delegate, name, address, ip } = options;
    this.#awareness = new Awareness(profile.awarenessMax);
    this.timers = new Timers(() => {
      this.counters.stalls += 1;
      this.#awareness.add(1);
    });
    this.#members = new MemberList(random);
    this.#queue = new BroadcastQueue(() => retransmitLimit(profile, this.#members.size));
    const context: SwimContext = {
      name,
      address,
      ip,
      profile,
      random,
      delegate,
      timers: this.timers,
      members: this.#members,
      awareness: this.#awareness,
      counters: this.counters,
      send: (to, message) => this.#send(to, message),
      sendTo: (member, messages) => this.#sendTo(member, messages),
      broadcast: (key, message, finished) => {
        this.#queue.add(message, key, finished);
        this.scheduleGossip();
      },
      sendStreamRequest: (to, message, timeoutMs, onResponse) =>
        this.#sendStreamRequest(to, message, timeoutMs, onResponse),
    };
    this.#rumours = new Rumours(context);
    this.#prober = new Prober(context, ({ name: node, incarnation }) =>
      this.#rumours.suspect({ incarnation, node, from: name }),
    );
  }

  /** Starts probing and gossiping. */
  start(now: number, meta: Uint8Array): void {
    this.timers.advance(now);
    if (this.#isStarted) return;
    this.#isStarted = true;
    this.#rumours.announce(meta, this.#options.versions);
    const { profile, random } = this.#options;
    this.timers.after(randomFraction(random) * profile.probeIntervalMs, () => this.#probeTick());
    // Joining a cluster already syncs the full state with a peer. As in memberlist, the first
    // periodic sync (push/pull) therefore waits for at least a full interval.
    this.timers.after(randomFraction(random) * profile.pushPullIntervalMs, () =>
      this.#schedulePushPull(),
    );
  }

  handle(now: number, input: SwimInput): void {
    this.timers.advance(now);
    if (input.type === 'packet') this.#handlePacket(input.from, input.bytes);
    else if (input.type === 'request') this.#handleRequest(input.exchange, input.message);
    else if (input.type === 'answered') this.#completeExchange(input.exchange, input.message);
    else if (input.type === 'failed') this.#completeExchange(input.exchange, input.reason);
  }

  /** The time by which `handle` must be called again. */
  wakeAt(): number {
    return this.timers.wakeAt();
  }

  drain(): readonly SwimOutput[] {
    const outbox = this.#outbox;
    this.#outbox = [];
    return outbox;
  }

  members(): readonly SwimMember[] {
    return this.#members.all();
  }

  get self(): SwimMember | undefined {
    return this.#members.get(this.#options.name);
  }

  /** Number of alive and suspect members, including this node. */
  get aliveCount(): number {
    return this.#members.all().filter((member) => !isDeadOrLeft(member)).length;
  }

  get hasOthersAlive(): boolean {
    const { name } = this.#options;
    return this.#members.all().some((member) => member.name !== name && !isDeadOrLeft(member));
  }

  /**
   * This node's estimate of its own health, from 0 (healthy) to `awarenessMax` - 1. See
   * `Awareness`.
   */
  get healthScore(): number {
    return this.#awareness.score;
  }

  /**
   * Joins a cluster by exchanging member lists with each address (push/pull). Calls `done` when all
   * exchanges have succeeded or failed.
   */
  join(addresses: readonly Address[], done: (result: JoinResult) => void): void {
    let contacted = 0;
    let waiting = addresses.length;
    const problems: string[] = [];
    const finish = (): void => {
      if (waiting > 0) return;
      if (contacted > 0) this.#scheduleCatchUp();
      done({ contacted, problems });
    };
    for (const address of addresses) {
      this.#pushPull(address, true, (problem) => {
        waiting -= 1;
        if (problem === undefined) contacted += 1;
        else problems.push(`${addressText(address)}: ${problem}`);
        finish();
      });
    }
    if (addresses.length === 0) finish();
  }

  /**
   * Schedules an extra full state sync (push/pull) shortly after a join. When many nodes join at
   * once, a node can miss the announcements of the others. Without this sync, it would learn about
   * them only at the next regular one, up to a minute later, as happens in memberlist.
   */
  #scheduleCatchUp(): void {
    const { profile, random } = this.#options;
    const rounds = catchUpRounds * (0.5 + randomFraction(random));
    this.timers.after(rounds * profile.gossipIntervalMs, () => this.#pushPullRandomMember());
  }

  /** Broadcasts new node metadata. */
  update(meta: Uint8Array, finished?: () => void): void {
    this.#rumours.announce(meta, this.#options.versions, finished);
  }

  /**
   * Broadcasts that this node is leaving. Calls `finished` when the message has been sent often
   * enough.
   */
  leave(finished: () => void): void {
    this.#rumours.leave(finished);
  }

  /** Sends a message from the layer above (Serf) directly to an address by UDP. */
  sendUser(to: Address, message: Uint8Array): void {
    this.#sendRaw(to, concatBytes(Uint8Array.of(messageTypes.user), message), false);
  }

  #probeTick(): void {
    this.timers.after(this.#options.profile.probeIntervalMs, () => this.#probeTick());
    this.#prober.probeNext();
  }

  #schedulePushPull(): void {
    const intervalMs = pushPullIntervalMs(this.#options.profile, this.#members.size);
    this.timers.after(intervalMs, () => this.#pushPullTick());
  }

  #pushPullTick(): void {
    this.#schedulePushPull();
    this.#pushPullRandomMember();
  }

  #pushPullRandomMember(): void {
    const { name } = this.#options;
    const [member] = this.#members.pick(
      1,
      (other) => other.state === 'alive' && other.name !== name,
    );
    if (member !== undefined) this.#pushPull(member.address, false, () => {});
  }

  /**
   * Schedules the next sending of queued broadcasts. It happens one gossip interval after the
   * previous one, or almost immediately if that much time has already passed.
   */
  scheduleGossip(): void {
    if (this.#isGossipDue || !this.#isStarted) return;
    this.#isGossipDue = true;
    const { profile, random } = this.#options;
    const paceMs = this.#lastGossipAt + profile.gossipIntervalMs - this.timers.now;
    const delayMs = Math.max(paceMs, randomFraction(random) * firstGossipMsMax);
    this.timers.after(delayMs, () => this.#gossip());
  }

  #gossip(): void {
    this.#isGossipDue = false;
    this.#lastGossipAt = this.timers.now;
    const { profile, name, delegate } = this.#options;
    const targets = this.#members.pick(profile.gossipNodes, (member) => {
      if (member.name === name || member.state === 'left') return false;
      const isExpired = this.timers.now - member.changedAt > profile.gossipToTheDeadMs;
      return member.state !== 'dead' || !isExpired;
    });
    for (const member of targets) {
      const messages = this.#takeBroadcasts(this.#broadcastCapacity());
      if (messages.length === 0) return;
      this.#sendTo(member, messages);
    }
    if (targets.length > 0 && (this.#queue.size > 0 || delegate.hasBroadcasts())) {
      this.scheduleGossip();
    }
  }

  /** The number of bytes available for broadcasts in one packet. */
  #broadcastCapacity(): number {
    const { label, keyRing, encryptionVersion } = this.#options.wire;
    const encryptionBytes = keyRing === null ? 0 : encryptionOverheadBytes(encryptionVersion);
    const labelBytes = label.length === 0 ? 0 : 2 + label.length;
    const userBytes = this.#options.userBytesMax + compoundEntryBytes + 1;
    const defaultBytes =
      swimLimits.packetBytesMax - compoundHeaderBytes - labelBytes - encryptionBytes;
    return Math.max(defaultBytes, userBytes);
  }

  #takeBroadcasts(bytesMax: number): readonly Uint8Array[] {
    const swimMessages = this.#queue.take(compoundEntryBytes, bytesMax);
    const used = swimMessages.reduce((sum, { length }) => sum + compoundEntryBytes + length, 0);
    const { delegate } = this.#options;
    const overheadBytes = compoundEntryBytes + 1;
    if (bytesMax - used <= overheadBytes || !delegate.hasBroadcasts()) return swimMessages;
    const type = Uint8Array.of(messageTypes.user);
    const delegateMessages = delegate.broadcasts(overheadBytes, bytesMax - used);
    return [...swimMessages, ...delegateMessages.map((message) => concatBytes(type, message))];
  }

  #send(to: Address, message: Uint8Array): void {
    const extra = this.#takeBroadcasts(
      this.#broadcastCapacity() - message.length - compoundEntryBytes,
    );
    this.#sendRaw(to, extra.length === 0 ? message : joinMessages([message, ...extra]), false);
  }

  #sendTo(member: SwimMember, messages: readonly Uint8Array[]): void {
    const checksum = member.versions.pMax >= checksumVersionMin;
    this.#sendRaw(member.address, joinMessages(messages), checksum);
  }

  #sendRaw(to: Address, message: Uint8Array, checksum: boolean): void {
    this.#outbox.push({
      type: 'packet',
      to,
      bytes: makePacket(message, this.#options.wire, checksum),
    });
  }

  #handlePacket(from: Address, bytes: Uint8Array): void {
    this.counters.packets += 1;
    const messages = openPacket(bytes, this.#options.wire);
    if (typeof messages === 'string') {
      this.counters[`packet.${messages}`] += 1;
      return;
    }
    for (const message of messages) this.#handleMessage(from, message);
  }

  #handleMessage(from: Address, message: Uint8Array): void {
    const body = message.subarray(1);
    const type = message[0];
    if (type === messageTypes.ping) this.#read(ping, body, (m) => this.#prober.handlePing(from, m));
    else if (type === messageTypes.indirectPing)
      this.#read(indirectPing, body, (m) => this.#prober.handleIndirectPing(from, m));
    else if (type === messageTypes.ack) this.#read(ack, body, (m) => this.#prober.handleAck(m));
    else if (type === messageTypes.nack)
      this.#read(nack, body, ({ seqNo }) => this.#prober.handleNack(seqNo));
    else if (type === messageTypes.suspect)
      this.#read(accusation, body, (m) => this.#rumours.suspect(m));
    else if (type === messageTypes.alive) this.#read(alive, body, (m) => this.#rumours.alive(m));
    else if (type === messageTypes.dead) this.#read(accusation, body, (m) => this.#rumours.dead(m));
    else if (type === messageTypes.user) this.#options.delegate.message(body);
    else this.counters.unknownMessages += 1;
  }

  #read<T>(type: WireType<T>, body: Uint8Array, then: (value: T) => void): void {
    const decoded = decode(type, body);
    if (decoded.problem === undefined) then(decoded.value);
    else this.counters.malformedMessages += 1;
  }

  #sendStreamRequest(
    to: Address,
    message: Uint8Array,
    timeoutMs: number,
    onResponse: StreamResponseHandler,
  ): boolean {
    if (this.#exchanges.size >= swimLimits.exchangesMax) {
      this.counters.tooManyExchanges += 1;
      onResponse('too many streams are open');
      return false;
    }
    this.#lastExchange += 1;
    const exchange = this.#lastExchange;
    this.#exchanges.set(exchange, onResponse);
    const bytes = makeStreamBytes(message, this.#options.wire);
    this.#outbox.push({ type: 'ask', exchange, to, bytes, timeoutMs });
    return true;
  }

  #completeExchange(exchange: number, response: StreamMessage | string): void {
    const handler = this.#exchanges.get(exchange);
    this.#exchanges.delete(exchange);
    handler?.(response);
  }

  #localState(join: boolean): Uint8Array {
    const nodes = this.#members.all().map(toNodeState);
    return encodePushPull({ join, nodes, userState: this.#options.delegate.localState(join) });
  }

  #pushPull(to: Address, join: boolean, done: (problem: string | undefined) => void): void {
    const { streamTimeoutMs } = this.#options.profile;
    this.#sendStreamRequest(to, this.#localState(join), streamTimeoutMs, (response) => {
      if (typeof response === 'string') done(response);
      else if (response.type === 'pushPull') done(this.#merge({ ...response.state, join }));
      else if (response.type === 'error') done(`remote error: ${response.error}`);
      else done(response.type === 'problem' ? response.problem : 'unexpected response type');
    });
  }

  #merge({ join, nodes, userState }: PushPull): string | undefined {
    const incompatible = findIncompatible(nodes, this.#members.all());
    if (incompatible !== undefined) return incompatible;
    this.#rumours.merge(nodes);
    if (userState.length > 0) this.#options.delegate.mergeState(userState, join);
    return undefined;
  }

  #handleRequest(exchange: number, message: StreamMessage): void {
    this.counters.streams += 1;
    const response = this.#respondTo(message);
    const bytes =
      response === undefined ? undefined : makeStreamBytes(response, this.#options.wire);
    this.#outbox.push({ type: 'answer', exchange, bytes });
    if (message.type === 'pushPull') this.#merge(message.state);
  }

  #respondTo(message: StreamMessage): Uint8Array | undefined {
    if (message.type === 'pushPull') return this.#localState(message.state.join);
    if (message.type === 'user') this.#options.delegate.message(message.message);
    if (message.type === 'ping') {
      const { node, seqNo } = message.ping;
      if (node !== '' && node !== this.#options.name) return undefined;
      return encodeMessage(messageTypes.ack, ack, { seqNo, payload: new Uint8Array(0) });
    }
    if (message.type === 'problem') {
      this.counters.streamProblems += 1;
      return encodeMessage(messageTypes.error, errorMessage, { error: message.problem });
    }
    return undefined;
  }
}
