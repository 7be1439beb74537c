/** Serf queries: requests that are broadcast by gossip and receive direct responses. */

import type { Profile } from '../../../../../domain/cluster/gossip-profile.ts';
import { concatBytes, copyOf } from '../../../../../lib/bytes.ts';
import { MusterError } from '../../../../../lib/errors.ts';
import { type Address, ipToBytes, ipToText } from '../../../../../lib/ip-address.ts';
import type { BroadcastQueue } from '../swim/broadcast-queue.ts';
import { pickRandom, type SwimRandom } from '../swim/random.ts';
import type { Swim } from '../swim/swim.ts';
import type { Timers } from '../swim/timers.ts';
import { serfLimits } from '../wire/limits.ts';
import { texts } from '../wire/messages.ts';
import { decode, encodeMessage } from '../wire/struct.ts';
import { matchesExpression } from './expression.ts';
import { type LamportClock, RecentBuffer } from './lamport-clock.ts';
import type { MemberTable } from './member-table.ts';
import {
  type QueryMessage,
  type QueryResponseMessage,
  queryFlags,
  queryResponse,
  query as queryStruct,
  relayHeader,
  serfTypes,
  tagFilter,
} from './messages.ts';
import { type IncomingQuery, serfTiming, type Tags } from './serf-types.ts';

/** The minimum memberlist protocol version that supports relayed messages. */
const relayVersionMin = 5;
const nanosecondsPerMs = 1e6;
/** Upper bound on the timeout of an incoming query. */
const timeoutMsMax = 3_600_000;

/** A query and the nodes it targets. */
export interface QueryRequest {
  readonly name: string;
  readonly payload?: Uint8Array;
  readonly filter?: QueryFilter;
  /** Requests an immediate ack from every matching node. */
  readonly requestAck?: boolean;
  /** Number of other nodes that also relay each response, to tolerate packet loss. */
  readonly relayFactor?: number;
  /**
   * How long the query accepts responses. Default: 16 gossip intervals times ⌈log10(nodes + 1)⌉.
   */
  readonly timeoutMs?: number;
}

interface Deps {
  readonly name: string;
  readonly address: Address;
  readonly tags: () => Tags;
  readonly profile: Profile;
  readonly random: SwimRandom;
  readonly clock: LamportClock;
  readonly queue: BroadcastQueue;
  readonly members: MemberTable;
  readonly swim: Swim;
  /** Called for each query that matches this node, including queries that this node sent. */
  readonly received: (query: IncomingQuery) => void;
}

/** Sends queries, and handles incoming queries and responses. */
export class Queries {
  readonly #deps: Deps;
  readonly #open: OpenQueries;
  readonly #recent = new RecentBuffer<number>((a, b) => a === b);

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#open = new OpenQueries(deps.swim.timers);
  }

  get clock(): LamportClock {
    return this.#deps.clock;
  }

  ignoreBefore(lTime: number): void {
    this.#recent.ignoreBefore(lTime);
  }

  get defaultTimeoutMs(): number {
    const { profile, swim } = this.#deps;
    const scale = Math.ceil(Math.log10(swim.aliveCount + 1));
    return profile.gossipIntervalMs * serfTiming.queryTimeoutMultiplier * scale;
  }

  /**
   * Broadcasts a query.
   * @returns A function that closes the query early.
   * @throws PAYLOAD_TOO_LARGE, or RESOURCE_EXHAUSTED if too many queries are open.
   */
  sendQuery(request: QueryRequest, handlers: QueryHandlers): () => void {
    const { clock, random, queue } = this.#deps;
    const { queryBytesMax } = serfLimits;
    if (this.#open.size >= serfLimits.openQueriesMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many queries are open', {
        details: `the limit is ${serfLimits.openQueriesMax}`,
        suggestion: 'wait for running queries to finish, then retry',
      });
    }
    const { timeoutMs = this.defaultTimeoutMs } = request;
    const lTime = clock.time;
    const outgoing = this.#message(request, lTime, random.uint32() >>> 1, timeoutMs);
    const message = encodeMessage(serfTypes.query, queryStruct, outgoing);
    if (message.length > queryBytesMax) {
      throw new MusterError('PAYLOAD_TOO_LARGE', 'the query is too large', {
        details: `the size is ${message.length} bytes, the limit is ${queryBytesMax}`,
        suggestion: 'send a reference and fetch the data elsewhere',
      });
    }
    clock.increment();
    this.#open.open(lTime, outgoing.id, timeoutMs, handlers);
    this.handle(outgoing);
    queue.add(message);
    return () => this.#open.close(lTime);
  }

  #message(request: QueryRequest, lTime: number, id: number, timeoutMs: number): QueryMessage {
    const { name, address } = this.#deps;
    const { payload = new Uint8Array(0), filter = {}, requestAck = false } = request;
    return {
      lTime,
      id,
      addr: ipToBytes(address.host) ?? new Uint8Array(0),
      port: address.port,
      sourceNode: name,
      filters: encodeFilters(filter),
      flags: requestAck ? queryFlags.ack : 0,
      relayFactor: Math.min(request.relayFactor ?? 0, serfLimits.relayFactorMax),
      timeout: Math.round(timeoutMs * nanosecondsPerMs),
      name: request.name,
      payload,
    };
  }

  /** Handles an incoming query. Returns true if it is new and should be rebroadcast. */
  handle(message: QueryMessage): boolean {
    const { clock, name, tags, received, swim } = this.#deps;
    if (!clock.witness(message.lTime)) return false;
    if (!this.#recent.add(message.lTime, message.id, clock.time)) return false;
    const shouldRebroadcast = (message.flags & queryFlags.noBroadcast) === 0;
    const host = ipToText(message.addr);
    if (host === undefined || !passesFilters(message.filters, name, tags()))
      return shouldRebroadcast;
    const { lTime, id, relayFactor } = message;
    const timeoutMs = Math.min(message.timeout / nanosecondsPerMs, timeoutMsMax);
    const incoming: IncomingQuery = {
      lTime,
      id,
      name: message.name,
      payload: copyOf(message.payload),
      from: message.sourceNode,
      address: { host, port: message.port },
      relayFactor,
      deadline: swim.timers.now + timeoutMs,
    };
    if ((message.flags & queryFlags.ack) !== 0) {
      this.#sendResponse(incoming, { flags: queryFlags.ack, payload: new Uint8Array(0) });
    }
    received(incoming);
    return shouldRebroadcast;
  }

  /**
   * Responds to a query.
   * @throws PAYLOAD_TOO_LARGE, or TIMEOUT if the query's deadline has passed.
   */
  respond(incoming: IncomingQuery, payload: Uint8Array): void {
    if (this.#deps.swim.timers.now > incoming.deadline) {
      throw new MusterError('TIMEOUT', 'the query deadline has passed', {
        suggestion: 'respond sooner, or send the query with a longer timeout',
      });
    }
    this.#sendResponse(incoming, { flags: 0, payload });
  }

  #sendResponse(
    incoming: IncomingQuery,
    { flags, payload }: { flags: number; payload: Uint8Array },
  ): void {
    const { name, swim } = this.#deps;
    const { lTime, id, address } = incoming;
    const response = { lTime, id, from: name, flags, payload };
    const message = encodeMessage(serfTypes.queryResponse, queryResponse, response);
    if (message.length > serfLimits.queryResponseBytesMax) {
      throw new MusterError('PAYLOAD_TOO_LARGE', 'the response is too large', {
        details: `the size is ${message.length} bytes, the limit is ${serfLimits.queryResponseBytesMax}`,
        suggestion: 'send a smaller response',
      });
    }
    swim.sendUser(address, message);
    this.#relay(incoming, message);
  }

  /**
   * Also sends a response through `relayFactor` other members, in case the direct packet is lost.
   * Does nothing if the cluster has too few members.
   */
  #relay({ relayFactor, address, from }: IncomingQuery, message: Uint8Array): void {
    const { name, members, random, swim } = this.#deps;
    if (relayFactor === 0 || members.size < relayFactor + 1) return;
    const header = encodeMessage(serfTypes.relay, relayHeader, {
      destAddr: { ip: ipToBytes(address.host) ?? new Uint8Array(0), port: address.port, zone: '' },
      destName: from,
    });
    const relayed = concatBytes(header, message);
    if (relayed.length > serfLimits.queryResponseBytesMax) return;
    const relays = pickRandom(random, members.all(), relayFactor, ({ member }) => {
      const { status, versions } = member;
      return status === 'alive' && versions.pMax >= relayVersionMin && member.name !== name;
    });
    for (const { member } of relays) swim.sendUser(member.address, relayed);
  }

  handleResponse(message: QueryResponseMessage): void {
    this.#open.handle(message);
  }
}

const filterTypes = { nodes: 0, tag: 1 } as const;

/** Selects the nodes that should respond. A node must match every condition. */
interface QueryFilter {
  readonly nodes?: readonly string[];
  /** Regular expressions (RE2) by tag. */
  readonly tags?: Readonly<Record<string, string>>;
}

/** Encodes filters in the wire format. */
function encodeFilters({ nodes = [], tags = {} }: QueryFilter): readonly Uint8Array[] {
  const filters = Object.entries(tags).map(([tag, expr]) =>
    encodeMessage(filterTypes.tag, tagFilter, { tag, expr }),
  );
  return nodes.length === 0
    ? filters
    : [encodeMessage(filterTypes.nodes, texts, nodes), ...filters];
}

/** Whether this node matches all filters. A malformed filter never matches. */
function passesFilters(filters: readonly Uint8Array[], name: string, tags: Tags): boolean {
  if (filters.length > serfLimits.filtersMax) return false;
  return filters.every((filter) => {
    if (filter[0] === filterTypes.nodes) {
      const nodes = decode(texts, filter, 1);
      return nodes.problem === undefined && nodes.value.includes(name);
    }
    if (filter[0] !== filterTypes.tag) return false;
    const decoded = decode(tagFilter, filter, 1);
    if (decoded.problem !== undefined) return false;
    const { tag, expr } = decoded.value;
    return matchesExpression(expr, tags.get(tag) ?? '');
  });
}

/** Callbacks for the sender of a query. */
export interface QueryHandlers {
  /** A node acknowledged the query. Called only with `requestAck`. */
  acked?(from: string): void;
  responded?(from: string, payload: Uint8Array): void;
  /** The query has closed, and no more callbacks follow. */
  ended?(): void;
}

interface OpenQuery {
  readonly id: number;
  readonly handlers: QueryHandlers;
  readonly acks: Set<string>;
  readonly responses: Set<string>;
}

/**
 * The queries that this node has sent and that still accept responses, by logical timestamp
 * (Lamport time).
 */
class OpenQueries {
  readonly #timers: Timers;
  readonly #open = new Map<number, OpenQuery>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  get size(): number {
    return this.#open.size;
  }

  open(lTime: number, id: number, timeoutMs: number, handlers: QueryHandlers): void {
    this.#open.set(lTime, { id, handlers, acks: new Set(), responses: new Set() });
    this.#timers.after(timeoutMs, () => this.close(lTime));
  }

  /** Closes a query, on timeout or earlier. */
  close(lTime: number): void {
    const query = this.#open.get(lTime);
    this.#open.delete(lTime);
    query?.handlers.ended?.();
  }

  /**
   * Delivers a node's ack or response to the query's handlers. Copies can also arrive through other
   * members, so only the first ack and the first response of each node are delivered.
   */
  handle({ lTime, id, flags, from, payload }: QueryResponseMessage): void {
    const query = this.#open.get(lTime);
    if (query === undefined || query.id !== id) return;
    const isAck = (flags & queryFlags.ack) !== 0;
    const seen = isAck ? query.acks : query.responses;
    if (seen.has(from)) return;
    seen.add(from);
    if (isAck) query.handlers.acked?.(from);
    else query.handlers.responded?.(from, copyOf(payload));
  }
}
