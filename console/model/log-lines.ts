/** Assembles streamed task output into a bounded, searchable list of styled lines. */
import type { LogEventView, StateEventView } from '../../src/client/client.ts';
import { afterLastCarriageReturn, parseLine, plain, type Segment, type Style } from './ansi.ts';
import { sanitise, size } from './format.ts';
import { endStates } from './task-query.ts';

export interface LogLine {
  /** Line number, which stays the same when older lines are dropped. */
  readonly number: number;
  readonly stream: 'stdout' | 'stderr' | 'note';
  readonly segments: readonly Segment[];
  /** The text without styles. */
  readonly text: string;
}

/** Number of lines retained in the browser. The full log can be downloaded. */
export const linesMax = 20_000;
/** An unterminated line is split at this length. */
const lineLengthMax = 8192;

/** A buffer of roughly the last `linesMax` lines of a log. A line may arrive in several chunks. */
export class LogLines {
  readonly lines: LogLine[] = [];
  /** Number of old lines that have been dropped. */
  dropped = 0;
  #open: Record<'stdout' | 'stderr', { text: string; style: Style }> = {
    stdout: { text: '', style: plain },
    stderr: { text: '', style: plain },
  };

  push(stream: 'stdout' | 'stderr', text: string): void {
    const open = this.#open[stream];
    const chunks = (open.text + text).split('\n');
    open.text = afterLastCarriageReturn(chunks.pop() ?? '');
    for (const chunk of chunks) this.#add(stream, chunk);
    while (open.text.length > lineLengthMax) {
      this.#add(stream, open.text.slice(0, lineLengthMax));
      open.text = open.text.slice(lineLengthMax);
    }
  }

  /** Completes any unterminated lines, so that later output starts on a new line. */
  flush(): void {
    for (const stream of ['stdout', 'stderr'] as const) {
      const open = this.#open[stream];
      if (open.text !== '') this.#add(stream, open.text);
      this.#open[stream] = { text: '', style: plain };
    }
  }

  /** Returns a copy of the lines, including unterminated ones. */
  includingPartial(): readonly LogLine[] {
    const open = (['stdout', 'stderr'] as const)
      .filter((stream) => this.#open[stream].text !== '')
      .map((stream, at) => {
        const { text, style } = this.#open[stream];
        return lineOf(this.dropped + this.lines.length + at, stream, text, style).line;
      });
    return [...this.lines, ...open];
  }

  /** Appends a status line that is not part of the task's output. */
  note(text: string): void {
    this.flush();
    this.#append({
      number: this.dropped + this.lines.length,
      stream: 'note',
      segments: [{ text, style: plain }],
      text,
    });
  }

  #add(stream: 'stdout' | 'stderr', raw: string): void {
    const open = this.#open[stream];
    const { line, style } = lineOf(this.dropped + this.lines.length, stream, raw, open.style);
    open.style = style;
    this.#append(line);
  }

  #append(line: LogLine): void {
    this.lines.push(line);
    // Drop lines in batches, because removing from the front shifts the whole array.
    if (this.lines.length < linesMax + linesMax / 10) return;
    this.dropped += this.lines.splice(0, this.lines.length - linesMax).length;
  }
}

function lineOf(
  number: number,
  stream: 'stdout' | 'stderr',
  raw: string,
  start: Style,
): { readonly line: LogLine; readonly style: Style } {
  const { segments, style } = parseLine(raw, start);
  const text = segments.map((segment) => segment.text).join('');
  return { line: { number, stream, segments, text }, style };
}

interface MarkedSegment extends Segment {
  readonly isHit: boolean;
}

/** Splits a line's segments at the boundaries of search matches. */
export function markHits(line: LogLine, search: string): readonly MarkedSegment[] {
  const word = search.toLowerCase();
  if (word === '') return line.segments.map((segment) => ({ ...segment, isHit: false }));
  const text = line.text.toLowerCase();
  const isHitAt = new Uint8Array(line.text.length);
  for (let at = text.indexOf(word); at >= 0; at = text.indexOf(word, at + word.length)) {
    isHitAt.fill(1, at, at + word.length);
  }
  const marked: MarkedSegment[] = [];
  let offset = 0;
  for (const { text: chunk, style } of line.segments) {
    for (let from = 0; from < chunk.length;) {
      const isHit = isHitAt[offset + from] === 1;
      let to = from + 1;
      while (to < chunk.length && (isHitAt[offset + to] === 1) === isHit) to += 1;
      marked.push({ text: chunk.slice(from, to), style, isHit });
      from = to;
    }
    offset += chunk.length;
  }
  return marked;
}

/** Counts the case-insensitive matches of `search`. */
export function countHits(lines: readonly LogLine[], search: string): number {
  const word = search.toLowerCase();
  if (word === '') return 0;
  let hits = 0;
  for (const line of lines) {
    const text = line.text.toLowerCase();
    for (let at = text.indexOf(word); at >= 0; at = text.indexOf(word, at + word.length)) hits += 1;
  }
  return hits;
}

/** A task's output interleaved with notes about its state changes. */
export class Transcript {
  readonly lines = new LogLines();
  readonly #seen = new Set<string>();
  #attempt = 0;
  #finalState: string | null = null;

  output(event: LogEventView, text: string): void {
    const key = `${event.attempt} ${event.stream}`;
    if (!this.#seen.has(key) && event.offset > 0) {
      this.lines.note(`${event.stream}: ${size(event.offset)} skipped; download the log to see it`);
    }
    this.#seen.add(key);
    if (this.#attempt !== 0 && event.attempt !== this.#attempt) {
      this.lines.note(`attempt ${event.attempt}`);
    }
    this.#attempt = event.attempt;
    this.lines.push(event.stream, text);
  }

  state({ state, node, reason }: StateEventView): void {
    const where = node === null ? '' : ` on ${sanitise(node)}`;
    const text = `${state}${where}${reason === null ? '' : `: ${sanitise(reason)}`}`;
    // The final state arrives before the last output, so hold it back until `end`.
    if (endStates.includes(state)) this.#finalState = text;
    else this.lines.note(text);
  }

  /** Call when all output has been received. */
  end(): void {
    if (this.#finalState === null) this.lines.flush();
    else this.lines.note(this.#finalState);
  }
}
