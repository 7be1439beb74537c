/**
 * Message types, limits, request decoding and event filters for Serf's agent RPC, the protocol with
 * which the `serf` CLI controls a node.
 */
import { concatBytes } from '../../../../lib/bytes.ts';
import { coordinateRecord } from '../serf/messages.ts';
import { MsgpackReader } from '../wire/msgpack.ts';
import {
  boolean,
  bytes,
  dictionary,
  type Infer,
  int53,
  list,
  struct,
  text,
  uint8,
  uint16,
  uint53,
  type WireType,
} from '../wire/struct.ts';

/**
 * The protocol version. Each request and response is a header, followed by a body for some
 * commands. Both are consecutive MessagePack values without length prefixes.
 */
export const rpcVersion = 1;

export const requestHeader = struct({ command: text, seq: uint53 });
type RequestHeader = Infer<typeof requestHeader>;

/** `error` is empty on success. */
export const responseHeader = struct({ seq: uint53, error: text });

const emptyStruct = struct({});
const keyBody = struct({ key: text });

/** Request bodies by command. Durations are in nanoseconds. */
export const requestBodies = {
  handshake: struct({ version: int53 }),
  auth: struct({ authKey: text }),
  event: struct({ name: text, payload: bytes, coalesce: boolean }),
  'force-leave': struct({ node: text, prune: boolean }),
  join: struct({ existing: list(text), replay: boolean }),
  'members-filtered': struct({ tags: dictionary(text), status: text, name: text }),
  tags: struct({ tags: dictionary(text), deleteTags: list(text) }),
  stream: struct({ type: text }),
  monitor: struct({ logLevel: text }),
  stop: struct({ stop: uint53 }),
  query: struct({
    filterNodes: list(text),
    filterTags: dictionary(text),
    requestAck: boolean,
    relayFactor: uint8,
    timeout: int53,
    name: text,
    payload: bytes,
  }),
  respond: struct({ id: uint53, payload: bytes }, { id: 'ID' }),
  'install-key': keyBody,
  'use-key': keyBody,
  'remove-key': keyBody,
  'get-coordinate': struct({ node: text }),
  members: null,
  leave: null,
  'list-keys': null,
  stats: null,
} as const;

export type RpcCommand = keyof typeof requestBodies;

/** The body type of a command, or `null` if it has no body. */
export type BodyOf<Command extends RpcCommand> = (typeof requestBodies)[Command] extends null
  ? null
  : Infer<(typeof requestBodies)[Command]>;

export type RpcRequest = {
  readonly [Command in RpcCommand]: {
    readonly command: Command;
    readonly seq: number;
    readonly body: BodyOf<Command>;
  };
}[RpcCommand];

const rpcMember = struct({
  name: text,
  addr: bytes,
  port: uint16,
  tags: dictionary(text),
  status: text,
  protocolMin: uint8,
  protocolMax: uint8,
  protocolCur: uint8,
  delegateMin: uint8,
  delegateMax: uint8,
  delegateCur: uint8,
});
export type RpcMember = Infer<typeof rpcMember>;

export const membersResponse = struct({ members: list(rpcMember) });
export const rpcJoinResponse = struct({ num: int53 });
export const rpcKeyResponse = struct({
  messages: dictionary(text),
  keys: dictionary(int53),
  primaryKeys: dictionary(int53),
  numErr: int53,
  numNodes: int53,
  numResp: int53,
});
export const statsResponse = dictionary(dictionary(text));
export const coordinateResponse = struct({ coord: coordinateRecord, ok: boolean });
export const noCoordinateResponse = struct({ coord: emptyStruct, ok: boolean });

/** Records sent by the `stream` and `monitor` commands. */
export const memberEventRecord = struct({ event: text, members: list(rpcMember) });
export const userEventRecord = struct({
  event: text,
  lTime: uint53,
  name: text,
  payload: bytes,
  coalesce: boolean,
});
export const queryRecord = struct(
  { event: text, id: uint53, lTime: uint53, name: text, payload: bytes },
  { id: 'ID' },
);
export const logRecord = struct({ log: text });
/**
 * A message that reports the progress of a query to the client. `type` is `ack` or `response` for
 * each node's reply, and `done` when the query has ended.
 */
export const queryResponseRecord = struct({ type: text, from: text, payload: bytes });

/** Limits of the agent RPC, and what happens when each is reached. */
export const rpcLimits = {
  /** Size of one request, including its header. A larger request closes the connection. */
  requestBytesMax: 64 << 10,
  /**
   * Size of one request before the client has authenticated. A larger request closes the
   * connection.
   */
  unauthenticatedRequestBytesMax: 1 << 10,
  /**
   * Maximum number of connections. Authenticated and unauthenticated connections are counted
   * separately. At the limit, the oldest is closed.
   */
  connectionsMax: 64,
  /** Requests before the client has authenticated. A further request closes the connection. */
  unauthenticatedRequestsMax: 8,
  /** Time for a new connection to authenticate before it is closed. */
  authenticateMs: 5000,
  /** Time for a rejected client to close the connection before the node closes it. */
  goodbyeMs: 1000,
  /**
   * Event subscriptions (`stream`) and log subscriptions (`monitor`) per connection. Further ones
   * are rejected.
   */
  subscriptionsMax: 16,
  /**
   * Queries that were forwarded to one client and that it has not responded to yet. At the limit,
   * the oldest is dropped.
   */
  answerableQueriesMax: 256,
  /**
   * Bytes buffered for a slow client. At the limit, the connection is closed instead of dropping
   * records.
   */
  backlogBytesMax: 1 << 20,
  /**
   * Number of recent log lines that a client receives when it subscribes to the log (`monitor`).
   */
  logLinesMax: 256,
} as const;

/**
 * A decoded request, or an error. Messages have no length prefix, so after an error the start of
 * the next request cannot be found and decoding stops.
 */
export type NextRequest =
  | { readonly type: 'request'; readonly request: RpcRequest }
  | { readonly type: 'unknown'; readonly seq: number; readonly command: string }
  | { readonly type: 'problem'; readonly problem: string };

/** Splits a client's byte stream into requests. */
export class RequestDecoder {
  #buffer: Uint8Array = new Uint8Array(0);
  /** Decoding is not retried until the buffer holds this many bytes. */
  #neededBytes = 1;
  #error: string | undefined;

  push(chunk: Uint8Array): void {
    if (this.#error === undefined) this.#buffer = concatBytes(this.#buffer, chunk);
  }

  /**
   * Returns the next complete request, or undefined if more bytes are needed.
   * @param bytesMax Maximum request size. A larger request is an error.
   */
  next(bytesMax: number): NextRequest | undefined {
    if (this.#error !== undefined) return { type: 'problem', problem: this.#error };
    if (this.#buffer.length < this.#neededBytes) return this.#waitOrFail(bytesMax);
    const header = this.#read<RequestHeader>(requestHeader, 0, bytesMax);
    if (header === undefined) return this.#waitOrFail(bytesMax);
    const { command, seq } = header.value;
    if (!isCommand(command)) {
      this.#error = 'cannot decode further requests after an unknown command';
      return { type: 'unknown', seq, command };
    }
    // Widen the type, because the body type depends on `command` at run time.
    const bodyType = requestBodies[command] as WireType<unknown> | null;
    const body =
      bodyType === null
        ? { value: null, endOffset: header.endOffset }
        : this.#read(bodyType, header.endOffset, bytesMax);
    if (body === undefined) return this.#waitOrFail(bytesMax);
    this.#buffer = this.#buffer.subarray(body.endOffset);
    this.#neededBytes = 1;
    // The body was decoded with the type for this command.
    return { type: 'request', request: { command, seq, body: body.value } as RpcRequest };
  }

  #waitOrFail(bytesMax: number): NextRequest | undefined {
    if (this.#neededBytes > bytesMax) this.#error ??= 'the request is too large';
    if (this.#error === undefined) return undefined;
    this.#buffer = new Uint8Array(0);
    return { type: 'problem', problem: this.#error };
  }

  /** Returns undefined if the input is incomplete or malformed. */
  #read<T>(
    type: WireType<T>,
    start: number,
    bytesMax: number,
  ): { readonly value: T; readonly endOffset: number } | undefined {
    const reader = new MsgpackReader(this.#buffer.subarray(0, bytesMax), start);
    const value = type.read(reader);
    if (reader.problem === undefined) return { value, endOffset: reader.position };
    if (reader.problem === 'truncated') this.#neededBytes = reader.neededBytes;
    else this.#error = reader.problem;
    return undefined;
  }
}

function isCommand(command: string): command is RpcCommand {
  return Object.hasOwn(requestBodies, command);
}

const memberEvents = [
  'member-join',
  'member-leave',
  'member-failed',
  'member-update',
  'member-reap',
] as const;

/**
 * An event type. For user events and queries, `name` selects one name, and undefined matches all.
 */
interface FilterRule {
  readonly event: string;
  readonly name: string | undefined;
}

/**
 * A client's event filter: `*`, or comma-separated event types such as `user:deploy,member-join`.
 */
export class EventFilter {
  readonly #rules: readonly FilterRule[] | 'all';

  private constructor(rules: readonly FilterRule[] | 'all') {
    this.#rules = rules;
  }

  /** Returns undefined if the filter contains an unknown event type. */
  static parse(filters: string): EventFilter | undefined {
    const parts = filters.split(',').map((part) => part.trim());
    const rules: FilterRule[] = [];
    for (const part of parts) {
      if (part === '' || part === '*') return new EventFilter('all');
      const [event = '', ...rest] = part.split(':');
      const isNamed = event === 'user' || event === 'query';
      if (!isNamed && !memberEvents.some((known) => known === part)) return undefined;
      rules.push({ event, name: rest.length > 0 ? rest.join(':') : undefined });
    }
    return new EventFilter(rules);
  }

  /** @param name Name of the user event or query. Empty for member events. */
  accepts(event: string, name = ''): boolean {
    if (this.#rules === 'all') return true;
    return this.#rules.some(
      (rule) => rule.event === event && (rule.name === undefined || rule.name === name),
    );
  }
}
