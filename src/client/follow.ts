/** Follows task output and node logs over server-sent events, resuming after a reconnect. */

import type {
  FailureEventView,
  LogEventView,
  OutputStreamName,
  StateEventView,
} from '../core/tasks/api/logs.ts';
import type { TaskView } from '../core/tasks/api/tasks.ts';
import { MusterError } from '../lib/errors.ts';
import type { LogLineView } from '../lib/log-line.ts';
import { type ReconnectOptions, reconnecting } from './reconnecting.ts';
import { type SseEvent } from './sse.ts';
import { apiPath, type Transport } from './transport.ts';

/** An event of a followed task. Events are delivered in order. */
export type FollowedEvent =
  | {
      readonly type: 'log';
      readonly stream: OutputStreamName;
      readonly attempt: number;
      /** Byte offset of this chunk in the attempt's stream. */
      readonly offset: number;
      readonly bytes: Uint8Array;
      /** With `since`: the time by which the chunk had been written, in ISO 8601. */
      readonly time?: string;
    }
  | ({ readonly type: 'state' } & StateEventView)
  /** Always the last event. */
  | { readonly type: 'end'; readonly task: TaskView };

export interface FollowOptions extends ReconnectOptions {
  /** Defaults to `both`. */
  readonly stream?: OutputStreamName | 'both';
  readonly attempt?: number;
  /** Start with only this many bytes from the end of the existing output. */
  readonly tailBytes?: number;
  /** Omits older output, and adds `time` to the events. */
  readonly since?: Date;
  /** False ends after the existing output. */
  readonly follow?: boolean;
  /** False leaves a stdout that has been read to its end unfetched. */
  readonly confirms?: boolean;
  /** Starts at these byte offsets of an attempt. */
  readonly from?: { readonly attempt: number } & Readonly<Record<OutputStreamName, number>>;
}

/** Tracks the read offset of each stream of each attempt, so that no output is delivered twice. */
export class LogCursor {
  readonly #next = new Map<string, number>();

  /** Returns the unseen part of the event, or undefined if all of it was already delivered. */
  unseenPart(event: FollowedEvent & { type: 'log' }): FollowedEvent | undefined {
    const key = `${event.attempt}/${event.stream}`;
    const next = this.#next.get(key) ?? event.offset;
    const end = event.offset + event.bytes.length;
    if (end <= next && event.bytes.length > 0) return undefined;
    this.#next.set(key, end);
    const seen = Math.max(0, next - event.offset);
    return seen === 0 ? event : { ...event, offset: next, bytes: event.bytes.subarray(seen) };
  }
}

function decode({ event, data }: SseEvent): FollowedEvent | undefined {
  switch (event) {
    case 'log':
      // The API schema defines the payload of each event type.
      return logEvent(JSON.parse(data) as LogEventView);
    case 'state':
      // The API schema defines this payload.
      return { type: 'state', ...(JSON.parse(data) as StateEventView) };
    case 'end':
      // The API schema defines this payload.
      return { type: 'end', task: JSON.parse(data) as TaskView };
    case 'failure': {
      // The API schema defines this payload.
      const { error_code: code, message, ...extras } = JSON.parse(data) as FailureEventView;
      throw new MusterError(code, message, extras);
    }
    default:
      return undefined;
  }
}

function logEvent({ stream, attempt, offset, text, base64, time }: LogEventView): FollowedEvent {
  const bytes = base64 === undefined ? Buffer.from(text ?? '') : Buffer.from(base64, 'base64');
  return { type: 'log', stream, attempt, offset, bytes, ...(time !== undefined && { time }) };
}

/** Yields a task's events, reconnecting as needed. See `MusterClient.followLog`. */
export async function* followLog(
  transport: Transport,
  path: string,
  options: FollowOptions,
): AsyncGenerator<FollowedEvent> {
  const cursor = new LogCursor();
  const { from } = options;
  const lastEventId = from ? `${from.attempt}.${from.stdout}.${from.stderr}` : '';
  const position = { lastEventId, started: false };
  const read = () => readOnce(transport, path, options, position);
  for await (const event of options.follow === false ? read() : reconnecting(read, path, options)) {
    const fresh = event.type === 'log' ? cursor.unseenPart(event) : event;
    if (fresh) yield fresh;
    if (event.type === 'end') return;
  }
  if (options.follow === false) throw new MusterError('UNAVAILABLE', 'the output is incomplete');
}

/** Yields the events of one connection and records the resume point in `position`. */
async function* readOnce(
  transport: Transport,
  path: string,
  options: FollowOptions,
  position: { lastEventId: string; started: boolean },
): AsyncGenerator<FollowedEvent> {
  const query = {
    follow: options.follow ?? true,
    since: options.since?.toISOString(),
    stream: options.stream ?? 'both',
    attempt: options.attempt,
    tail_bytes: position.started ? undefined : options.tailBytes,
  };
  const { signal } = options;
  for await (const event of transport.events({ path, query, signal }, position.lastEventId)) {
    const decoded = decode(event);
    if (event.id) position.lastEventId = event.id;
    if (!decoded) continue;
    position.started = true;
    yield decoded;
  }
}

export interface NodeLogQuery {
  /** Node name or ID. Defaults to the node that receives the request. */
  readonly node?: string;
  /** Minimum log level. Defaults to `info`. */
  readonly level?: 'debug' | 'info' | 'warn' | 'error';
  /** Return only lines from the last `sinceMs` milliseconds. */
  readonly sinceMs?: number;
  /** Number of most recent lines to return. Defaults to 100. */
  readonly lines?: number;
}

/**
 * After a reconnect, the log is requested from this long before the last line received, to allow
 * for clock drift and network delay.
 */
const marginMs = 10_000;
const linesMax = 10_000;

function pathOf({ node }: NodeLogQuery): string {
  return node === undefined ? apiPath('node', 'logs') : apiPath('nodes', node, 'logs');
}

/** See `MusterClient.nodeLog`. */
export async function readNodeLog(
  transport: Transport,
  query: NodeLogQuery,
): Promise<readonly LogLineView[]> {
  const { level, lines, sinceMs } = query;
  const response = await transport.json<readonly LogLineView[]>({
    path: pathOf(query),
    query: { level, lines, since_ms: sinceMs },
  });
  return response.data;
}

/** See `MusterClient.followNodeLog`. */
export async function* followNodeLog(
  transport: Transport,
  query: NodeLogQuery,
  options: ReconnectOptions,
): AsyncGenerator<LogLineView> {
  const past = await readNodeLog(transport, query);
  yield* past;
  let lastTime = past.at(-1)?.time ?? '';
  let seenMs = performance.now();
  const read = async function* (): AsyncGenerator<LogLineView> {
    const since = Math.ceil(performance.now() - seenMs) + marginMs;
    const parameters = { level: query.level, lines: linesMax, since_ms: since, follow: true };
    const knownTime = lastTime;
    const call = { path: pathOf(query), query: parameters, signal: options.signal };
    for await (const { event, data } of transport.events(call)) {
      if (event !== 'line') continue;
      // The API schema defines the payload of a `line` event.
      const line = JSON.parse(data) as LogLineView;
      // Skip lines that were already delivered before the reconnect. If the node's clock was set
      // back, this may also skip a few new lines.
      if (line.time <= knownTime) continue;
      yield line;
      lastTime = line.time;
      seenMs = performance.now();
    }
  };
  yield* reconnecting(read, pathOf(query), options);
}
