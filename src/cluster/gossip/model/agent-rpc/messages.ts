import { concatBytes, copyOf } from '../../../../lib/bytes.ts';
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
 * Serf's agent RPC, version 1: every request is a header and, for most commands, a body; every answer is
 * a header and, for some, a body. All of them are msgpack, one after the other, without lengths.
 */
export const rpcVersion = 1;

export const requestHeader = struct({ command: text, seq: uint53 });
type RequestHeader = Infer<typeof requestHeader>;

/** `error` is empty when all went well. */
export const responseHeader = struct({ seq: uint53, error: text });

const nothing = struct({});
const keyBody = struct({ key: text });

/** Bodies of requests by command; times are in nanoseconds. */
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

/** What came with a command; commands without a body have `null`. */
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

export const membersAnswer = struct({ members: list(rpcMember) });
export const joinAnswer = struct({ num: int53 });
export const keyAnswer = struct({
  messages: dictionary(text),
  keys: dictionary(int53),
  primaryKeys: dictionary(int53),
  numErr: int53,
  numNodes: int53,
  numResp: int53,
});
export const statsAnswer = dictionary(dictionary(text));
export const coordinateAnswer = struct({ coord: coordinateRecord, ok: boolean });
export const noCoordinateAnswer = struct({ coord: nothing, ok: boolean });

/** Records of a stream, and of a monitor. */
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
/** What comes back of a query: `ack`, `response`, and at the end `done`. */
export const queryAnswerRecord = struct({ type: text, from: text, payload: bytes });

/** Every bound of the agent RPC, with what happens at it. */
export const rpcLimits = {
  /** Header and body of one request. A longer one is refused and the connection closed. */
  requestBytesMax: 64 << 10,
  /** The same, of a client that has not shown the key yet. */
  strangersRequestBytesMax: 1 << 10,
  /** Connections at once. Further ones are closed at once. */
  connectionsMax: 64,
  /** How long a new connection may take until it has shown the key; then it is closed. */
  authenticateMs: 5000,
  /** How long a client that was turned away may take to close the connection; then the node does. */
  goodbyeMs: 1000,
  /** Streams and monitors of one connection. Further ones are refused. */
  subscriptionsMax: 16,
  /** Queries that one connection may still answer; past it the oldest one is forgotten. */
  answerableQueriesMax: 256,
  /** Bytes that a slow client has not taken. Past it the connection is closed: nothing is left out. */
  backlogBytesMax: 1 << 20,
  /** Lines of the log that a new monitor sees of the past; older ones are forgotten. */
  logLinesMax: 256,
} as const;

/** What comes next from a client. After a problem nothing more can be read: bodies have no lengths. */
export type NextRequest =
  | { readonly type: 'request'; readonly request: RpcRequest }
  | { readonly type: 'unknown'; readonly seq: number; readonly command: string }
  | { readonly type: 'problem'; readonly problem: string };

/** Cuts what a client sends into requests. */
export class RequestDecoder {
  #buffer: Uint8Array = new Uint8Array(0);
  /** No use to look again before there are as many bytes. */
  #neededBytes = 1;
  #problem: string | undefined;

  push(chunk: Uint8Array): void {
    if (this.#problem === undefined) this.#buffer = concatBytes(this.#buffer, chunk);
  }

  /**
   * The next complete request; undefined while more bytes are needed.
   * @param bytesMax a request that needs more is a problem
   */
  next(bytesMax: number): NextRequest | undefined {
    if (this.#problem !== undefined) return { type: 'problem', problem: this.#problem };
    if (this.#buffer.length < this.#neededBytes) return this.#waitOrRefuse(bytesMax);
    const header = this.#read<RequestHeader>(requestHeader, 0, bytesMax);
    if (header === undefined) return this.#waitOrRefuse(bytesMax);
    const { command, seq } = header.value;
    if (!isCommand(command)) {
      this.#problem = 'after an unknown command nothing can be read';
      return { type: 'unknown', seq, command };
    }
    // One type for all bodies: which one it is, the command says, and so does the type of the request.
    const bodyType = requestBodies[command] as WireType<unknown> | null;
    const body =
      bodyType === null
        ? { value: null, endsAt: header.endsAt }
        : this.#read(bodyType, header.endsAt, bytesMax);
    if (body === undefined) return this.#waitOrRefuse(bytesMax);
    this.#buffer = copyOf(this.#buffer, body.endsAt);
    this.#neededBytes = 1;
    // The body was read by the type that belongs to the command.
    return { type: 'request', request: { command, seq, body: body.value } as RpcRequest };
  }

  #waitOrRefuse(bytesMax: number): NextRequest | undefined {
    if (this.#neededBytes > bytesMax) this.#problem ??= 'the request is too large';
    if (this.#problem === undefined) return undefined;
    this.#buffer = new Uint8Array(0);
    return { type: 'problem', problem: this.#problem };
  }

  /** Undefined when bytes are missing or wrong. */
  #read<T>(
    type: WireType<T>,
    start: number,
    bytesMax: number,
  ): { readonly value: T; readonly endsAt: number } | undefined {
    const reader = new MsgpackReader(this.#buffer.subarray(0, bytesMax), start);
    const value = type.read(reader);
    if (reader.problem === undefined) return { value, endsAt: reader.position };
    if (reader.problem === 'truncated') this.#neededBytes = reader.neededBytes;
    else this.#problem = reader.problem;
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

/** One kind of event, and for user events and queries a name; no name means all. */
interface Wanted {
  readonly event: string;
  readonly name: string | undefined;
}

/** Which events a client wants: `*`, or kinds separated by commas, such as `user:deploy,member-join`. */
export class EventFilter {
  readonly #wanted: readonly Wanted[] | 'all';

  private constructor(wanted: readonly Wanted[] | 'all') {
    this.#wanted = wanted;
  }

  /** Undefined when it names a kind of event that there is not. */
  static parse(filters: string): EventFilter | undefined {
    const parts = filters.split(',').map((part) => part.trim());
    const wanted: Wanted[] = [];
    for (const part of parts) {
      if (part === '' || part === '*') return new EventFilter('all');
      const [event = '', ...rest] = part.split(':');
      const isNamed = event === 'user' || event === 'query';
      if (!isNamed && !memberEvents.some((known) => known === part)) return undefined;
      wanted.push({ event, name: rest.length > 0 ? rest.join(':') : undefined });
    }
    return new EventFilter(wanted);
  }

  /** @param name of a user event or query; empty for changes of members */
  accepts(event: string, name = ''): boolean {
    if (this.#wanted === 'all') return true;
    return this.#wanted.some(
      (wanted) => wanted.event === event && (wanted.name === undefined || wanted.name === name),
    );
  }
}
