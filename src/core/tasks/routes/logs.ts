/** HTTP routes that read and follow task output. */
import { isUtf8 } from 'node:buffer';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { authenticatedCaller } from '../../../platform/http/api/caller.ts';
import { closed } from '../../../platform/http/api/endpoint.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { securityHeaders } from '../../../platform/http/browser-security.ts';
import {
  contentResponses,
  IdParams,
  octetStreamType,
  routeMetadata,
} from '../../../platform/http/route-schema.ts';
import {
  disableIdleTimeout,
  requestAbortSignal,
  SseStream,
  writeWithBackpressure,
} from '../../../platform/http/streams.ts';
import { type FailureEventView, type LogEventView, type StateEventView } from '../api/logs.ts';
import type { TaskView } from '../api/tasks.ts';
import {
  isFinalLogError,
  type LogEvent,
  type LogPosition,
  type LogReadOptions,
  type OutputEvent,
  type OutputStream,
} from '../controller/logs/log-reader.ts';
import type { LogOperations } from '../controller/logs/logs.ts';
import { timeOf } from '../controller/task-filter.ts';

const LogQuery = Type.Object(
  {
    stream: Type.Optional(Type.Enum(['stdout', 'stderr', 'both'])),
    follow: Type.Boolean({ default: false, description: 'keep streaming until the task ends' }),
    attempt: Type.Optional(
      Type.Integer({ minimum: 1, description: 'defaults to the current attempt' }),
    ),
    since: Type.Optional(
      Type.String({
        maxLength: 40,
        description:
          'omit output from before this ISO 8601 time, and add `time` to each `log` event',
      }),
    ),
    tail_bytes: Type.Optional(
      Type.Integer({
        minimum: 0,
        maximum: Number.MAX_SAFE_INTEGER,
        description: 'return only this many bytes from the end',
      }),
    ),
  },
  closed,
);

export function logRoutes(app: App, logs: LogOperations, stopping: AbortSignal): void {
  app.get(
    '/tasks/:id/logs',
    {
      schema: {
        ...routeMetadata(
          'tasks',
          'Read or follow the output of a task',
          'viewer',
          'With `Accept: text/event-stream`, returns `log`, `state` and `end` events, or `failure` instead of `end`. ' +
            'Otherwise returns the raw bytes of one stream.',
        ),
        params: IdParams,
        querystring: LogQuery,
        response: contentResponses(
          'Server-sent events or raw bytes',
          'text/event-stream',
          octetStreamType,
        ),
      },
    },
    async (request, reply) => {
      const task = await logs.find(request.params.id, authenticatedCaller(request.caller));
      if (request.method === 'HEAD') return reply.send();
      const abortSignal = requestAbortSignal(reply, stopping);
      const isEvents = request.headers.accept?.includes('text/event-stream') ?? false;
      if (request.query.follow) disableIdleTimeout(request.raw);
      if (isEvents) await sendEvents(logs, task, request, reply, abortSignal);
      else await sendBytes(logs, task, request, reply, abortSignal);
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
  abortSignal: AbortSignal,
): Promise<void> {
  const { stream = 'both' } = request.query;
  const resume = positionOf(String(request.headers['last-event-id'] ?? ''));
  const streams = stream === 'both' ? (['stdout', 'stderr'] as const) : [stream];
  const tail = readOptionsOf(task, request.query);
  // Ignore `tail_bytes` when resuming: a reconnecting browser repeats the original URL, but has
  // already received the tail.
  const options = { ...tail, ...(resume !== null && { tailBytes: null }), streams, resume };
  const sse = new SseStream(reply, abortSignal);
  const events = new LogStream(sse, (changed) => logs.stateView(changed), resume);
  try {
    const view = await logs.read(
      authenticatedCaller(request.caller),
      task,
      options,
      events.emit,
      abortSignal,
    );
    await events.end(view);
  } catch (error) {
    if (!sse.isStarted) throw error;
    // Sending fails if the client has disconnected.
    if (isFinalLogError(error)) await events.fail(error).catch(() => undefined);
  }
  // If no `end` or `failure` event was sent, the client knows that there is more output and reconnects.
  sse.end();
}

async function sendBytes(
  logs: LogOperations,
  task: TaskRecord,
  request: LogHttpRequest,
  reply: FastifyReply,
  abortSignal: AbortSignal,
): Promise<void> {
  const { stream = 'stdout' } = request.query;
  if (stream === 'both') {
    throw new MusterError('INVALID_ARGUMENT', 'stream=both can only be read as events', {
      suggestion: 'send Accept: text/event-stream, or use stream=stdout or stream=stderr',
    });
  }
  const options = { ...readOptionsOf(task, request.query), streams: [stream], resume: null };
  const output = new RawLog(
    reply,
    abortSignal,
    (options.tailBytes ?? options.sinceAt) !== undefined,
  );
  if (options.follow) output.start();
  try {
    await logs.read(authenticatedCaller(request.caller), task, options, output.emit, abortSignal);
    if (abortSignal.aborted) throw new MusterError('UNAVAILABLE', 'this controller is stopping');
    output.end();
  } catch (error) {
    if (!output.isStarted) throw error;
    reply.raw.destroy();
  }
}

function readOptionsOf(task: TaskRecord, query: Query): Omit<LogReadOptions, 'streams' | 'resume'> {
  return {
    taskId: task.id,
    attempt: query.attempt ?? null,
    follow: query.follow,
    tailBytes: query.tail_bytes ?? null,
    sinceAt: query.since === undefined ? undefined : timeOf(query.since),
  };
}

/**
 * Sends one output stream as raw bytes. Until it starts, a normal error response is still possible.
 */
class RawLog {
  readonly #reply: FastifyReply;
  readonly #signal: AbortSignal;
  /** The offset of the next expected byte, or null if any offset may come first. */
  #next: number | null;
  #attempt: number | null = null;
  #isStarted = false;

  /** @param isTail Whether the output may start at an offset other than 0. */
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

  /** Rejects with UNAVAILABLE or DATA_LOSS if there is a gap in the output. */
  readonly emit = async (event: LogEvent): Promise<void> => {
    if (event.kind !== 'output' || event.bytes.length === 0) return;
    if (this.#attempt !== null && event.attempt !== this.#attempt) this.#next = 0;
    this.#attempt = event.attempt;
    if (this.#next !== null && event.offsetBytes !== this.#next)
      throw event.isGapFinal ? deletedBytes() : missingBytes();
    this.#next = event.offsetBytes + event.bytes.length;
    this.start();
    await writeWithBackpressure(this.#reply.raw, event.bytes, this.#signal);
  };

  end(): void {
    this.start();
    this.#reply.raw.end();
  }
}

const tailAdvice = 'read only the end with --lines, or with tail_bytes in the API';

function missingBytes(): MusterError {
  return new MusterError(
    'UNAVAILABLE',
    'the node that has the start of this output is unreachable',
    {
      details: 'the controller has only its end',
      suggestion: `start Muster on that node if it is down, or ${tailAdvice}`,
    },
  );
}

function deletedBytes(): MusterError {
  return new MusterError('DATA_LOSS', 'the start of this output is no longer stored', {
    details:
      'the controller has only its end, and the node that ran the task has deleted the rest or was removed',
    suggestion: `run the task again, or ${tailAdvice}`,
  });
}

/** Converts log events into the API's server-sent events: `log`, `state`, `end` and `failure`. */
class LogStream {
  readonly #sse: SseStream;
  readonly #stateView: (task: TaskRecord) => StateEventView;
  #attempt: number;
  #chunkers: Readonly<Record<OutputStream, Utf8Chunker>>;

  constructor(
    sse: SseStream,
    stateView: (task: TaskRecord) => StateEventView,
    resume: LogPosition | null,
  ) {
    this.#sse = sse;
    this.#stateView = stateView;
    this.#attempt = resume?.attempt ?? 0;
    this.#chunkers = createChunkers(resume?.offsets);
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

  async fail({ code, message, details, suggestion }: MusterError): Promise<void> {
    const view: FailureEventView = { error_code: code, message, details, suggestion };
    await this.#sse.send('failure', view);
  }

  async #output({ attempt, stream, offsetBytes, bytes, writtenAt }: OutputEvent): Promise<void> {
    if (attempt !== this.#attempt) {
      await this.#flush();
      this.#attempt = attempt;
      this.#chunkers = createChunkers();
    }
    await this.#send(stream, this.#chunkers[stream].push(offsetBytes, bytes), writtenAt);
  }

  async #flush(): Promise<void> {
    for (const stream of ['stdout', 'stderr'] as const) {
      await this.#send(stream, this.#chunkers[stream].flush());
    }
  }

  async #send(
    stream: OutputStream,
    chunks: readonly EncodedLogChunk[],
    writtenAt?: number,
  ): Promise<void> {
    for (const encoded of chunks) {
      const view: LogEventView = {
        stream,
        attempt: this.#attempt,
        ...encoded,
        ...(writtenAt !== undefined && { time: isoTime(writtenAt) }),
      };
      const { stdout, stderr } = this.#chunkers;
      await this.#sse.send('log', view, `${this.#attempt}.${stdout.offset}.${stderr.offset}`);
    }
  }
}

function createChunkers(offsets: LogPosition['offsets'] = { stdout: 0, stderr: 0 }) {
  return { stdout: new Utf8Chunker(offsets.stdout), stderr: new Utf8Chunker(offsets.stderr) };
}

/**
 * Parses a Last-Event-ID of the form `attempt.stdoutOffset.stderrOffset`. Returns null if invalid.
 */
function positionOf(eventId: string | undefined): LogPosition | null {
  const parts = /^([1-9]\d{0,9})\.(\d{1,15})\.(\d{1,15})$/.exec(eventId ?? '');
  if (parts === null) return null;
  const [attempt = 0, stdout = 0, stderr = 0] = parts.slice(1).map(Number);
  return { attempt, offsets: { stdout, stderr } };
}

/** A chunk of output, encoded for JSON as either text or base64. */
export interface EncodedLogChunk {
  /** The byte offset of the chunk in its stream. */
  readonly offset: number;
  readonly text?: string;
  readonly base64?: string;
}

/**
 * Splits a byte stream into chunks of complete UTF-8 characters, or base64 if the bytes are not
 * UTF-8. An incomplete character at the end of a chunk is buffered until the rest arrives.
 */
export class Utf8Chunker {
  #held: Buffer = Buffer.alloc(0);
  #heldOffset: number;

  /** @param offset The byte offset at which the stream starts or resumes. */
  constructor(offset = 0) {
    this.#heldOffset = offset;
  }

  /** The offset after the last byte that was returned. */
  get offset(): number {
    return this.#heldOffset;
  }

  /**
   * @param offset The byte offset of the chunk. A gap since the previous chunk flushes the buffer.
   */
  push(offset: number, chunk: Buffer): EncodedLogChunk[] {
    const chunks = offset === this.#heldOffset + this.#held.length ? [] : this.flush();
    const bytes = this.#held.length === 0 ? chunk : Buffer.concat([this.#held, chunk]);
    const start = offset - (bytes.length - chunk.length);
    const complete = completeLength(bytes);
    const isText = isUtf8(bytes.subarray(0, complete));
    const end = isText ? complete : bytes.length;
    this.#held = bytes.subarray(end);
    this.#heldOffset = start + end;
    if (end > 0) chunks.push(encodeChunk(start, bytes.subarray(0, end), isText));
    return chunks;
  }

  /** Returns the buffered bytes as base64. Call it when no continuation will follow. */
  flush(): EncodedLogChunk[] {
    if (this.#held.length === 0) return [];
    const encoded = encodeChunk(this.#heldOffset, this.#held, false);
    this.#heldOffset += this.#held.length;
    this.#held = Buffer.alloc(0);
    return [encoded];
  }
}

function encodeChunk(offset: number, bytes: Buffer, isText: boolean): EncodedLogChunk {
  return isText
    ? { offset, text: bytes.toString('utf8') }
    : { offset, base64: bytes.toString('base64') };
}

/** Returns the length of the bytes, excluding an incomplete character at the end. */
function completeLength(bytes: Buffer): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back++) {
    const byte = bytes[bytes.length - back] ?? 0;
    if (byte < 0x80) break;
    if (byte >= 0xc0) return charLength(byte) > back ? bytes.length - back : bytes.length;
  }
  return bytes.length;
}

/** Returns the length of a multi-byte UTF-8 sequence from its lead byte. */
function charLength(first: number): number {
  if (first >= 0xf0) return 4;
  return first >= 0xe0 ? 3 : 2;
}
