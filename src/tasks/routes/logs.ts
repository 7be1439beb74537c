import { isUtf8 } from 'node:buffer';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { Operations } from '../../daemon/controller/operations.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { type Static, Type } from '../../lib/schema.ts';
import type {
  LogLineReader,
  NodeLogOperations,
  OwnLogOperations,
} from '../../observability/logs/controller.ts';
import {
  type LogLinesWanted,
  type LogLineView,
  logLevels,
} from '../../observability/logs/model/log-line.ts';
import { type Caller, knownCaller } from '../../platform/http/api/caller.ts';
import { closed, refTo } from '../../platform/http/api/endpoint.ts';
import { requireNeeds } from '../../platform/http/api/handlers.ts';
import type { App } from '../../platform/http/app-types.ts';
import { securityHeaders } from '../../platform/http/browser-security.ts';
import { success } from '../../platform/http/envelope.ts';
import {
  about,
  answers,
  answersContent,
  IdParams,
  octets,
} from '../../platform/http/route-schema.ts';
import { keepOpen, lifeOf, SseStream, writeOut } from '../../platform/http/streams.ts';
import { type LogEventView, LogLineSchema, type StateEventView } from '../api/logs.ts';
import type { TaskView } from '../api/tasks.ts';
import type {
  LogEvent,
  LogPosition,
  LogWanted,
  OutputEvent,
  OutputStream,
} from '../controller/logs/log-reader.ts';
import type { LogOperations } from '../controller/logs/logs.ts';
import type { TaskRecord } from '../model/records.ts';

const LogQuery = Type.Object(
  {
    stream: Type.Optional(Type.Enum(['stdout', 'stderr', 'both'])),
    follow: Type.Boolean({ default: false, description: 'until the task has ended' }),
    attempt: Type.Optional(Type.Integer({ minimum: 1, description: 'default: the current one' })),
    tail_bytes: Type.Optional(
      Type.Integer({
        minimum: 0,
        maximum: limits.tailBytesMax,
        description: 'only the last bytes',
      }),
    ),
  },
  closed,
);

export function logRoutes(app: App, { logs }: Operations, stopping: AbortSignal): void {
  app.get(
    '/tasks/:id/logs',
    {
      schema: {
        ...about(
          'tasks',
          'Read or follow the output of a task',
          'viewer',
          'With `Accept: text/event-stream` as events `log`, `state` and `end`; otherwise the bytes of one stream.',
        ),
        params: IdParams,
        querystring: LogQuery,
        response: answersContent('events, or the bytes as they are', 'text/event-stream', octets),
      },
    },
    async (request, reply) => {
      const task = await logs.find(request.params.id, knownCaller(request.caller));
      if (request.method === 'HEAD') return reply.send();
      const life = lifeOf(reply, stopping);
      const isEvents = request.headers.accept?.includes('text/event-stream') ?? false;
      if (request.query.follow) keepOpen(request.raw);
      if (isEvents) await sendEvents(logs, task, request, reply, life);
      else await sendBytes(logs, task, request, reply, life);
      return reply;
    },
  );
}

type Query = Static<typeof LogQuery>;
type LogHttpRequest = FastifyRequest<{ Querystring: Static<typeof LogQuery> }>;

async function sendEvents(
  logs: LogOperations,
  task: TaskRecord,
  request: LogHttpRequest,
  reply: FastifyReply,
  life: AbortSignal,
): Promise<void> {
  const { stream = 'both' } = request.query;
  const resume = positionOf(String(request.headers['last-event-id'] ?? ''));
  const streams = stream === 'both' ? (['stdout', 'stderr'] as const) : [stream];
  const tail = wantedOf(task, request.query);
  // Who comes back has had the tail: a browser repeats its call as it was.
  const wanted = { ...tail, ...(resume !== null && { tailBytes: null }), streams, resume };
  const sse = new SseStream(reply, life);
  const events = new LogStream(sse, (changed) => logs.stateView(changed), resume);
  try {
    const view = await logs.read(knownCaller(request.caller), task, wanted, events.emit, life);
    await events.end(view);
  } catch (error) {
    if (!sse.isStarted) throw error;
  }
  // A client that sees no `end` knows that there is more, and comes back.
  sse.end();
}

async function sendBytes(
  logs: LogOperations,
  task: TaskRecord,
  request: LogHttpRequest,
  reply: FastifyReply,
  life: AbortSignal,
): Promise<void> {
  const { stream = 'stdout' } = request.query;
  if (stream === 'both') {
    throw new MusterError('INVALID_ARGUMENT', 'both streams at once can only be read as events', {
      suggestion: 'send Accept: text/event-stream, or ask for stream=stdout or stream=stderr',
    });
  }
  const wanted = { ...wantedOf(task, request.query), streams: [stream], resume: null };
  const output = new RawLog(reply, life, wanted.tailBytes !== null);
  if (wanted.follow) output.start();
  try {
    await logs.read(knownCaller(request.caller), task, wanted, output.emit, life);
    if (life.aborted) throw new MusterError('UNAVAILABLE', 'this controller is stopping');
    output.end();
  } catch (error) {
    if (!output.isStarted) throw error;
    reply.raw.destroy();
  }
}

function wantedOf(task: TaskRecord, query: Query): Omit<LogWanted, 'streams' | 'resume'> {
  return {
    taskId: task.id,
    attempt: query.attempt ?? null,
    follow: query.follow,
    tailBytes: query.tail_bytes ?? null,
  };
}

/** The bytes of one output stream as an answer. Until the first byte an error can still be answered. */
class RawLog {
  readonly #reply: FastifyReply;
  readonly #signal: AbortSignal;
  /** The byte that must come next; null: any may come first. */
  #next: number | null;
  #attempt: number | null = null;
  #isStarted = false;

  /** @param isTail begins somewhere in the stream */
  constructor(reply: FastifyReply, signal: AbortSignal, isTail: boolean) {
    this.#reply = reply;
    this.#signal = signal;
    this.#next = isTail ? null : 0;
  }

  get isStarted(): boolean {
    return this.#isStarted;
  }

  start(): void {
    if (this.#isStarted) return;
    this.#isStarted = true;
    this.#reply.hijack();
    const headers = { ...securityHeaders, 'content-type': 'application/octet-stream' };
    this.#reply.raw.writeHead(200, headers).flushHeaders();
  }

  /** Rejects with UNAVAILABLE when bytes in between are missing. */
  readonly emit = async (event: LogEvent): Promise<void> => {
    if (event.kind !== 'output' || event.bytes.length === 0) return;
    if (this.#attempt !== null && event.attempt !== this.#attempt) this.#next = 0;
    this.#attempt = event.attempt;
    if (this.#next !== null && event.offsetBytes !== this.#next) throw missingBytes();
    this.#next = event.offsetBytes + event.bytes.length;
    this.start();
    await writeOut(this.#reply.raw, event.bytes, this.#signal);
  };

  end(): void {
    this.start();
    this.#reply.raw.end();
  }
}

function missingBytes(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node that holds this output cannot be reached', {
    details: 'only the end of the output is known here',
    suggestion: 'start Muster on that machine, or ask for the end alone with tail_bytes=16384',
  });
}

/** Turns what happens to a log into the events of the contract: `log`, `state`, `end`. */
class LogStream {
  readonly #sse: SseStream;
  readonly #stateView: (task: TaskRecord) => StateEventView;
  #attempt: number;
  #pieces: Readonly<Record<OutputStream, Utf8Pieces>>;

  constructor(
    sse: SseStream,
    stateView: (task: TaskRecord) => StateEventView,
    resume: LogPosition | null,
  ) {
    this.#sse = sse;
    this.#stateView = stateView;
    this.#attempt = resume?.attempt ?? 0;
    this.#pieces = piecesFrom(resume?.offsets);
  }

  readonly emit = async (event: LogEvent): Promise<void> => {
    if (event.kind === 'output') return await this.#output(event);
    await this.#flush();
    await this.#sse.send('state', this.#stateView(event.task));
  };

  async end(task: TaskView): Promise<void> {
    await this.#flush();
    await this.#sse.send('end', task);
  }

  async #output({ attempt, stream, offsetBytes, bytes }: OutputEvent): Promise<void> {
    if (attempt !== this.#attempt) {
      await this.#flush();
      this.#attempt = attempt;
      this.#pieces = piecesFrom();
    }
    await this.#send(stream, this.#pieces[stream].push(offsetBytes, bytes));
  }

  async #flush(): Promise<void> {
    for (const stream of ['stdout', 'stderr'] as const) {
      await this.#send(stream, this.#pieces[stream].flush());
    }
  }

  async #send(stream: OutputStream, pieces: readonly Piece[]): Promise<void> {
    for (const piece of pieces) {
      const view: LogEventView = { stream, attempt: this.#attempt, ...piece };
      const { stdout, stderr } = this.#pieces;
      await this.#sse.send('log', view, `${this.#attempt}.${stdout.offset}.${stderr.offset}`);
    }
  }
}

function piecesFrom(offsets: LogPosition['offsets'] = { stdout: 0, stderr: 0 }) {
  return { stdout: new Utf8Pieces(offsets.stdout), stderr: new Utf8Pieces(offsets.stderr) };
}

/** The position that the id of the last event names (`Last-Event-ID`); null when it is none of ours. */
function positionOf(eventId: string | undefined): LogPosition | null {
  const parts = /^([1-9]\d{0,9})\.(\d{1,15})\.(\d{1,15})$/.exec(eventId ?? '');
  if (parts === null) return null;
  const [attempt = 0, stdout = 0, stderr = 0] = parts.slice(1).map(Number);
  return { attempt, offsets: { stdout, stderr } };
}

/** Bytes of an output stream as JSON can carry them. */
export interface Piece {
  /** Where the bytes stand in the stream. */
  readonly offset: number;
  readonly text?: string;
  readonly base64?: string;
}

/**
 * Cuts a stream of bytes into pieces that are whole UTF-8 characters, or base64 where it is not UTF-8. A
 * character that is cut by the end of a chunk is held back until its rest comes.
 */
export class Utf8Pieces {
  #held: Buffer = Buffer.alloc(0);
  #heldOffset: number;

  /** @param offset where the stream goes on */
  constructor(offset = 0) {
    this.#heldOffset = offset;
  }

  /** The byte after the last one given out. */
  get offset(): number {
    return this.#heldOffset;
  }

  /** @param offset where the chunk stands; a step past the end of the last one is a gap */
  push(offset: number, chunk: Buffer): Piece[] {
    const pieces = offset === this.#heldOffset + this.#held.length ? [] : this.flush();
    const bytes = this.#held.length === 0 ? chunk : Buffer.concat([this.#held, chunk]);
    const start = offset - (bytes.length - chunk.length);
    const whole = wholeLength(bytes);
    const isText = isUtf8(bytes.subarray(0, whole));
    const end = isText ? whole : bytes.length;
    this.#held = bytes.subarray(end);
    this.#heldOffset = start + end;
    if (end > 0) pieces.push(pieceOf(start, bytes.subarray(0, end), isText));
    return pieces;
  }

  /** What is held back, because nothing follows. */
  flush(): Piece[] {
    if (this.#held.length === 0) return [];
    const piece = pieceOf(this.#heldOffset, this.#held, false);
    this.#heldOffset += this.#held.length;
    this.#held = Buffer.alloc(0);
    return [piece];
  }
}

function pieceOf(offset: number, bytes: Buffer, isText: boolean): Piece {
  return isText
    ? { offset, text: bytes.toString('utf8') }
    : { offset, base64: bytes.toString('base64') };
}

/** Length without a character at the end that is not complete. */
function wholeLength(bytes: Buffer): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back++) {
    const byte = bytes[bytes.length - back] ?? 0;
    if (byte < 0x80) break;
    if (byte >= 0xc0) return charLength(byte) > back ? bytes.length - back : bytes.length;
  }
  return bytes.length;
}

/** Bytes of a character, by its first one. */
function charLength(first: number): number {
  if (first >= 0xf0) return 4;
  return first >= 0xe0 ? 3 : 2;
}

const linesDefault = 100;

const NodeLogQuery = Type.Object(
  {
    level: Type.Enum([...logLevels], {
      default: 'info',
      description: 'these lines and those that matter more',
    }),
    since_ms: Type.Optional(
      Type.Integer({
        minimum: 0,
        maximum: limits.timeoutMsMax,
        description: 'only lines of so many last milliseconds',
      }),
    ),
    lines: Type.Integer({
      minimum: 0,
      maximum: limits.logLinesShownMax,
      default: linesDefault,
      description: 'so many of the past, the newest',
    }),
    follow: Type.Boolean({
      default: false,
      description: 'and those that come, as server-sent events `line`',
    }),
  },
  closed,
);

const neverInIt = 'Secrets are never in it; addresses and paths are.';

/** Where a daemon's own log is, below `/api/v1`. */
export const ownLogPath = '/node/logs';

/** The log of any node, read by way of the controller. */
export function nodeLogRoutes(app: App, logs: NodeLogOperations, stopping: AbortSignal): void {
  app.get(
    '/nodes/:id/logs',
    {
      schema: {
        ...about('nodes', 'Read or follow the log of a node’s daemon', 'operator', neverInIt),
        params: IdParams,
        querystring: NodeLogQuery,
        response: answers(200, Type.Array(refTo(LogLineSchema))),
      },
    },
    async (request, reply) => {
      const { caller, params, query } = request;
      const read = (wanted: LogLinesWanted, reader: LogLineReader) =>
        logs.read(knownCaller(caller), params.id, wanted, reader);
      return await sendLog(request, reply, query, { read, stopping });
    },
  );
  app.get(ownLogPath, { schema: ownLogSchema }, async (request, reply) =>
    sendOwnLog(logs.own, request.caller, request, { reply, stopping }),
  );
}

/** Of the route below `ownLogPath`. */
export const ownLogSchema = {
  ...about('node', 'Read or follow the log of the daemon that answers', 'operator', neverInIt),
  querystring: NodeLogQuery,
  response: answers(200, Type.Array(refTo(LogLineSchema))),
};

/** The log of the daemon that answers. @param caller who really calls */
export async function sendOwnLog(
  log: OwnLogOperations,
  caller: Caller,
  request: FastifyRequest<{ Querystring: Static<typeof NodeLogQuery> }>,
  { reply, stopping }: { readonly reply: FastifyReply; readonly stopping: AbortSignal },
) {
  requireNeeds(caller, 'operator');
  const read = (wanted: LogLinesWanted, reader: LogLineReader) => log.read(wanted, reader);
  return await sendLog(request, reply, request.query, { read, stopping });
}

interface LogSource {
  read(wanted: LogLinesWanted, reader: LogLineReader): Promise<void>;
  readonly stopping: AbortSignal;
}

async function sendLog(
  request: FastifyRequest,
  reply: FastifyReply,
  { since_ms: sinceMs, ...query }: Static<typeof NodeLogQuery>,
  { read, stopping }: LogSource,
) {
  const wanted = { ...query, sinceMs: sinceMs ?? null };
  const signal = lifeOf(reply, stopping);
  if (!wanted.follow || request.method === 'HEAD') {
    const lines: LogLineView[] = [];
    await read(wanted, { begun: () => {}, emit: async (line) => void lines.push(line), signal });
    return success(request, lines);
  }
  const sse = new SseStream(reply, signal);
  const begun = () => {
    keepOpen(request.raw);
    sse.open();
  };
  try {
    await read(wanted, { begun, emit: (line) => sse.send('line', line), signal });
  } catch (error) {
    if (!sse.isStarted) throw error;
  }
  // Whoever sees the end comes back, if it did not want it.
  sse.end();
  return reply;
}
