/**
 * Reading and following this daemon's log, and log wrappers that add subscribers and rate limiting.
 */
import { statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import {
  type LogLinesQuery,
  type LogLineView,
  logLineView,
  matchesLogQuery,
  parseLogLine,
} from '../../lib/log-line.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, LogFields, LogLevel, LogLine, LogTap, NodeLog } from '../../lib/ports/log.ts';
import { observabilityLimits } from '../limits.ts';

interface LocalLogDeps {
  readonly tap: LogTap;
  /**
   * The log file. Null if a service manager keeps the log, in which case only recent lines are
   * available.
   */
  readonly path: string | null;
  readonly clock: Clock;
}

/**
 * Reads past lines from the log files, or from memory if there are none, and can follow new lines.
 */
export class LocalLog implements NodeLog {
  readonly #deps: LocalLogDeps;

  constructor(deps: LocalLogDeps) {
    this.#deps = deps;
  }

  async *read(query: LogLinesQuery, signal: AbortSignal): AsyncGenerator<LogLineView> {
    const { tap, clock } = this.#deps;
    const matches = (line: LogLineView) => matchesLogQuery(line, query, clock.wallNow());
    const queue = new LineQueue(signal);
    const stop = query.follow ? tap.follow((line) => queue.add(viewOf(line))) : () => {};
    try {
      // Take the snapshot in the same tick as subscribing, so that no line is missed or duplicated.
      const past = this.#readHistory();
      yield* await newest(past, query.lines, matches);
      if (!query.follow) return;
      for await (const line of queue.lines()) if (matches(line)) yield line;
    } finally {
      stop();
    }
  }

  /**
   * Returns past lines in chunks, newest chunk first. The lines within a chunk are oldest first.
   */
  #readHistory(): AsyncIterable<readonly LogLineView[]> {
    const { path, tap } = this.#deps;
    const size = path === null ? undefined : statSync(path, { throwIfNoEntry: false })?.size;
    if (path === null || size === undefined) return inOrder([tap.recent().map(viewOf)]);
    return fileChunks(path, size);
  }
}

/** A bounded queue of new lines that the reader has not consumed yet. */
class LineQueue {
  readonly #signal: AbortSignal;
  #lines: LogLineView[] = [];
  #wake: () => void = () => {};

  constructor(signal: AbortSignal) {
    this.#signal = signal;
    signal.addEventListener('abort', () => this.#wake(), { once: true });
  }

  add(line: LogLineView): void {
    this.#lines.push(line);
    if (this.#lines.length > observabilityLimits.logLinesBufferedMax) this.#lines.shift();
    this.#wake();
  }

  async *lines(): AsyncGenerator<LogLineView> {
    while (!this.#signal.aborted) {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      const lines = this.#lines;
      this.#lines = [];
      yield* lines;
      await promise;
    }
  }
}

/** Returns the last `count` matching lines, oldest first. */
async function newest(
  chunks: AsyncIterable<readonly LogLineView[]>,
  count: number,
  matches: (line: LogLineView) => boolean,
): Promise<readonly LogLineView[]> {
  const found: LogLineView[] = [];
  if (count === 0) return found;
  for await (const lines of chunks) {
    for (const line of lines.toReversed()) {
      if (matches(line)) found.push(line);
      if (found.length === count) return found.toReversed();
    }
  }
  return found.toReversed();
}

/** Reads the current file backwards from offset `size`, and then the rotated files. */
async function* fileChunks(path: string, size: number): AsyncGenerator<readonly LogLineView[]> {
  yield* backwards(path, size);
  for (let age = 1; age <= observabilityLimits.rotatedLogFilesMax; age++) {
    const older = `${path}.${age}`;
    const olderSize = statSync(older, { throwIfNoEntry: false })?.size;
    if (olderSize === undefined) return;
    yield* backwards(older, olderSize);
  }
}

const chunkBytes = 64 << 10;
const newline = 10;
const unstructuredLengthMax = 1000;

async function* backwards(path: string, size: number): AsyncGenerator<readonly LogLineView[]> {
  await using file = await open(path, 'r');
  /**
   * The partial line at the start of the previously read chunk. It begins in the next chunk to be
   * read.
   */
  let partial = Buffer.alloc(0);
  for (let end = size; end > 0;) {
    const start = Math.max(0, end - chunkBytes);
    const chunk = Buffer.alloc(end - start);
    const { bytesRead } = await file.read(chunk, 0, chunk.length, start);
    const bytes = Buffer.concat([chunk.subarray(0, bytesRead), partial]);
    const whole = start === 0 ? 0 : bytes.indexOf(newline) + 1;
    partial = bytes.subarray(0, whole);
    if (start > 0 && whole === 0) partial = bytes;
    else yield linesIn(bytes.subarray(whole));
    end = start;
  }
}

/**
 * Parses JSON log lines. Any other line, such as part of a stack trace, becomes an error entry with
 * the timestamp of the preceding line.
 */
function linesIn(bytes: Buffer): readonly LogLineView[] {
  const texts = bytes.toString('utf8').split('\n').filter(Boolean);
  const parsed = texts.map(parseLogLine);
  let time = parsed.find((line) => line !== null)?.time ?? new Date(0).toISOString();
  return texts.map((text, at) => {
    const line = parsed[at];
    if (line) time = line.time;
    return (
      line ?? { time, level: 'error', message: text.slice(0, unstructuredLengthMax), fields: {} }
    );
  });
}

async function* inOrder<Item>(items: readonly Item[]): AsyncGenerator<Item> {
  yield* items;
}

function viewOf({ at, level, message, fields }: LogLine): LogLineView {
  return logLineView(at, level, message, fields);
}

/** Forwards lines to `log` and to subscribers, and retains the last `linesMax` lines. */
export function createTappedLog(log: Log, clock: Clock, linesMax: number): Log & LogTap {
  const lines: LogLine[] = [];
  const listeners = new Set<(line: LogLine) => void>();
  const write =
    (level: LogLevel) =>
    (message: string, fields: LogFields = {}) => {
      log[level](message, fields);
      const line = { level, at: clock.wallNow(), message, fields };
      lines.push(line);
      if (lines.length > linesMax) lines.shift();
      for (const listener of listeners) listener(line);
    };
  return {
    debug: write('debug'),
    info: write('info'),
    warn: write('warn'),
    error: write('error'),
    recent: () => [...lines],
    follow(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
}

/** Each distinct message has a token bucket, which gains one token per interval. */
const refillIntervalMs = 6000;

interface Bucket {
  /** The number of lines that can still be logged without waiting. */
  tokens: number;
  /** The time of the last refill, in monotonic milliseconds. */
  atMs: number;
  suppressed: number;
}

/**
 * Rate-limits each distinct message, so that a client or peer that can trigger a log line cannot
 * push all other lines out of the log. Variable data belongs in fields, so the set of messages is
 * bounded.
 */
export function createRateLimitedLog(log: Log, clock: Clock): Log {
  const buckets = new Map<string, Bucket>();
  const write =
    (level: LogLevel) =>
    (message: string, fields: LogFields = {}) => {
      const nowMs = clock.now();
      const bucket = buckets.get(message) ?? {
        tokens: observabilityLimits.logRepeatsMax,
        atMs: nowMs,
        suppressed: 0,
      };
      buckets.set(message, bucket);
      const refills = Math.floor((nowMs - bucket.atMs) / refillIntervalMs);
      bucket.tokens = Math.min(observabilityLimits.logRepeatsMax, bucket.tokens + refills);
      bucket.atMs += refills * refillIntervalMs;
      if (bucket.tokens === 0) {
        bucket.suppressed += 1;
        return;
      }
      bucket.tokens -= 1;
      log[level](
        message,
        bucket.suppressed === 0 ? fields : { ...fields, suppressed: bucket.suppressed },
      );
      bucket.suppressed = 0;
    };
  // Debug logging is opt-in and is never rate-limited.
  const debug = (message: string, fields?: LogFields) => log.debug(message, fields);
  return { debug, info: write('info'), warn: write('warn'), error: write('error') };
}
