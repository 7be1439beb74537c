import { concatBytes } from '../../../../lib/bytes.ts';
import { sealOverheadBytes } from '../wire/key-ring.ts';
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
  type WireSettings,
} from '../wire/packet.ts';
import {
  encodePushPull,
  makeStreamBytes,
  type PushPull,
  type StreamMessage,
} from '../wire/stream.ts';
import { decode, encodeMessage, type WireType } from '../wire/struct.ts';
import { type Address, addressText } from './address.ts';
import { BroadcastQueue } from './broadcast-queue.ts';
import {
  findIncompatible,
  isGone,
  MemberList,
  type SwimMember,
  toNodeState,
  type Versions,
} from './member.ts';
import { Prober } from './prober.ts';
import { type Profile, pushPullIntervalMs, retransmitLimit } from './profile.ts';
import { randomFraction, type SwimRandom } from './random.ts';
import { Rumours } from './rumours.ts';
import {
  type AnswerHandler,
  Awareness,
  type SwimContext,
  type SwimCounters,
  type SwimDelegate,
  type SwimInput,
  type SwimOutput,
  zeroCounters,
} from './swim-types.ts';
import { Timers } from './timers.ts';

/** The version of memberlist's protocol from which packets can carry a checksum. */
const checksumVersionMin = 5;
/** News is gossiped this soon when nothing was for a while, at a random moment up to it. */
const firstGossipMsMax = 20;
/** Rounds of gossip after joining, give or take a half, until one more exchange of states. */
const catchUpRounds = 5;

interface SwimOptions {
  readonly name: string;
  /** Where others reach this node; `ip` are the bytes of its host. */
  readonly address: Address;
  readonly ip: Uint8Array;
  readonly profile: Profile;
  readonly wire: WireSettings;
  readonly versions: Versions;
  readonly random: SwimRandom;
  readonly delegate: SwimDelegate;
  /** The largest message of the layer above; packets grow beyond their usual size for it. */
  readonly userBytesMax: number;
}

/** How joining went: how many nodes were reached, and why others were not. */
export interface JoinResult {
  readonly contacted: number;
  readonly problems: readonly string[];
}

/** memberlist: who is in the cluster, and who of them is alive. A sans-IO machine. */
export class Swim {
  readonly timers: Timers;
  readonly counters: SwimCounters = { ...zeroCounters };
  readonly #options: SwimOptions;
  readonly #members: MemberList;
  readonly #awareness: Awareness;
  readonly #queue: BroadcastQueue;
  readonly #prober: Prober;
  readonly #rumours: Rumours;
  readonly #exchanges = new Map<number, AnswerHandler>();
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
      ask: (to, message, timeoutMs, heard) => this.#ask(to, message, timeoutMs, heard),
    };
    this.#rumours = new Rumours(context);
    this.#prober = new Prober(context, ({ name: node, incarnation }) =>
      this.#rumours.suspect({ incarnation, node, from: name }),
    );
  }

  /** Begins to probe and to gossip. */
  start(now: number, meta: Uint8Array): void {
    this.timers.advance(now);
    if (this.#isStarted) return;
    this.#isStarted = true;
    this.#rumours.announce(meta, this.#options.versions);
    const { profile, random } = this.#options;
    this.timers.after(randomFraction(random) * profile.probeIntervalMs, () => this.#probeTick());
    // Joining exchanges states, so the first exchange is a whole interval away, as memberlist's.
    this.timers.after(randomFraction(random) * profile.pushPullIntervalMs, () =>
      this.#pushPullLater(),
    );
  }

  handle(now: number, input: SwimInput): void {
    this.timers.advance(now);
    if (input.type === 'packet') this.#packet(input.from, input.bytes);
    else if (input.type === 'request') this.#request(input.exchange, input.message);
    else if (input.type === 'answered') this.#heard(input.exchange, input.message);
    else if (input.type === 'failed') this.#heard(input.exchange, input.reason);
  }

  /** When `handle` must be called again at the latest. */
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

  /** Members that are not dead and have not left, with this node. */
  get aliveCount(): number {
    return this.#members.all().filter((member) => !isGone(member)).length;
  }

  get hasOthersAlive(): boolean {
    const { name } = this.#options;
    return this.#members.all().some((member) => member.name !== name && !isGone(member));
  }

  /** 0: this node trusts itself; up to `awarenessMax` - 1. */
  get healthScore(): number {
    return this.#awareness.score;
  }

  /** Exchanges states with each address; `done` hears once all have answered or failed. */
  join(addresses: readonly Address[], done: (result: JoinResult) => void): void {
    let contacted = 0;
    let waiting = addresses.length;
    const problems: string[] = [];
    const finish = (): void => {
      if (waiting > 0) return;
      if (contacted > 0) this.#catchUpLater();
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
   * Where many join at once, gossip about some is over before all are there to hear it. Memberlist finds
   * that out with the next exchange of states, up to a minute later.
   */
  #catchUpLater(): void {
    const { profile, random } = this.#options;
    const rounds = catchUpRounds * (0.5 + randomFraction(random));
    this.timers.after(rounds * profile.gossipIntervalMs, () => this.#exchangeStates());
  }

  /** Gossips changed tags. */
  update(meta: Uint8Array, finished?: () => void): void {
    this.#rumours.announce(meta, this.#options.versions, finished);
  }

  /** Says goodbye; `finished` when it was gossiped often enough. */
  leave(finished: () => void): void {
    this.#rumours.leave(finished);
  }

  /** One message of the layer above, straight to an address. */
  sendUser(to: Address, message: Uint8Array): void {
    this.#sendRaw(to, concatBytes(Uint8Array.of(messageTypes.user), message), false);
  }

  #probeTick(): void {
    this.timers.after(this.#options.profile.probeIntervalMs, () => this.#probeTick());
    this.#prober.probeNext();
  }

  #pushPullLater(): void {
    const intervalMs = pushPullIntervalMs(this.#options.profile, this.#members.size);
    this.timers.after(intervalMs, () => this.#pushPullTick());
  }

  #pushPullTick(): void {
    this.#pushPullLater();
    this.#exchangeStates();
  }

  #exchangeStates(): void {
    const { name } = this.#options;
    const [member] = this.#members.pick(
      1,
      (other) => other.state === 'alive' && other.name !== name,
    );
    if (member !== undefined) this.#pushPull(member.address, false, () => {});
  }

  /** Sees to it that what waits is gossiped: soon when it was quiet, else at the usual pace. */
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
      const isForgotten = this.timers.now - member.changedAt > profile.gossipToTheDeadMs;
      return member.state !== 'dead' || !isForgotten;
    });
    for (const member of targets) {
      const messages = this.#takeBroadcasts(this.#roomBytes());
      if (messages.length === 0) return;
      this.#sendTo(member, messages);
    }
    if (targets.length > 0 && (this.#queue.size > 0 || delegate.hasBroadcasts())) {
      this.scheduleGossip();
    }
  }

  /** How much gossip fits into one packet. */
  #roomBytes(): number {
    const { label, keyRing, sealVersion } = this.#options.wire;
    const sealBytes = keyRing === null ? 0 : sealOverheadBytes(sealVersion);
    const labelBytes = label.length === 0 ? 0 : 2 + label.length;
    const userBytes = this.#options.userBytesMax + compoundEntryBytes + 1;
    const usualBytes = swimLimits.packetBytesMax - compoundHeaderBytes - labelBytes - sealBytes;
    return Math.max(usualBytes, userBytes);
  }

  #takeBroadcasts(bytesMax: number): readonly Uint8Array[] {
    const own = this.#queue.take(compoundEntryBytes, bytesMax);
    const used = own.reduce((sum, { length }) => sum + compoundEntryBytes + length, 0);
    const { delegate } = this.#options;
    const overheadBytes = compoundEntryBytes + 1;
    if (bytesMax - used <= overheadBytes || !delegate.hasBroadcasts()) return own;
    const type = Uint8Array.of(messageTypes.user);
    const others = delegate.broadcasts(overheadBytes, bytesMax - used);
    return [...own, ...others.map((message) => concatBytes(type, message))];
  }

  #send(to: Address, message: Uint8Array): void {
    const extra = this.#takeBroadcasts(this.#roomBytes() - message.length - compoundEntryBytes);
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

  #packet(from: Address, bytes: Uint8Array): void {
    this.counters.packets += 1;
    const messages = openPacket(bytes, this.#options.wire);
    if (typeof messages === 'string') {
      this.counters[`packet.${messages}`] += 1;
      return;
    }
    for (const message of messages) this.#message(from, message);
  }

  #message(from: Address, message: Uint8Array): void {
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

  #ask(to: Address, message: Uint8Array, timeoutMs: number, heard: AnswerHandler): boolean {
    if (this.#exchanges.size >= swimLimits.exchangesMax) {
      this.counters.tooManyExchanges += 1;
      heard('too many streams are open');
      return false;
    }
    this.#lastExchange += 1;
    const exchange = this.#lastExchange;
    this.#exchanges.set(exchange, heard);
    const bytes = makeStreamBytes(message, this.#options.wire);
    this.#outbox.push({ type: 'ask', exchange, to, bytes, timeoutMs });
    return true;
  }

  #heard(exchange: number, answer: StreamMessage | string): void {
    const handler = this.#exchanges.get(exchange);
    this.#exchanges.delete(exchange);
    handler?.(answer);
  }

  #localState(join: boolean): Uint8Array {
    const nodes = this.#members.all().map(toNodeState);
    return encodePushPull({ join, nodes, userState: this.#options.delegate.localState(join) });
  }

  #pushPull(to: Address, join: boolean, done: (problem: string | undefined) => void): void {
    const { streamTimeoutMs } = this.#options.profile;
    this.#ask(to, this.#localState(join), streamTimeoutMs, (answer) => {
      if (typeof answer === 'string') done(answer);
      else if (answer.type === 'pushPull') done(this.#merge({ ...answer.state, join }));
      else if (answer.type === 'error') done(`it refused: ${answer.error}`);
      else done(answer.type === 'problem' ? answer.problem : 'it answered something else');
    });
  }

  #merge({ join, nodes, userState }: PushPull): string | undefined {
    const incompatible = findIncompatible(nodes, this.#members.all());
    if (incompatible !== undefined) return incompatible;
    this.#rumours.merge(nodes);
    if (userState.length > 0) this.#options.delegate.mergeState(userState, join);
    return undefined;
  }

  #request(exchange: number, message: StreamMessage): void {
    this.counters.streams += 1;
    const answer = this.#answerTo(message);
    const bytes = answer === undefined ? undefined : makeStreamBytes(answer, this.#options.wire);
    this.#outbox.push({ type: 'answer', exchange, bytes });
    if (message.type === 'pushPull') this.#merge(message.state);
  }

  #answerTo(message: StreamMessage): Uint8Array | undefined {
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
