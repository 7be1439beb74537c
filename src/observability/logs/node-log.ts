import { statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, LogFields, LogLevel, LogLine, LogTap, NodeLog } from '../../lib/ports/log.ts';
import {
  isLineWanted,
  type LogLinesWanted,
  type LogLineView,
  logLineView,
  parseLogLine,
} from './model/log-line.ts';

interface OwnLogDeps {
  readonly tap: LogTap;
  /** The log file; null: somebody else keeps the log, and only the newest lines are known. */
  readonly path: string | null;
  readonly clock: Clock;
}

/** The log of this daemon: its file and the ones before it, or else what it remembers, and what comes. */
export class OwnLog implements NodeLog {
  readonly #deps: OwnLogDeps;

  constructor(deps: OwnLogDeps) {
    this.#deps = deps;
  }

  async *read(wanted: LogLinesWanted, signal: AbortSignal): AsyncGenerator<LogLineView> {
    const { tap, clock } = this.#deps;
    const isWanted = (line: LogLineView) => isLineWanted(line, wanted, clock.wallNow());
    const coming = new Coming(signal);
    const stop = wanted.follow ? tap.follow((line) => coming.add(viewOf(line))) : () => {};
    try {
      // In the same turn as the tap is opened, so that no line is missed, and none comes twice.
      const past = this.#past();
      yield* await newest(past, wanted.lines, isWanted);
      if (!wanted.follow) return;
      for await (const line of coming.lines()) if (isWanted(line)) yield line;
    } finally {
      stop();
    }
  }

  /** Pieces of the past, the newest first, each with its lines in order. */
  #past(): AsyncIterable<readonly LogLineView[]> {
    const { path, tap } = this.#deps;
    const size = path === null ? undefined : statSync(path, { throwIfNoEntry: false })?.size;
    if (path === null || size === undefined) return inOrder([tap.recent().map(viewOf)]);
    return filePieces(path, size);
  }
}

/** Lines that were logged and not read yet. */
class Coming {
  readonly #signal: AbortSignal;
  #lines: LogLineView[] = [];
  #wake: () => void = () => {};

  constructor(signal: AbortSignal) {
    this.#signal = signal;
    signal.addEventListener('abort', () => this.#wake(), { once: true });
  }

  add(line: LogLineView): void {
    this.#lines.push(line);
    if (this.#lines.length > limits.logLinesWaitingMax) this.#lines.shift();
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

/** The last so many lines that are wanted, oldest first. */
async function newest(
  pieces: AsyncIterable<readonly LogLineView[]>,
  count: number,
  isWanted: (line: LogLineView) => boolean,
): Promise<readonly LogLineView[]> {
  const found: LogLineView[] = [];
  if (count === 0) return found;
  for await (const lines of pieces) {
    for (const line of lines.toReversed()) {
      if (isWanted(line)) found.push(line);
      if (found.length === count) return found.toReversed();
    }
  }
  return found.toReversed();
}

/** The end of the file up to `size`, then what is before it, then the older files. */
async function* filePieces(path: string, size: number): AsyncGenerator<readonly LogLineView[]> {
  yield* backwards(path, size);
  for (let age = 1; age <= limits.oldLogFilesMax; age++) {
    const older = `${path}.${age}`;
    const olderSize = statSync(older, { throwIfNoEntry: false })?.size;
    if (olderSize === undefined) return;
    yield* backwards(older, olderSize);
  }
}

const pieceBytes = 64 << 10;
const newline = 10;
const foreignLengthMax = 1000;

async function* backwards(path: string, size: number): AsyncGenerator<readonly LogLineView[]> {
  await using file = await open(path, 'r');
  /** The beginning of a line whose end stands in the piece read before. */
  let cut = Buffer.alloc(0);
  for (let end = size; end > 0; ) {
    const start = Math.max(0, end - pieceBytes);
    const piece = Buffer.alloc(end - start);
    const { bytesRead } = await file.read(piece, 0, piece.length, start);
    const bytes = Buffer.concat([piece.subarray(0, bytesRead), cut]);
    const whole = start === 0 ? 0 : bytes.indexOf(newline) + 1;
    cut = bytes.subarray(0, whole);
    if (start > 0 && whole === 0) cut = bytes;
    else yield linesIn(bytes.subarray(whole));
    end = start;
  }
}

/** What is no line of ours, a stack trace or so, came with the line before it, and matters. */
function linesIn(bytes: Buffer): readonly LogLineView[] {
  const texts = bytes.toString('utf8').split('\n').filter(Boolean);
  const parsed = texts.map(parseLogLine);
  let time = parsed.find((line) => line !== null)?.time ?? new Date(0).toISOString();
  return texts.map((text, at) => {
    const line = parsed[at];
    if (line) time = line.time;
    return line ?? { time, level: 'error', message: text.slice(0, foreignLengthMax), fields: {} };
  });
}

async function* inOrder<Item>(items: readonly Item[]): AsyncGenerator<Item> {
  yield* items;
}

function viewOf({ at, level, message, fields }: LogLine): LogLineView {
  return logLineView(at, level, message, fields);
}

/** Hands everything on to `log`, and lets others watch. The last `linesMax` lines are remembered. */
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

/** One message that was said often may be said again after this. */
const restMs = 6000;

interface Said {
  /** How many lines may still follow at once. */
  left: number;
  /** Monotonic ms. */
  atMs: number;
  unsaid: number;
}

/**
 * Hands on what it is told, but not the same message without end: whoever can cause a line, at a door or
 * on a link, could push all others out of the log. What varies in a line is in its fields, so that there
 * are only as many messages as the code has.
 */
export function createBoundedLog(log: Log, clock: Clock): Log {
  const said = new Map<string, Said>();
  const write =
    (level: LogLevel) =>
    (message: string, fields: LogFields = {}) => {
      const nowMs = clock.now();
      const known = said.get(message) ?? { left: limits.logRepeatsMax, atMs: nowMs, unsaid: 0 };
      said.set(message, known);
      const rested = Math.floor((nowMs - known.atMs) / restMs);
      known.left = Math.min(limits.logRepeatsMax, known.left + rested);
      known.atMs += rested * restMs;
      if (known.left === 0) {
        known.unsaid += 1;
        return;
      }
      known.left -= 1;
      log[level](message, known.unsaid === 0 ? fields : { ...fields, unsaid: known.unsaid });
      known.unsaid = 0;
    };
  // Who wants to see these wants all of them.
  const debug = (message: string, fields?: LogFields) => log.debug(message, fields);
  return { debug, info: write('info'), warn: write('warn'), error: write('error') };
}
