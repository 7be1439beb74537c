import { copyOf } from '../../../../lib/bytes.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { type Address, ipToBytes, ipToText } from '../swim/address.ts';
import { BroadcastQueue } from '../swim/broadcast-queue.ts';
import { retransmitLimit } from '../swim/profile.ts';
import { type JoinResult, Swim } from '../swim/swim.ts';
import type { SwimDelegate, SwimInput } from '../swim/swim-types.ts';
import { serfLimits, swimLimits } from '../wire/limits.ts';
import { decode, encodeMessage, type WireType } from '../wire/struct.ts';
import { type Coordinate, DelaySpace } from './coordinates.ts';
import {
  answerKeyQuery,
  ConflictVotes,
  encodeConflictAnswer,
  encodeKeyRequest,
  internalPrefix,
  isKeyOperation,
  KeyAnswers,
  type KeyOperation,
  type KeyResult,
} from './internal-queries.ts';
import { LamportClock } from './lamport-clock.ts';
import { MemberTable } from './member-table.ts';
import {
  joinIntent,
  leaveIntent,
  queryResponse,
  query as queryStruct,
  relayHeader,
  serfState,
  serfTypes,
  userEvent,
} from './messages.ts';
import { Queries, type QueryHandlers, type QueryRequest } from './queries.ts';
import {
  encodeTags,
  type IncomingQuery,
  type Member,
  type MemberChange,
  type MemberEntry,
  type SerfOptions,
  type SerfOutput,
  type SerfTiming,
  serfTiming,
  type Tags,
} from './serf-types.ts';
import { UserEvents } from './user-events.ts';

/** Versions 2…5 of both protocols are understood; these are the ones that Serf 0.8 to 0.10 speaks. */
const defaultVersions = { pMin: 1, pMax: 5, pCur: 2, dMin: 2, dMax: 5, dCur: 4 };

/** Only `alive` takes part; `nameLost`: another node has our name, and most nodes mean that one. */
type SerfState = 'alive' | 'leaving' | 'left' | 'nameLost';

/**
 * Serf: tags, events, queries and intents on top of memberlist. A sans-IO machine: told what happens by
 * `handle`, it says what to do in `drain`, and when to wake it in `wakeAt`. Commands take effect at the
 * time of the last `handle`, so callers hand in a `wake` before them.
 */
export class Serf {
  readonly #options: SerfOptions;
  readonly #timing: SerfTiming;
  readonly #swim: Swim;
  readonly #clock: LamportClock;
  readonly #queues: GossipQueues;
  readonly #members: MemberTable;
  readonly #events: UserEvents;
  readonly #queries: Queries;
  readonly #delays: DelaySpace;
  #tags: Tags;
  #state: SerfState = 'alive';
  #isSnapshotDue = false;
  #isResolvingConflict = false;
  /** Joins under way that do not want to hear of earlier events. */
  #joinsIgnoringOld = 0;
  #unreadable = 0;
  #outbox: SerfOutput[] = [];

  /** Throws INVALID_ARGUMENT when the tags are too large or the address is no IP address. */
  constructor(options: SerfOptions) {
    const { name, address, profile, wire, random } = options;
    const ip = ipToBytes(address.host);
    if (ip === undefined) {
      throw new MusterError('INVALID_ARGUMENT', `${address.host} is no IP address`);
    }
    checkTags(options.tags);
    this.#options = options;
    this.#timing = { ...serfTiming, ...options.timing };
    this.#tags = options.tags;
    const versions = { ...defaultVersions, ...options.versions };
    const delegate = this.#delegate();
    const userBytesMax = Math.max(eventBytesMax(options), serfLimits.queryBytesMax);
    const swimDeps = { name, address, ip, profile, wire, versions, random, delegate };
    this.#swim = new Swim({ ...swimDeps, userBytesMax });
    this.#clock = this.#newClock();
    this.#queues = new GossipQueues(() => retransmitLimit(profile, this.#members.size));
    this.#delays = new DelaySpace(random);
    this.#members = this.#newMemberTable();
    this.#events = this.#newUserEvents();
    this.#queries = this.#newQueries();
    this.#restoreClocks();
  }

  #newClock(): LamportClock {
    return new LamportClock(() => this.#swim.timers.now);
  }

  #newMemberTable(): MemberTable {
    return new MemberTable({
      name: this.#options.name,
      timers: this.#swim.timers,
      timing: this.#timing,
      random: this.#options.random,
      clock: this.#clock,
      changed: (change, entry) => this.#memberChanged(change, entry),
      refuteLeave: () => this.#broadcastJoin(),
      isLeaving: () => this.#state !== 'alive',
    });
  }

  #newUserEvents(): UserEvents {
    return new UserEvents({
      clock: this.#newClock(),
      queue: this.#queues.events,
      bytesMax: eventBytesMax(this.#options),
      emit: (output) => this.#outbox.push(output),
    });
  }

  #newQueries(): Queries {
    const { name, address, profile, random } = this.#options;
    return new Queries({
      name,
      address,
      tags: () => this.#tags,
      profile,
      random,
      clock: this.#newClock(),
      queue: this.#queues.queries,
      members: this.#members,
      swim: this.#swim,
      received: (query) => this.#queried(query),
    });
  }

  #restoreClocks(): void {
    const { snapshot } = this.#options;
    if (snapshot === null) return;
    const { clock, eventClock, queryClock } = snapshot.clocks;
    this.#clock.witness(clock);
    this.#events.clock.witness(eventClock);
    this.#queries.clock.witness(queryClock);
    this.#events.ignoreBefore(this.#events.clock.time);
    this.#queries.ignoreBefore(this.#queries.clock.time);
  }

  /** Begins to take part, and to look for those who were alive before a restart. */
  start(now: number): void {
    this.#swim.start(now, encodeTags(this.#tags));
    this.#every(this.#timing.reapIntervalMs, () => this.#members.reap());
    this.#every(this.#timing.reconnectIntervalMs, () => this.#reconnect());
  }

  #every(intervalMs: number, callback: () => void): void {
    this.#swim.timers.after(intervalMs, () => {
      if (this.#state === 'nameLost') return;
      this.#every(intervalMs, callback);
      callback();
    });
  }

  handle(now: number, input: SwimInput): void {
    if (this.#state !== 'nameLost') this.#swim.handle(now, input);
  }

  /** When `handle` must be called again at the latest; Infinity when nothing is left to do. */
  wakeAt(): number {
    return this.#state === 'nameLost' ? Infinity : this.#swim.wakeAt();
  }

  drain(): readonly SerfOutput[] {
    this.#snapshotSoon();
    const outbox = [...this.#swim.drain(), ...this.#outbox];
    this.#outbox = [];
    return outbox;
  }

  get state(): SerfState {
    return this.#state;
  }

  get name(): string {
    return this.#options.name;
  }

  members(): readonly Member[] {
    return this.#members.all().map(({ member }) => member);
  }

  /** Figures for people, counters and clocks; named as Serf names them where it has them. */
  stats(): Readonly<Record<string, number>> {
    return {
      members: this.#members.size,
      failed: this.#members.withStatus('failed').length,
      left: this.#members.withStatus('left').length,
      health_score: this.#swim.healthScore,
      member_time: this.#clock.time,
      event_time: this.#events.clock.time,
      query_time: this.#queries.clock.time,
      intent_queue: this.#queues.intents.size,
      event_queue: this.#queues.events.size,
      query_queue: this.#queues.queries.size,
      broadcasts_dropped: this.#queues.dropped,
      unreadable: this.#unreadable,
      ...this.#swim.counters,
    };
  }

  /** Estimated round-trip time between two nodes in ms; undefined while one of them is not known. */
  roundTripMs(a: string, b: string): number | undefined {
    const own = this.#options.name;
    return this.#delays.roundTripMs(a === own ? null : a, b === own ? null : b);
  }

  /** Where a node is in the delay space of the network; undefined while it is not known. */
  coordinateOf(name: string): Coordinate | undefined {
    return this.#delays.coordinateOf(name === this.#options.name ? null : name);
  }

  /**
   * Exchanges states with nodes of a cluster.
   * @param ignoreOld events from before are not told
   */
  join(
    addresses: readonly Address[],
    ignoreOld: boolean,
    done: (result: JoinResult) => void,
  ): void {
    if (ignoreOld) this.#joinsIgnoringOld += 1;
    this.#swim.join(addresses, (result) => {
      if (ignoreOld) this.#joinsIgnoringOld -= 1;
      // Who has begun to leave meanwhile must not take that back.
      if (result.contacted > 0 && this.#state === 'alive') this.#broadcastJoin();
      done(result);
    });
  }

  #broadcastJoin(): void {
    const intent = { lTime: this.#clock.time, node: this.#options.name };
    this.#clock.increment();
    this.#members.joinIntent(intent);
    this.#queues.intents.add(encodeMessage(serfTypes.join, joinIntent, intent));
    this.#swim.scheduleGossip();
  }

  /** Goes gracefully: first says so, then goes, then answers until all know. Output `left` ends it. */
  leave(): void {
    if (this.#state !== 'alive') return;
    this.#state = 'leaving';
    this.#options.snapshot?.leave();
    this.#writeSnapshot();
    const { timers } = this.#swim;
    this.#broadcastLeave(this.#options.name, false, () => {
      const leaveSwim = (finished: () => void): void => {
        this.#swim.leave(finished);
        if (!this.#swim.hasOthersAlive) finished();
      };
      this.#within(this.#timing.broadcastTimeoutMs, leaveSwim, () => {
        const delayMs = this.#swim.hasOthersAlive ? this.#timing.leavePropagateMs : 0;
        timers.after(delayMs, () => {
          this.#state = 'left';
          this.#outbox.push({ type: 'left' });
        });
      });
    });
  }

  /**
   * Sends a failed member away: it is not expected back. `done` once that was gossiped.
   * @param prune it is forgotten, too
   */
  removeMember(name: string, prune: boolean, done: () => void): void {
    this.#broadcastLeave(name, prune, done);
  }

  #broadcastLeave(node: string, prune: boolean, done: () => void): void {
    const intent = { lTime: this.#clock.time, node, prune };
    this.#clock.increment();
    this.#members.leaveIntent(intent);
    if (!this.#swim.hasOthersAlive) {
      done();
      return;
    }
    const message = encodeMessage(serfTypes.leave, leaveIntent, intent);
    const gossip = (finished: () => void): void => {
      this.#queues.intents.add(message, undefined, finished);
      this.#swim.scheduleGossip();
    };
    this.#within(this.#timing.broadcastTimeoutMs, gossip, done);
  }

  /** Begins something, and goes on when it is finished or the time is up. */
  #within(timeoutMs: number, begin: (finished: () => void) => void, next: () => void): void {
    let isOver = false;
    const finish = (): void => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      next();
    };
    const timer = this.#swim.timers.after(timeoutMs, finish);
    begin(finish);
  }

  get tags(): Tags {
    return this.#tags;
  }

  /** Tells all what this node says of itself from now on. Throws INVALID_ARGUMENT when too large. */
  setTags(tags: Tags, done: () => void): void {
    checkTags(tags);
    this.#tags = tags;
    const gossip = (finished: () => void): void => {
      this.#swim.update(encodeTags(tags), finished);
      if (!this.#swim.hasOthersAlive) finished();
    };
    this.#within(this.#timing.broadcastTimeoutMs, gossip, done);
  }

  /** Sends an event to all nodes, this one included. Throws PAYLOAD_TOO_LARGE. */
  sendEvent(name: string, payload: Uint8Array, canCoalesce: boolean): void {
    this.#events.send(name, payload, canCoalesce);
    this.#swim.scheduleGossip();
  }

  /**
   * Asks other nodes, and this one. Throws PAYLOAD_TOO_LARGE, RESOURCE_EXHAUSTED.
   * @returns ends the query early
   */
  query(request: QueryRequest, handlers: QueryHandlers): () => void {
    const close = this.#queries.ask(request, handlers);
    this.#swim.scheduleGossip();
    return close;
  }

  /** Answers a query of another node. Throws PAYLOAD_TOO_LARGE, TIMEOUT. */
  respond(query: IncomingQuery, payload: Uint8Array): void {
    this.#queries.respond(query, payload);
  }

  /** Changes or lists the keys of all nodes; empty key for lists. */
  changeKeys(operation: KeyOperation, key: Uint8Array, done: (result: KeyResult) => void): void {
    const answers = new KeyAnswers(this.#swim.aliveCount);
    const close = this.query(
      { name: internalPrefix + operation, payload: encodeKeyRequest(key) },
      {
        responded: (from, payload) => {
          answers.add(from, payload);
          // The first answers, our own among them, can come before the query is open for us.
          if (answers.isComplete) this.#swim.timers.after(0, () => close());
        },
        ended: () => done(answers.result()),
      },
    );
  }

  #delegate(): SwimDelegate {
    return {
      broadcasts: (overheadBytes, bytesMax) => this.#queues.take(overheadBytes, bytesMax),
      hasBroadcasts: () => this.#queues.size > 0,
      message: (message) => this.#received(message),
      localState: () => encodeState(this.#exchangeParts()),
      mergeState: (state, join) => {
        const ignoreOld = join && this.#joinsIgnoringOld > 0;
        if (!mergeState(this.#exchangeParts(), state, ignoreOld)) this.#unreadable += 1;
        if (this.#queues.size > 0) this.#swim.scheduleGossip();
      },
      ackPayload: () => this.#delays.payload,
      pinged: ({ name }, roundTripMs, payload) => this.#delays.measured(name, roundTripMs, payload),
      joined: (member) => this.#members.joined(member),
      updated: (member) => this.#members.updated(member),
      gone: (member) => this.#members.gone(member),
      conflict: ({ name }) => {
        if (name === this.#options.name) this.#resolveConflict();
      },
    };
  }

  #exchangeParts(): Parameters<typeof encodeState>[0] {
    return {
      clock: this.#clock,
      members: this.#members,
      events: this.#events,
      queries: this.#queries,
      queues: this.#queues,
    };
  }

  #received(message: Uint8Array): void {
    const isReadable = receive(
      {
        members: this.#members,
        events: this.#events,
        queries: this.#queries,
        queues: this.#queues,
        relay: (to, inner) => this.#swim.sendUser(to, inner),
      },
      message,
    );
    if (!isReadable) this.#unreadable += 1;
    if (this.#queues.size > 0) this.#swim.scheduleGossip();
  }

  #memberChanged(change: MemberChange, { member }: MemberEntry): void {
    const { snapshot } = this.#options;
    if (change === 'join') snapshot?.joined(member.name, member.address);
    if (change === 'leave' || change === 'failed') snapshot?.gone(member.name);
    if (change === 'reap') this.#delays.forget(member.name);
    this.#outbox.push({ type: 'member', change, member });
  }

  #reconnect(): void {
    const entry = this.#state === 'alive' ? this.#members.pickForReconnect() : undefined;
    if (entry !== undefined) this.#swim.join([entry.member.address], () => {});
  }

  /** Notes what has changed, to be written soon; while nothing does, nothing wakes the node for it. */
  #snapshotSoon(): void {
    const { snapshot } = this.#options;
    snapshot?.saw({
      clock: this.#clock.time - 1,
      eventClock: this.#events.clock.time - 1,
      queryClock: this.#queries.clock.time - 1,
    });
    if (this.#isSnapshotDue || !snapshot?.isChanged) return;
    this.#isSnapshotDue = true;
    this.#swim.timers.after(this.#timing.snapshotDelayMs, () => this.#writeSnapshot());
  }

  #writeSnapshot(): void {
    this.#isSnapshotDue = false;
    const written = this.#options.snapshot?.drain();
    if (written !== undefined) this.#outbox.push({ type: 'snapshot', ...written });
  }

  /** Queries of Serf itself are answered here, the others by who uses this machine. */
  #queried(query: IncomingQuery): void {
    if (!query.name.startsWith(internalPrefix)) {
      this.#outbox.push({ type: 'query', query });
      return;
    }
    const operation = query.name.slice(internalPrefix.length);
    if (isKeyOperation(operation)) {
      const { keyRing } = this.#options.wire;
      const { answer, hasChanged } = answerKeyQuery(operation, query.payload, keyRing);
      if (hasChanged) this.#outbox.push({ type: 'keys' });
      this.#queries.respond(query, answer);
    } else if (operation === 'conflict') {
      const contested = new TextDecoder().decode(query.payload);
      if (contested === this.#options.name) return;
      this.#queries.respond(query, encodeConflictAnswer(this.#members.get(contested)));
    }
  }

  /** Another node has our name: all others say whom they mean by it, and the minority goes. */
  #resolveConflict(): void {
    if (this.#isResolvingConflict || this.#state !== 'alive') return;
    this.#isResolvingConflict = true;
    const { name, address } = this.#options;
    const votes = new ConflictVotes(address);
    this.query(
      { name: `${internalPrefix}conflict`, payload: new TextEncoder().encode(name) },
      {
        responded: (_, payload) => votes.add(payload),
        ended: () => {
          this.#isResolvingConflict = false;
          if (!votes.isLost) return;
          this.#state = 'nameLost';
          this.#outbox.push({ type: 'nameLost' });
        },
      },
    );
  }
}

function checkTags(tags: Tags): void {
  const { length } = encodeTags(tags);
  if (length <= swimLimits.metaBytesMax) return;
  throw new MusterError('INVALID_ARGUMENT', 'the tags are too large', {
    details: `they take ${length} bytes, the limit is ${swimLimits.metaBytesMax}`,
    suggestion: 'use fewer or shorter tags',
  });
}

function eventBytesMax({ userEventBytesMax }: SerfOptions): number {
  const wanted = userEventBytesMax ?? serfLimits.userEventBytesDefault;
  return Math.min(wanted, serfLimits.userEventBytesMax);
}

interface Deps {
  readonly clock: LamportClock;
  readonly members: MemberTable;
  readonly events: UserEvents;
  readonly queries: Queries;
  readonly queues: GossipQueues;
}

/** What this node knows, for another one. */
function encodeState({ clock, members, events, queries }: Deps): Uint8Array {
  return encodeMessage(serfTypes.pushPull, serfState, {
    lTime: clock.time,
    statusLTimes: new Map(members.all().map((entry) => [entry.member.name, entry.statusLTime])),
    leftMembers: members.withStatus('left').map(({ member }) => member.name),
    eventLTime: events.clock.time,
    events: events.recent(),
    queryLTime: queries.clock.time,
  });
}

/**
 * Takes in what another node knows; false when it cannot be read.
 * @param ignoreOldEvents events from before are not told
 */
function mergeState(deps: Deps, state: Uint8Array, ignoreOldEvents: boolean): boolean {
  const decoded = decode(serfState, state, 1);
  if (state[0] !== serfTypes.pushPull || decoded.problem !== undefined) return false;
  const { lTime, eventLTime, queryLTime, statusLTimes, leftMembers, events } = decoded.value;
  // Nothing was sent yet with the times themselves.
  deps.clock.witness(lTime - 1);
  deps.events.clock.witness(eventLTime - 1);
  deps.queries.clock.witness(queryLTime - 1);
  const left = new Set(leftMembers);
  // The leave itself came after the last known intent.
  for (const node of left) {
    const intent = { lTime: (statusLTimes.get(node) ?? 0) + 1, node, prune: false };
    const isNews = deps.members.leaveIntent(intent);
    // Who came back after leaving is here all the same, and has to hear of it to contradict.
    if (isNews && deps.members.get(node)?.member.status === 'leaving') {
      deps.queues.intents.add(encodeMessage(serfTypes.leave, leaveIntent, intent));
    }
  }
  for (const [node, statusLTime] of statusLTimes) {
    if (!left.has(node)) deps.members.joinIntent({ lTime: statusLTime, node });
  }
  if (ignoreOldEvents) {
    deps.events.ignoreBefore(Math.min(eventLTime, deps.events.clock.time));
  }
  for (const { lTime: eventTime, events: sameTime } of events) {
    for (const { name, payload } of sameTime) {
      deps.events.handle({ lTime: eventTime, name, payload, canCoalesce: false });
    }
  }
  return true;
}

/** Serf's messages that wait to be gossiped: intents first, then queries, then events. */
class GossipQueues {
  readonly intents: BroadcastQueue;
  readonly queries: BroadcastQueue;
  readonly events: BroadcastQueue;

  constructor(transmitLimit: () => number) {
    this.intents = new BroadcastQueue(transmitLimit);
    this.queries = new BroadcastQueue(transmitLimit);
    this.events = new BroadcastQueue(transmitLimit);
  }

  get size(): number {
    return this.intents.size + this.queries.size + this.events.size;
  }

  /** How many were dropped because too many waited. */
  get dropped(): number {
    return this.intents.dropped + this.queries.dropped + this.events.dropped;
  }

  take(overheadBytes: number, bytesMax: number): readonly Uint8Array[] {
    let free = bytesMax;
    return [this.intents, this.queries, this.events].flatMap((queue) => {
      const messages = queue.take(overheadBytes, free);
      for (const { length } of messages) free -= overheadBytes + length;
      return messages;
    });
  }
}

interface Receivers extends Omit<Deps, 'clock'> {
  readonly relay: (to: Address, message: Uint8Array) => void;
}

/** Hands a message of another node to its part, and gossips on what was news. False: unreadable. */
function receive(deps: Receivers, message: Uint8Array): boolean {
  const { members, events, queries, queues } = deps;
  const type = message[0];
  if (type === serfTypes.leave) {
    return read(leaveIntent, message, (intent) => {
      if (members.leaveIntent(intent)) queues.intents.add(copyOf(message));
    });
  }
  if (type === serfTypes.join) {
    return read(joinIntent, message, (intent) => {
      if (members.joinIntent(intent)) queues.intents.add(copyOf(message));
    });
  }
  if (type === serfTypes.userEvent) {
    return read(userEvent, message, (event) => {
      if (events.handle(event)) queues.events.add(copyOf(message));
    });
  }
  if (type === serfTypes.query) {
    return read(queryStruct, message, (asked) => {
      if (queries.handle(asked)) queues.queries.add(copyOf(message));
    });
  }
  if (type === serfTypes.queryResponse) {
    return read(queryResponse, message, (response) => queries.handleResponse(response));
  }
  return type === serfTypes.relay && passOn(deps, message);
}

function read<T>(type: WireType<T>, message: Uint8Array, then: (value: T) => void): boolean {
  const decoded = decode(type, message, 1);
  if (decoded.problem !== undefined) return false;
  then(decoded.value);
  return true;
}

function passOn({ relay }: Receivers, message: Uint8Array): boolean {
  const header = decode(relayHeader, message, 1);
  if (header.problem !== undefined) return false;
  const { ip, port } = header.value.destAddr;
  const host = ipToText(ip);
  if (host === undefined || port === 0) return false;
  relay({ host, port }, message.subarray(header.endsAt));
  return true;
}
