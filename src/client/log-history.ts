/** Reads the output of many attempts as one sequence of lines, ordered by time. */

import type { OutputStreamName } from '../core/tasks/api/logs.ts';
import type { FollowedEvent } from './follow.ts';
import type { MusterClient } from './muster-client.ts';

/** One or more lines of a stream that share a time. */
export interface TimedLines {
  /** In ms since 1970. */
  readonly at: number;
  readonly stream: OutputStreamName;
  /** Only the last line of a stream, or a very long line, lacks its newline. */
  readonly bytes: Buffer;
}

const lineFeed = 10;
const lineBytesMax = 64 << 10;

/** Joins the chunks of one stream, so that lines from different sources are never interleaved. */
export class LineBuffer {
  #rest: TimedLines | undefined;

  push({ stream, bytes: chunk, time }: FollowedEvent & { type: 'log' }): TimedLines[] {
    const at = time === undefined ? (this.#rest?.at ?? 0) : Date.parse(time);
    const bytes = Buffer.concat([this.#rest?.bytes ?? Buffer.alloc(0), chunk]);
    const lineEnd = bytes.lastIndexOf(lineFeed) + 1;
    const end = bytes.length - lineEnd > lineBytesMax ? bytes.length : lineEnd;
    this.#rest = { at, stream, bytes: bytes.subarray(end) };
    return end === 0 ? [] : [{ at, stream, bytes: bytes.subarray(0, end) }];
  }

  flush(): TimedLines[] {
    const rest = this.#rest;
    this.#rest = undefined;
    return rest?.bytes.length ? [rest] : [];
  }
}

export function splitLines<Lines extends TimedLines>(lines: Lines): Lines[] {
  const texts = lines.bytes.toString('latin1').match(/[^\n]*\n|[^\n]+/g) ?? [];
  return texts.map((text) => ({ ...lines, bytes: Buffer.from(text, 'latin1') }));
}

export interface StreamQuery {
  readonly taskId: string;
  readonly attempt: number;
  readonly stream: OutputStreamName;
  readonly since: Date;
  /** Receives the byte range of each chunk. */
  onChunk(this: void, startBytes: number, endBytes: number): void;
}

/** Yields what one stream of one attempt contains now. */
export async function* readLines(
  client: MusterClient,
  { taskId, onChunk, ...query }: StreamQuery & { readonly tailBytes?: number },
): AsyncGenerator<TimedLines> {
  const buffer = new LineBuffer();
  for await (const event of client.followLog(taskId, { ...query, follow: false })) {
    if (event.type !== 'log') continue;
    onChunk(event.offset, event.offset + event.bytes.length);
    yield* buffer.push(event);
  }
  yield* buffer.flush();
}

/** The size of the first read from the end of a stream. */
export const firstTailBytes = 64 << 10;

/**
 * Estimates how many bytes hold `wanted` lines, after a tail of `tailBytes` held only `found`. The growth is
 * limited, because earlier lines may be much shorter.
 */
export function nextTailBytes(tailBytes: number, found: number, wanted: number): number {
  const factor = found <= 1 ? 4 : (1.1 * wanted) / found;
  return Math.ceil(tailBytes * Math.min(32, Math.max(1.5, factor)));
}

/** Returns the last `count` lines of a stream, one per item. */
export async function readLastLines(
  client: MusterClient,
  query: StreamQuery,
  count: number,
): Promise<TimedLines[]> {
  for (let tailBytes = firstTailBytes; ;) {
    const parts = await Array.fromAsync(readLines(client, { ...query, tailBytes }));
    const lines = parts.flatMap(splitLines);
    // One more line than requested shows that the first of them is complete.
    if (lines.length > count) return lines.slice(lines.length - count);
    if (parts.reduce((sum, { bytes }) => sum + bytes.length, 0) < tailBytes) return lines;
    tailBytes = nextTailBytes(tailBytes, lines.length, count);
  }
}

/** A sequence that is ordered by time. */
export interface TimedSource<Item> {
  /** No item is older than this, so the source need not be read before. */
  readonly startsAt: number;
  readonly items: AsyncIterator<Item> | Iterator<Item>;
}

/** Merges sources. Of items with equal times, those of earlier sources come first. */
export async function* mergeByTime<Item extends { readonly at: number }>(
  sources: readonly TimedSource<Item>[],
): AsyncGenerator<Item> {
  const heads = new Map<TimedSource<Item>, Item | undefined>(
    sources.map((source) => [source, undefined]),
  );
  const timeOf = (source: TimedSource<Item>) => heads.get(source)?.at ?? source.startsAt;
  while (heads.size > 0) {
    const source = [...heads.keys()].reduce((a, b) => (timeOf(b) < timeOf(a) ? b : a));
    const head = heads.get(source);
    if (head !== undefined) yield head;
    const next = await source.items.next();
    if (next.done) heads.delete(source);
    else heads.set(source, next.value);
  }
}
