/**
 * The server side of one connection of Serf's agent RPC, the protocol with which the `serf` CLI
 * controls a node.
 *
 * States: awaiting `handshake`, awaiting `auth`, authenticated. Other commands run only in the last
 * state. Before authentication, any failed command except `handshake` closes the connection.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { concatBytes, copyOf } from '../../../lib/bytes.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { ipToBytes } from '../../../lib/ip-address.ts';
import type { LogLevel, LogLine, LogTap } from '../../../lib/ports/log.ts';
import { printable } from '../../../lib/printable.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import {
  type BodyOf,
  coordinateResponse,
  EventFilter,
  logRecord,
  memberEventRecord,
  membersResponse,
  noCoordinateResponse,
  queryRecord,
  queryResponseRecord,
  type RpcCommand,
  type RpcMember,
  type RpcRequest,
  responseHeader,
  rpcJoinResponse,
  rpcKeyResponse,
  rpcLimits,
  rpcVersion,
  statsResponse,
  userEventRecord,
} from '../model/agent-rpc/messages.ts';
import type { KeyOperation, KeyResult } from '../model/serf/internal-queries.ts';
import { versionFields } from '../model/serf/messages.ts';
import type { IncomingQuery, Member } from '../model/serf/serf-types.ts';
import { encode } from '../model/wire/struct.ts';
import type { AgentEvent, AgentOperations } from '../node/agent.ts';

const nanosecondsPerMs = 1e6;
const emptyBody = new Uint8Array(0);

/**
 * Empty response bodies, by command. Clients expect a body for these commands even in an error
 * response.
 */
const emptyResponses: Readonly<Partial<Record<RpcCommand, Uint8Array>>> = {
  join: encode(rpcJoinResponse, rpcJoinResponse.empty()),
  members: encode(membersResponse, membersResponse.empty()),
  'members-filtered': encode(membersResponse, membersResponse.empty()),
  'install-key': encode(rpcKeyResponse, rpcKeyResponse.empty()),
  'use-key': encode(rpcKeyResponse, rpcKeyResponse.empty()),
  'remove-key': encode(rpcKeyResponse, rpcKeyResponse.empty()),
  'list-keys': encode(rpcKeyResponse, rpcKeyResponse.empty()),
  stats: encode(statsResponse, statsResponse.empty()),
  'get-coordinate': encode(noCoordinateResponse, { coord: {}, ok: false }),
};

interface SessionDeps {
  readonly agent: AgentOperations;
  readonly log: LogTap;
  /** The secret that grants full access. */
  readonly authKey: string;
  /** Writes to the client, in order. */
  send(bytes: Uint8Array): void;
}

/** An error with Serf's exact text, which clients recognise, and optionally a response body. */
class RpcError extends Error {
  readonly body: Uint8Array | undefined;

  constructor(message: string, body?: Uint8Array) {
    super(message);
    this.body = body;
  }
}

/** One client's authentication state and subscriptions. */
export class Session {
  readonly #deps: SessionDeps;
  #hasHandshake = false;
  #isAuthenticated = false;
  /**
   * Functions that end the client's event and log subscriptions, by the sequence number of their
   * request.
   */
  readonly #subscriptions = new Map<number, () => void>();
  /** Queries that were streamed to the client and that it may respond to. */
  readonly #pendingQueries = new Map<number, IncomingQuery>();
  #lastQueryId = 0;

  constructor(deps: SessionDeps) {
    this.#deps = deps;
  }

  get isAuthenticated(): boolean {
    return this.#isAuthenticated;
  }

  /** Cancels all subscriptions. Idempotent. */
  close(): void {
    for (const end of this.#subscriptions.values()) end();
    this.#subscriptions.clear();
  }

  /** Executes a request and sends the response. Returns false if the connection must be closed. */
  async handle(request: RpcRequest): Promise<boolean> {
    const { seq } = request;
    try {
      this.#authorise(request);
      await this.#dispatch(request);
      return true;
    } catch (error) {
      const body = error instanceof RpcError ? error.body : undefined;
      this.#send(seq, errorText(error), body ?? this.#errorBody(request.command));
      return this.#isAuthenticated || request.command === 'handshake';
    }
  }

  /** Sends an error response without a body. */
  sendError(seq: number, error: string): void {
    this.#send(seq, error, emptyBody);
  }

  /**
   * Returns the body to send with an error. Authenticated clients expect the command's usual
   * response body even then.
   */
  #errorBody(command: RpcCommand): Uint8Array {
    return this.#isAuthenticated ? (emptyResponses[command] ?? emptyBody) : emptyBody;
  }

  #send(seq: number, error: string, body: Uint8Array): void {
    this.#deps.send(concatBytes(encode(responseHeader, { seq, error }), body));
  }

  #authorise({ command }: RpcRequest): void {
    if (command === 'handshake') return;
    if (!this.#hasHandshake) throw new RpcError('Handshake required');
    if (!this.#isAuthenticated && command !== 'auth') throw new RpcError('Authentication required');
  }

  async #dispatch(request: RpcRequest): Promise<void> {
    const { command, seq, body } = request;
    const response = (bytes: Uint8Array = emptyBody) => this.#send(seq, '', bytes);
    if (command === 'query') await this.#query(seq, body);
    else if (command === 'stream') this.#stream(seq, body);
    else if (command === 'monitor') this.#monitor(seq, body);
    else response(await this.#execute(request));
    if (command === 'leave') this.#deps.agent.stop();
  }

  /** Executes a command that has a single response, and returns the response body. */
  async #execute(
    request: Exclude<RpcRequest, { command: 'query' | 'stream' | 'monitor' }>,
  ): Promise<Uint8Array> {
    const { agent } = this.#deps;
    switch (request.command) {
      case 'handshake':
        return this.#handshake(request.body);
      case 'auth':
        return this.#authenticate(request.body);
      case 'members':
        return this.#members({ name: '', status: '', tags: new Map() });
      case 'members-filtered':
        return this.#members(request.body);
      case 'event':
        agent.sendEvent(request.body.name, request.body.payload, request.body.coalesce);
        return emptyBody;
      case 'force-leave':
        await agent.forceLeave(request.body.node, request.body.prune);
        return emptyBody;
      case 'join': {
        const { existing, replay } = request.body;
        return encode(rpcJoinResponse, { num: await agent.join(existing, { replay }) });
      }
      case 'tags':
        await agent.changeTags(request.body.tags, request.body.deleteTags);
        return emptyBody;
      case 'respond':
        this.#respond(request.body);
        return emptyBody;
      case 'stop':
        this.#subscriptions.get(request.body.stop)?.();
        this.#subscriptions.delete(request.body.stop);
        return emptyBody;
      case 'install-key':
      case 'use-key':
      case 'remove-key':
        return await this.#changeKeys(request.command, request.body.key);
      case 'list-keys':
        return await this.#changeKeys(request.command, '');
      case 'stats':
        return encode(statsResponse, agent.stats());
      case 'get-coordinate': {
        const coord = agent.coordinateOf(request.body.node);
        return coord === undefined
          ? encode(noCoordinateResponse, { coord: {}, ok: false })
          : encode(coordinateResponse, { coord, ok: true });
      }
      case 'leave':
        await agent.leave();
        return emptyBody;
    }
  }

  #handshake({ version }: BodyOf<'handshake'>): Uint8Array {
    if (version !== rpcVersion) throw new RpcError('Unsupported IPC version');
    if (this.#hasHandshake) throw new RpcError('Handshake already performed');
    this.#hasHandshake = true;
    return emptyBody;
  }

  #authenticate({ authKey }: BodyOf<'auth'>): Uint8Array {
    const digest = (text: string) => createHash('sha256').update(text).digest();
    if (!timingSafeEqual(digest(authKey), digest(this.#deps.authKey))) {
      throw new RpcError('Invalid authentication token');
    }
    this.#isAuthenticated = true;
    return emptyBody;
  }

  #members(filter: BodyOf<'members-filtered'>): Uint8Array {
    const members = this.#deps.agent.members(filter).map(toRpcMember);
    return encode(membersResponse, { members });
  }

  async #changeKeys(operation: KeyOperation, key: string): Promise<Uint8Array> {
    const result = await this.#deps.agent.changeKeys(operation, key);
    const { nodes, errors, responses } = result;
    const response = encode(rpcKeyResponse, toKeyResponse(result));
    if (errors > 0) throw new RpcError(`${errors}/${nodes} nodes reported failure`, response);
    if (responses < nodes)
      throw new RpcError(`${responses}/${nodes} nodes reported success`, response);
    return response;
  }

  /** Confirms that the query has started, then streams acks and responses until it times out. */
  async #query(seq: number, body: BodyOf<'query'>): Promise<void> {
    const { filterNodes, filterTags, timeout, requestAck, relayFactor, name, payload } = body;
    const early: Uint8Array[] = [];
    let isConfirmed = false;
    const emit = (type: string, from: string, responsePayload: Uint8Array): void => {
      const record = encode(queryResponseRecord, { type, from, payload: responsePayload });
      if (isConfirmed) this.#send(seq, '', record);
      else early.push(record);
    };
    const ended = this.#deps.agent.query(
      {
        name,
        payload: copyOf(payload),
        filter: { nodes: filterNodes, tags: Object.fromEntries(filterTags) },
        requestAck,
        relayFactor,
        ...(timeout > 0 ? { timeoutMs: timeout / nanosecondsPerMs } : {}),
      },
      {
        acked: (from) => emit('ack', from, emptyBody),
        responded: (from, responsePayload) => emit('response', from, responsePayload),
      },
    );
    // An invalid query rejects immediately. Wait one turn of the event loop before confirming that
    // the query has started, so that such a query gets an error response instead.
    await Promise.race([ended, nextTick()]);
    this.#send(seq, '', emptyBody);
    isConfirmed = true;
    for (const record of early) this.#send(seq, '', record);
    void ended.catch(() => {}).then(() => emit('done', '', emptyBody));
  }

  #stream(seq: number, { type }: BodyOf<'stream'>): void {
    const filter = EventFilter.parse(type);
    if (filter === undefined) throw new RpcError('Invalid event filter');
    this.#subscribe(seq, 'stream');
    this.#send(seq, '', emptyBody);
    const end = this.#deps.agent.subscribe((agentEvent) => {
      if (!filter.accepts(agentEvent.event, 'name' in agentEvent ? agentEvent.name : '')) return;
      const id = agentEvent.event === 'query' ? this.#registerQuery(agentEvent.query) : 0;
      this.#send(seq, '', eventRecord(agentEvent, id));
    });
    this.#subscriptions.set(seq, end);
  }

  #registerQuery(query: IncomingQuery): number {
    this.#lastQueryId += 1;
    this.#pendingQueries.set(this.#lastQueryId, query);
    const [oldest] = this.#pendingQueries.keys();
    if (this.#pendingQueries.size > rpcLimits.answerableQueriesMax && oldest !== undefined) {
      this.#pendingQueries.delete(oldest);
    }
    return this.#lastQueryId;
  }

  #respond({ id, payload }: BodyOf<'respond'>): void {
    const query = this.#pendingQueries.get(id);
    if (query === undefined) throw new RpcError('No pending queries matching ID');
    this.#pendingQueries.delete(id);
    this.#deps.agent.respond(query, copyOf(payload));
  }

  /** Sends the recent log lines, then follows the log. */
  #monitor(seq: number, { logLevel }: BodyOf<'monitor'>): void {
    const level = parseLevel(logLevel);
    if (level === undefined) throw new RpcError(`Unknown log level: ${logLevel}`);
    this.#subscribe(seq, 'monitor');
    this.#send(seq, '', emptyBody);
    const { log } = this.#deps;
    const emit = (line: Parameters<typeof logText>[0]): void => {
      if (isAtLeast(line, level)) this.#send(seq, '', encode(logRecord, { log: logText(line) }));
    };
    for (const line of log.recent().slice(-rpcLimits.logLinesMax)) emit(line);
    this.#subscriptions.set(seq, log.follow(emit));
  }

  #subscribe(seq: number, kind: string): void {
    if (this.#subscriptions.has(seq)) throw new RpcError(`A ${kind} with that sequence exists`);
    if (this.#subscriptions.size >= rpcLimits.subscriptionsMax) {
      throw new RpcError(`Too many streams: the limit is ${rpcLimits.subscriptionsMax}`);
    }
  }
}

function nextTick(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

function errorText(error: unknown): string {
  if (error instanceof RpcError) return error.message;
  const { message, details, suggestion } = toMusterError(error);
  return [message, details, suggestion].filter((part) => part !== undefined).join('; ');
}

/** Serf's log level names, in ascending severity. */
const levels: readonly (readonly [name: string, level: LogLevel])[] = [
  ['TRACE', 'debug'],
  ['DEBUG', 'debug'],
  ['INFO', 'info'],
  ['WARN', 'warn'],
  ['ERR', 'error'],
];

const order: readonly LogLevel[] = ['debug', 'info', 'warn', 'error'];

/** Parses a Serf log level. Returns undefined if the name is unknown. */
function parseLevel(name: string): LogLevel | undefined {
  return levels.find(([known]) => known === name.toUpperCase())?.[1];
}

function isAtLeast(line: LogLine, level: LogLevel): boolean {
  return order.indexOf(line.level) >= order.indexOf(level);
}

/** Formats a line as Serf does, in UTC: `2026/11/21 03:30:49 [INFO] muster: message: node=web`. */
function logText({ level, at, message, fields }: LogLine): string {
  const time = isoTime(at).slice(0, 19).replaceAll('-', '/').replace('T', ' ');
  const name = levels.findLast(([, known]) => known === level)?.[0] ?? 'INFO';
  const fieldText = Object.entries(fields)
    .map(([key, value]) => `${key}=${typeof value === 'string' ? value : JSON.stringify(value)}`)
    .join(' ');
  return printable(
    `${time} [${name}] muster: ${message}${fieldText === '' ? '' : `: ${fieldText}`}`,
  );
}

/** Converts a member to its RPC representation. */
function toRpcMember({ name, address, tags, status, versions }: Member): RpcMember {
  return {
    name,
    addr: ipToBytes(address.host) ?? new Uint8Array(0),
    port: address.port,
    tags,
    status,
    ...versionFields(versions),
  };
}

/** Converts the result of a key operation to Serf's field names. */
function toKeyResponse({ messages, keys, primaryKeys, errors, nodes, responses }: KeyResult) {
  return { messages, keys, primaryKeys, numErr: errors, numNodes: nodes, numResp: responses };
}

/** Encodes an event for a stream. The client uses `queryId` to respond to a query. */
function eventRecord(agentEvent: AgentEvent, queryId: number): Uint8Array {
  if (agentEvent.event === 'user') {
    const { event, lTime, name, payload, canCoalesce } = agentEvent;
    return encode(userEventRecord, { event, lTime, name, payload, coalesce: canCoalesce });
  }
  if (agentEvent.event === 'query') {
    const { lTime, name, payload } = agentEvent.query;
    return encode(queryRecord, { event: agentEvent.event, id: queryId, lTime, name, payload });
  }
  return encode(memberEventRecord, {
    event: agentEvent.event,
    members: [toRpcMember(agentEvent.member)],
  });
}
