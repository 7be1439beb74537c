/**
 * The Serf state machine, which adds tags, user events, queries and intents to the SWIM membership
 * protocol. An intent is a broadcast which announces that a node is deliberately joining or
 * leaving.
 *
 * States:
 * - `alive`: the initial state, in which the node participates fully.
 * - `leaving`: `leave` was called, and the announcement is spreading.
 * - `left`: the announcement has had time to reach all members.
 * - `nameLost`: the members voted that another node owns this node's name. The node ignores all
 *   input.
 *
 * Invariants: the node never returns to `alive`, and only an `alive` node broadcasts join intents
 * or reconnects to failed members.
 */

import { retransmitLimit } from '../../../../../domain/cluster/gossip-profile.ts';
import { copyOf } from '../../../../../lib/bytes.ts';
import { MusterError } from '../../../../../lib/errors.ts';
import { type Address, ipToBytes, ipToText } from '../../../../../lib/ip-address.ts';
import { BroadcastQueue } from '../swim/broadcast-queue.ts';
import { type JoinResult, Swim } from '../swim/swim.ts';
import type { SwimDelegate, SwimInput } from '../swim/swim-types.ts';
import { serfLimits, swimLimits } from '../wire/limits.ts';
import { decode, encodeMessage, type WireType } from '../wire/struct.ts';
import {
  ConflictVotes,
  encodeConflictResponse,
  encodeKeyRejection,
  encodeKeyRequest,
  handleKeyQuery,
  internalPrefix,
  isKeyOperation,
  type KeyOperation,
  KeyResponseCollector,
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

/** Protocol versions as in Serf 0.8 to 0.10. Versions 2 to 5 of both protocols are supported. */
const defaultVersions = { pMin: 1, pMax: 5, pCur: 2, dMin: 2, dMax: 5, dCur: 4 };

/** See the file header for the meaning of each state. */
type SerfState = 'alive' | 'leaving' | 'left' | 'nameLost';

/**
 * The Serf state machine. It performs no I/O: the caller passes inputs to `handle`, executes the
 * outputs of `drain`, and calls `handle` again by `wakeAt`. Commands such as `join` use the time of
 * the last `handle` call, so the caller must send a `wake` input before each command.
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
  /** Duration of the last acknowledged direct ping, by member name. */
  readonly #roundTripsMs = new Map<string, number>();
  #tags: Tags;
  #state: SerfState = 'alive';
  #isSnapshotDue = false;
  #isResolvingConflict = false;
  /**
   * Number of joins in progress that were started with `ignoreOld`. While it is above 0, user
   * events from before the join are not delivered.
   */
  #joinsIgnoringOld = 0;
  #malformed = 0;
  #outbox: SerfOutput[] = [];

  /** @throws INVALID_ARGUMENT if the tags are too large or the host is not an IP address. */
  constructor(options: SerfOptions) {
    const { name, address, profile, wire, random } = options;
    const ip = ipToBytes(address.host);
    if (ip === undefined) {
      throw new MusterError('INVALID_ARGUMENT', `${address.host} is not an IP address`);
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
      received: (query) => this.#handleQuery(query),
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

  /**
   * Starts SWIM and two periodic tasks: removing members that are long gone, and reconnecting to
   * failed ones.
   */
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

  /** The time by which `handle` must be called again, or Infinity if no timer is pending. */
  wakeAt(): number {
    return this.#state === 'nameLost' ? Infinity : this.#swim.wakeAt();
  }

  drain(): readonly SerfOutput[] {
    this.#scheduleSnapshot();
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

  /** Diagnostic counters and clocks, under Serf's names where Serf has them. */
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
      unreadable: this.#malformed,
      ...this.#swim.counters,
    };
  }

  /** Duration of the last acknowledged direct ping to a member. Undefined before the first one. */
  roundTripMs(name: string): number | undefined {
    return this.#roundTripsMs.get(name);
  }

  /**
   * Joins a cluster by exchanging the full state with each address.
   * @param ignoreOld If true, user events from before the join are not delivered.
   */
  join(
    addresses: readonly Address[],
    ignoreOld: boolean,
    done: (result: JoinResult) => void,
  ): void {
    if (ignoreOld) this.#joinsIgnoringOld += 1;
    this.#swim.join(addresses, (result) => {
      if (ignoreOld) this.#joinsIgnoringOld -= 1;
      // This node may have started to leave while the join was in progress. Announcing the join
      // would then cancel the leave, so announce it only in the `alive` state.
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

  /**
   * Leaves the cluster gracefully. Announces the leave in Serf and then in SWIM, waits for the
   * announcements to spread, and emits `left`.
   */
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
      this.#withTimeout(this.#timing.broadcastTimeoutMs, leaveSwim, () => {
        const delayMs = this.#swim.hasOthersAlive ? this.#timing.leavePropagateMs : 0;
        timers.after(delayMs, () => {
          this.#state = 'left';
          this.#outbox.push({ type: 'left' });
        });
      });
    });
  }

  /**
   * Marks a failed member as having left, so that nodes stop trying to reconnect to it (`serf
   * force-leave`). Calls `done` after the broadcast.
   * @param prune Also removes it from the member list.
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
    this.#withTimeout(this.#timing.broadcastTimeoutMs, gossip, done);
  }

  /** Starts an operation, and calls `next` once when it finishes or times out. */
  #withTimeout(timeoutMs: number, begin: (finished: () => void) => void, next: () => void): void {
    let isDone = false;
    const finish = (): void => {
      if (isDone) return;
      isDone = true;
      timer.cancel();
      next();
    };
    const timer = this.#swim.timers.after(timeoutMs, finish);
    begin(finish);
  }

  get tags(): Tags {
    return this.#tags;
  }

  /**
   * Replaces this node's tags and broadcasts them. Throws INVALID_ARGUMENT if they are too large.
   */
  setTags(tags: Tags, done: () => void): void {
    checkTags(tags);
    this.#tags = tags;
    const gossip = (finished: () => void): void => {
      this.#swim.update(encodeTags(tags), finished);
      if (!this.#swim.hasOthersAlive) finished();
    };
    this.#withTimeout(this.#timing.broadcastTimeoutMs, gossip, done);
  }

  /** Sends a user event to all nodes, including this one. Throws PAYLOAD_TOO_LARGE. */
  sendEvent(name: string, payload: Uint8Array, canCoalesce: boolean): void {
    this.#events.send(name, payload, canCoalesce);
    this.#swim.scheduleGossip();
  }

  /**
   * Sends a query to all nodes, including this one. Throws PAYLOAD_TOO_LARGE or RESOURCE_EXHAUSTED.
   * @returns A function that closes the query early.
   */
  query(request: QueryRequest, handlers: QueryHandlers): () => void {
    const close = this.#queries.sendQuery(request, handlers);
    this.#swim.scheduleGossip();
    return close;
  }

  /** Responds to a query. Throws PAYLOAD_TOO_LARGE or TIMEOUT. */
  respond(query: IncomingQuery, payload: Uint8Array): void {
    this.#queries.respond(query, payload);
  }

  /** Runs a keyring operation on all nodes. `key` is empty for `list-keys`. */
  changeKeys(operation: KeyOperation, key: Uint8Array, done: (result: KeyResult) => void): void {
    const responses = new KeyResponseCollector(this.#swim.aliveCount);
    const close = this.query(
      { name: internalPrefix + operation, payload: encodeKeyRequest(key) },
      {
        responded: (from, payload) => {
          responses.add(from, payload);
          // Defer the call to `close`. This node's own response can arrive before `this.query` has
          // returned, and `close` is not defined until then.
          if (responses.isComplete) this.#swim.timers.after(0, () => close());
        },
        ended: () => done(responses.result()),
      },
    );
  }

  #delegate(): SwimDelegate {
    return {
      broadcasts: (overheadBytes, bytesMax) => this.#queues.take(overheadBytes, bytesMax),
      hasBroadcasts: () => this.#queues.size > 0,
      message: (message) => this.#handleMessage(message),
      localState: () => encodeState(this.#pushPullDeps()),
      mergeState: (state, join) => {
        const ignoreOld = join && this.#joinsIgnoringOld > 0;
        if (!mergeState(this.#pushPullDeps(), state, ignoreOld)) this.#malformed += 1;
        if (this.#queues.size > 0) this.#swim.scheduleGossip();
      },
      notifyPingComplete: ({ name }, roundTripMs) => this.#roundTripsMs.set(name, roundTripMs),
      notifyJoin: (member) => this.#members.handleNodeJoin(member),
      notifyUpdate: (member) => this.#members.handleNodeUpdate(member),
      notifyLeave: (member) => this.#members.handleNodeLeave(member),
      conflict: ({ name }) => {
        if (name === this.#options.name) this.#resolveConflict();
      },
    };
  }

  #pushPullDeps(): Parameters<typeof encodeState>[0] {
    return {
      clock: this.#clock,
      members: this.#members,
      events: this.#events,
      queries: this.#queries,
      queues: this.#queues,
    };
  }

  #handleMessage(message: Uint8Array): void {
    const isValid = receive(
      {
        members: this.#members,
        events: this.#events,
        queries: this.#queries,
        queues: this.#queues,
        relay: (to, inner) => this.#swim.sendUser(to, inner),
      },
      message,
    );
    if (!isValid) this.#malformed += 1;
    if (this.#queues.size > 0) this.#swim.scheduleGossip();
  }

  #memberChanged(change: MemberChange, { member }: MemberEntry): void {
    const { snapshot } = this.#options;
    if (change === 'join') snapshot?.markAlive(member.name, member.address);
    if (change === 'leave' || change === 'failed') snapshot?.markNotAlive(member.name);
    if (change === 'reap') this.#roundTripsMs.delete(member.name);
    this.#outbox.push({ type: 'member', change, member });
  }

  #reconnect(): void {
    const entry = this.#state === 'alive' ? this.#members.pickForReconnect() : undefined;
    if (entry !== undefined) this.#swim.join([entry.member.address], () => {});
  }

  /**
   * Copies the logical (Lamport) clocks into the snapshot, and schedules a write if the snapshot
   * has changed. Writing on change instead of periodically means that an idle node needs no timer.
   */
  #scheduleSnapshot(): void {
    const { snapshot } = this.#options;
    snapshot?.updateClocks({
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

  /** Handles Serf's internal queries, and emits all others to the caller. */
  #handleQuery(query: IncomingQuery): void {
    if (!query.name.startsWith(internalPrefix)) {
      this.#outbox.push({ type: 'query', query });
      return;
    }
    const operation = query.name.slice(internalPrefix.length);
    if (isKeyOperation(operation) && this.#options.rejectsKeyQueries) {
      this.#queries.respond(query, encodeKeyRejection());
    } else if (isKeyOperation(operation)) {
      const { keyRing } = this.#options.wire;
      const { answer, hasChanged } = handleKeyQuery(operation, query.payload, keyRing);
      if (hasChanged) this.#outbox.push({ type: 'keys' });
      this.#queries.respond(query, answer);
    } else if (operation === 'conflict') {
      const contested = new TextDecoder().decode(query.payload);
      if (contested === this.#options.name) return;
      this.#queries.respond(query, encodeConflictResponse(this.#members.get(contested)));
    }
  }

  /**
   * Resolves a name conflict by asking all members which address owns this node's name. This node
   * stops unless a majority returns its address.
   */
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
    details: `the size is ${length} bytes, the limit is ${swimLimits.metaBytesMax}`,
    suggestion: 'use fewer or shorter tags',
  });
}

function eventBytesMax({ userEventBytesMax }: SerfOptions): number {
  const configured = userEventBytesMax ?? serfLimits.userEventBytesDefault;
  return Math.min(configured, serfLimits.userEventBytesMax);
}

interface Deps {
  readonly clock: LamportClock;
  readonly members: MemberTable;
  readonly events: UserEvents;
  readonly queries: Queries;
  readonly queues: GossipQueues;
}

/** Encodes this node's Serf state for a full state sync with a peer (push/pull). */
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
 * Merges the Serf state that a peer sent in a full state sync. Returns false if it is malformed.
 * @param ignoreOldEvents If true, earlier user events are not delivered.
 */
function mergeState(deps: Deps, state: Uint8Array, ignoreOldEvents: boolean): boolean {
  const decoded = decode(serfState, state, 1);
  if (state[0] !== serfTypes.pushPull || decoded.problem !== undefined) return false;
  const { lTime, eventLTime, queryLTime, statusLTimes, leftMembers, events } = decoded.value;
  // Each of the peer's clocks holds the timestamp for its next message. The last timestamp that was
  // actually used is one less.
  deps.clock.witness(lTime - 1);
  deps.events.clock.witness(eventLTime - 1);
  deps.queries.clock.witness(queryLTime - 1);
  const left = new Set(leftMembers);
  // The peer lists the members that have left, but not when they left. Apply a leave announcement
  // (intent) for each, with a timestamp just after the member's last known announcement, so that
  // the leave counts as newer.
  for (const node of left) {
    const intent = { lTime: (statusLTimes.get(node) ?? 0) + 1, node, prune: false };
    const isNew = deps.members.leaveIntent(intent);
    // The peer reports that the member left, but this node still sees it running, so it may have
    // rejoined. Rebroadcast the leave announcement, so that the member receives it and can correct
    // it.
    if (isNew && deps.members.get(node)?.member.status === 'leaving') {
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

/**
 * Serf's broadcast queues, in priority order: join and leave announcements (intents), queries, user
 * events.
 */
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

  /** Number of messages dropped because a queue was full. */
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

/**
 * Dispatches a Serf message and queues it for rebroadcast if it is new. Returns false if it is
 * malformed.
 */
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
    return read(queryStruct, message, (incoming) => {
      if (queries.handle(incoming)) queues.queries.add(copyOf(message));
    });
  }
  if (type === serfTypes.queryResponse) {
    return read(queryResponse, message, (response) => queries.handleResponse(response));
  }
  return type === serfTypes.relay && forwardRelayed(deps, message);
}

function read<T>(type: WireType<T>, message: Uint8Array, then: (value: T) => void): boolean {
  const decoded = decode(type, message, 1);
  if (decoded.problem !== undefined) return false;
  then(decoded.value);
  return true;
}

function forwardRelayed({ relay }: Receivers, message: Uint8Array): boolean {
  const header = decode(relayHeader, message, 1);
  if (header.problem !== undefined) return false;
  const { ip, port } = header.value.destAddr;
  const host = ipToText(ip);
  if (host === undefined || port === 0) return false;
  relay({ host, port }, message.subarray(header.endOffset));
  return true;
}
