import type { LogLineView } from '../observability/logs/model/log-line.ts';
import type { LogEventView, OutputStreamName, StateEventView } from '../tasks/api/logs.ts';
import type { TaskView } from '../tasks/api/tasks.ts';
import { type ReconnectOptions, reconnecting } from './reconnecting.ts';
import { type SseEvent } from './sse.ts';
import { apiPath, type Transport } from './transport.ts';

/** What happens to a followed task, in order. */
export type FollowedEvent =
  | {
      readonly type: 'log';
      readonly stream: OutputStreamName;
      readonly attempt: number;
      /** Where the bytes stand in the attempt's stream. */
      readonly offset: number;
      readonly bytes: Uint8Array;
    }
  | ({ readonly type: 'state' } & StateEventView)
  /** The last one. */
  | { readonly type: 'end'; readonly task: TaskView };

export interface FollowOptions extends ReconnectOptions {
  /** Default both. */
  readonly stream?: OutputStreamName | 'both';
  readonly attempt?: number;
  /** Only the last bytes of what is there at the start. */
  readonly tailBytes?: number;
}

/** Where each stream of each attempt has been read to, so that nothing is taken twice. */
export class LogCursor {
  readonly #next = new Map<string, number>();

  /** The part of the event that has not been seen yet; undefined when all of it has. */
  fresh(event: FollowedEvent & { type: 'log' }): FollowedEvent | undefined {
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
      // The contract says what a `log` event holds, and so with the others.
      return logEvent(JSON.parse(data) as LogEventView);
    case 'state':
      // See above.
      return { type: 'state', ...(JSON.parse(data) as StateEventView) };
    case 'end':
      // See above.
      return { type: 'end', task: JSON.parse(data) as TaskView };
    default:
      return undefined;
  }
}

function logEvent({ stream, attempt, offset, text, base64 }: LogEventView): FollowedEvent {
  const bytes = base64 === undefined ? Buffer.from(text ?? '') : Buffer.from(base64, 'base64');
  return { type: 'log', stream, attempt, offset, bytes };
}

/** The events of one task over as many connections as it takes; see `MusterClient.followLog`. */
export async function* followLog(
  transport: Transport,
  path: string,
  options: FollowOptions,
): AsyncGenerator<FollowedEvent> {
  const cursor = new LogCursor();
  const position = { lastEventId: '', started: false };
  const read = () => readOnce(transport, path, options, position);
  for await (const event of reconnecting(read, path, options)) {
    const fresh = event.type === 'log' ? cursor.fresh(event) : event;
    if (fresh) yield fresh;
    if (event.type === 'end') return;
  }
}

/** The events of one connection; keeps in `position` where the next one goes on. */
async function* readOnce(
  transport: Transport,
  path: string,
  options: FollowOptions,
  position: { lastEventId: string; started: boolean },
): AsyncGenerator<FollowedEvent> {
  const query = {
    follow: true,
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
  /** Name or id; default: the node that answers. */
  readonly node?: string;
  /** These lines and those that matter more; default `info`. */
  readonly level?: 'debug' | 'info' | 'warn' | 'error';
  /** Only lines of so many last milliseconds. */
  readonly sinceMs?: number;
  /** So many of the past, the newest; default 100. */
  readonly lines?: number;
}

/** Clocks and connections are never later than this. */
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
  const answer = await transport.json<readonly LogLineView[]>({
    path: pathOf(query),
    query: { level, lines, since_ms: sinceMs },
  });
  return answer.data;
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
    const wanted = { level: query.level, lines: linesMax, since_ms: since, follow: true };
    const knownTime = lastTime;
    const call = { path: pathOf(query), query: wanted, signal: options.signal };
    for await (const { event, data } of transport.events(call)) {
      if (event !== 'line') continue;
      // The contract says what a `line` holds.
      const line = JSON.parse(data) as LogLineView;
      // Of what is read twice; that its clock was set back meanwhile costs a line or two.
      if (line.time <= knownTime) continue;
      yield line;
      lastTime = line.time;
      seenMs = performance.now();
    }
  };
  yield* reconnecting(read, pathOf(query), options);
}
