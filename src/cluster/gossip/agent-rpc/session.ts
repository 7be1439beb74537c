import { createHash, timingSafeEqual } from 'node:crypto';
import { concatBytes, copyOf } from '../../../lib/bytes.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { LogLevel, LogLine, LogTap } from '../../../lib/ports/log.ts';
import { printable } from '../../../lib/printable.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import {
  type BodyOf,
  coordinateAnswer,
  EventFilter,
  joinAnswer,
  keyAnswer,
  logRecord,
  memberEventRecord,
  membersAnswer,
  noCoordinateAnswer,
  queryAnswerRecord,
  queryRecord,
  type RpcCommand,
  type RpcMember,
  type RpcRequest,
  responseHeader,
  rpcLimits,
  rpcVersion,
  statsAnswer,
  userEventRecord,
} from '../model/agent-rpc/messages.ts';
import type { KeyOperation, KeyResult } from '../model/serf/internal-queries.ts';
import { versionFields } from '../model/serf/messages.ts';
import type { IncomingQuery, Member } from '../model/serf/serf-types.ts';
import { ipToBytes } from '../model/swim/address.ts';
import { encode } from '../model/wire/struct.ts';
import type { AgentNews, AgentOperations } from '../node/agent.ts';

const nanosecondsPerMs = 1e6;
const nothing = new Uint8Array(0);

/** Of the commands whose answer has a body. */
const emptyAnswers: Readonly<Partial<Record<RpcCommand, Uint8Array>>> = {
  join: encode(joinAnswer, joinAnswer.empty()),
  members: encode(membersAnswer, membersAnswer.empty()),
  'members-filtered': encode(membersAnswer, membersAnswer.empty()),
  'install-key': encode(keyAnswer, keyAnswer.empty()),
  'use-key': encode(keyAnswer, keyAnswer.empty()),
  'remove-key': encode(keyAnswer, keyAnswer.empty()),
  'list-keys': encode(keyAnswer, keyAnswer.empty()),
  stats: encode(statsAnswer, statsAnswer.empty()),
  'get-coordinate': encode(noCoordinateAnswer, { coord: {}, ok: false }),
};

interface SessionDeps {
  readonly agent: AgentOperations;
  readonly log: LogTap;
  /** Who shows it may do everything. Secret. */
  readonly authKey: string;
  /** To the client, in order. */
  send(bytes: Uint8Array): void;
}

/** A refusal in Serf's own words, which its clients know; with the body that they wait for nevertheless. */
class Refusal extends Error {
  readonly body: Uint8Array | undefined;

  constructor(message: string, body?: Uint8Array) {
    super(message);
    this.body = body;
  }
}

/** One client: what it has shown of itself, and what it wants to be told. */
export class Session {
  readonly #deps: SessionDeps;
  #hasShakenHands = false;
  #isAuthenticated = false;
  /** What ends each stream and monitor, by the number of the request that began it. */
  readonly #subscriptions = new Map<number, () => void>();
  /** Queries that the client was told of and may answer. */
  readonly #answerable = new Map<number, IncomingQuery>();
  #lastQueryId = 0;

  constructor(deps: SessionDeps) {
    this.#deps = deps;
  }

  get isAuthenticated(): boolean {
    return this.#isAuthenticated;
  }

  /** Ends what would be told later. Idempotent. */
  close(): void {
    for (const end of this.#subscriptions.values()) end();
    this.#subscriptions.clear();
  }

  /** Does what the client asks and answers. False: the connection is of no more use. */
  async handle(request: RpcRequest): Promise<boolean> {
    const { seq } = request;
    try {
      this.#admit(request);
      await this.#carryOut(request);
      return true;
    } catch (error) {
      const body = error instanceof Refusal ? error.body : undefined;
      this.#send(seq, problemText(error), body ?? this.#bodyBesideError(request.command));
      return this.#isAuthenticated || request.command === 'handshake';
    }
  }

  /** Answers that a request was not carried out. */
  refuse(seq: number, error: string): void {
    this.#send(seq, error, nothing);
  }

  /** Clients wait for the body of an answer even beside an error, once they have shown the key. */
  #bodyBesideError(command: RpcCommand): Uint8Array {
    return this.#isAuthenticated ? (emptyAnswers[command] ?? nothing) : nothing;
  }

  #send(seq: number, error: string, body: Uint8Array): void {
    this.#deps.send(concatBytes(encode(responseHeader, { seq, error }), body));
  }

  #admit({ command }: RpcRequest): void {
    if (command === 'handshake') return;
    if (!this.#hasShakenHands) throw new Refusal('Handshake required');
    if (!this.#isAuthenticated && command !== 'auth') throw new Refusal('Authentication required');
  }

  async #carryOut(request: RpcRequest): Promise<void> {
    const { command, seq, body } = request;
    const answer = (bytes: Uint8Array = nothing) => this.#send(seq, '', bytes);
    if (command === 'query') await this.#query(seq, body);
    else if (command === 'stream') this.#stream(seq, body);
    else if (command === 'monitor') this.#monitor(seq, body);
    else answer(await this.#answerTo(request));
    if (command === 'leave') this.#deps.agent.stop();
  }

  /** The body of the answer to a command that has one answer. */
  async #answerTo(
    request: Exclude<RpcRequest, { command: 'query' | 'stream' | 'monitor' }>,
  ): Promise<Uint8Array> {
    const { agent } = this.#deps;
    switch (request.command) {
      case 'handshake':
        return this.#shakeHands(request.body);
      case 'auth':
        return this.#authenticate(request.body);
      case 'members':
        return this.#members({ name: '', status: '', tags: new Map() });
      case 'members-filtered':
        return this.#members(request.body);
      case 'event':
        agent.sendEvent(request.body.name, request.body.payload, request.body.coalesce);
        return nothing;
      case 'force-leave':
        await agent.forceLeave(request.body.node, request.body.prune);
        return nothing;
      case 'join': {
        const { existing, replay } = request.body;
        return encode(joinAnswer, { num: await agent.join(existing, { replay }) });
      }
      case 'tags':
        await agent.changeTags(request.body.tags, request.body.deleteTags);
        return nothing;
      case 'respond':
        this.#respond(request.body);
        return nothing;
      case 'stop':
        this.#subscriptions.get(request.body.stop)?.();
        this.#subscriptions.delete(request.body.stop);
        return nothing;
      case 'install-key':
      case 'use-key':
      case 'remove-key':
        return await this.#changeKeys(request.command, request.body.key);
      case 'list-keys':
        return await this.#changeKeys(request.command, '');
      case 'stats':
        return encode(statsAnswer, agent.stats());
      case 'get-coordinate': {
        const coord = agent.coordinateOf(request.body.node);
        return coord === undefined
          ? encode(noCoordinateAnswer, { coord: {}, ok: false })
          : encode(coordinateAnswer, { coord, ok: true });
      }
      case 'leave':
        await agent.leave();
        return nothing;
    }
  }

  #shakeHands({ version }: BodyOf<'handshake'>): Uint8Array {
    if (version !== rpcVersion) throw new Refusal('Unsupported IPC version');
    if (this.#hasShakenHands) throw new Refusal('Handshake already performed');
    this.#hasShakenHands = true;
    return nothing;
  }

  #authenticate({ authKey }: BodyOf<'auth'>): Uint8Array {
    const digest = (text: string) => createHash('sha256').update(text).digest();
    if (!timingSafeEqual(digest(authKey), digest(this.#deps.authKey))) {
      throw new Refusal('Invalid authentication token');
    }
    this.#isAuthenticated = true;
    return nothing;
  }

  #members(filter: BodyOf<'members-filtered'>): Uint8Array {
    const members = this.#deps.agent.members(filter).map(toRpcMember);
    return encode(membersAnswer, { members });
  }

  async #changeKeys(operation: KeyOperation, key: string): Promise<Uint8Array> {
    const result = await this.#deps.agent.changeKeys(operation, key);
    const { nodes, errors, responses } = result;
    const answer = encode(keyAnswer, toKeyAnswer(result));
    if (errors > 0) throw new Refusal(`${errors}/${nodes} nodes reported failure`, answer);
    if (responses < nodes)
      throw new Refusal(`${responses}/${nodes} nodes reported success`, answer);
    return answer;
  }

  /** Answers that the query is under way, then tells what comes back until its time is up. */
  async #query(seq: number, body: BodyOf<'query'>): Promise<void> {
    const { filterNodes, filterTags, timeout, requestAck, relayFactor, name, payload } = body;
    const early: Uint8Array[] = [];
    let isUnderWay = false;
    const tell = (type: string, from: string, answered: Uint8Array): void => {
      const record = encode(queryAnswerRecord, { type, from, payload: answered });
      if (isUnderWay) this.#send(seq, '', record);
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
        acked: (from) => tell('ack', from, nothing),
        responded: (from, answered) => tell('response', from, answered),
      },
    );
    // What cannot be asked is refused at once.
    await Promise.race([ended, nextTurn()]);
    this.#send(seq, '', nothing);
    isUnderWay = true;
    for (const record of early) this.#send(seq, '', record);
    void ended.catch(() => {}).then(() => tell('done', '', nothing));
  }

  #stream(seq: number, { type }: BodyOf<'stream'>): void {
    const filter = EventFilter.parse(type);
    if (filter === undefined) throw new Refusal('Invalid event filter');
    this.#subscribe(seq, 'stream');
    this.#send(seq, '', nothing);
    const end = this.#deps.agent.subscribe((news) => {
      if (!filter.accepts(news.event, 'name' in news ? news.name : '')) return;
      const id = news.event === 'query' ? this.#makeAnswerable(news.query) : 0;
      this.#send(seq, '', newsRecord(news, id));
    });
    this.#subscriptions.set(seq, end);
  }

  #makeAnswerable(query: IncomingQuery): number {
    this.#lastQueryId += 1;
    this.#answerable.set(this.#lastQueryId, query);
    const [oldest] = this.#answerable.keys();
    if (this.#answerable.size > rpcLimits.answerableQueriesMax && oldest !== undefined) {
      this.#answerable.delete(oldest);
    }
    return this.#lastQueryId;
  }

  #respond({ id, payload }: BodyOf<'respond'>): void {
    const query = this.#answerable.get(id);
    if (query === undefined) throw new Refusal('No pending queries matching ID');
    this.#answerable.delete(id);
    this.#deps.agent.respond(query, copyOf(payload));
  }

  /** Tells what was logged lately, and goes on. */
  #monitor(seq: number, { logLevel }: BodyOf<'monitor'>): void {
    const level = parseLevel(logLevel);
    if (level === undefined) throw new Refusal(`Unknown log level: ${logLevel}`);
    this.#subscribe(seq, 'monitor');
    this.#send(seq, '', nothing);
    const { log } = this.#deps;
    const tell = (line: Parameters<typeof logText>[0]): void => {
      if (isAtLeast(line, level)) this.#send(seq, '', encode(logRecord, { log: logText(line) }));
    };
    for (const line of log.recent()) tell(line);
    this.#subscriptions.set(seq, log.follow(tell));
  }

  #subscribe(seq: number, what: string): void {
    if (this.#subscriptions.has(seq)) throw new Refusal(`A ${what} with that sequence exists`);
    if (this.#subscriptions.size >= rpcLimits.subscriptionsMax) {
      throw new Refusal(`Too many streams: the limit is ${rpcLimits.subscriptionsMax}`);
    }
  }
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

function problemText(error: unknown): string {
  if (error instanceof Refusal) return error.message;
  const { message, details, suggestion } = toMusterError(error);
  return [message, details, suggestion].filter((part) => part !== undefined).join('; ');
}

/** Names that Serf's clients use, least important first. */
const levels: readonly (readonly [name: string, level: LogLevel])[] = [
  ['TRACE', 'debug'],
  ['DEBUG', 'debug'],
  ['INFO', 'info'],
  ['WARN', 'warn'],
  ['ERR', 'error'],
];

const order: readonly LogLevel[] = ['debug', 'info', 'warn', 'error'];

/** The level that a client named; undefined when there is none of that name. */
function parseLevel(name: string): LogLevel | undefined {
  return levels.find(([known]) => known === name.toUpperCase())?.[1];
}

function isAtLeast(line: LogLine, level: LogLevel): boolean {
  return order.indexOf(line.level) >= order.indexOf(level);
}

/** `2026/11/21 03:30:49 [INFO] muster: the node is up: node=web`, in UTC. */
function logText({ level, at, message, fields }: LogLine): string {
  const time = isoTime(at).slice(0, 19).replaceAll('-', '/').replace('T', ' ');
  const name = levels.findLast(([, known]) => known === level)?.[0] ?? 'INFO';
  const facts = Object.entries(fields)
    .map(([key, value]) => `${key}=${typeof value === 'string' ? value : JSON.stringify(value)}`)
    .join(' ');
  return printable(`${time} [${name}] muster: ${message}${facts === '' ? '' : `: ${facts}`}`);
}

/** A member as Serf's clients know it. */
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

/** How a change of keys went, under Serf's names. */
function toKeyAnswer({ messages, keys, primaryKeys, errors, nodes, responses }: KeyResult) {
  return { messages, keys, primaryKeys, numErr: errors, numNodes: nodes, numResp: responses };
}

/** What a stream tells of an event. `queryId`: what the client answers a query with. */
function newsRecord(news: AgentNews, queryId: number): Uint8Array {
  if (news.event === 'user') {
    const { event, lTime, name, payload, canCoalesce } = news;
    return encode(userEventRecord, { event, lTime, name, payload, coalesce: canCoalesce });
  }
  if (news.event === 'query') {
    const { lTime, name, payload } = news.query;
    return encode(queryRecord, { event: news.event, id: queryId, lTime, name, payload });
  }
  return encode(memberEventRecord, { event: news.event, members: [toRpcMember(news.member)] });
}
