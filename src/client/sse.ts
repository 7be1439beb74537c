import { MusterError } from '../lib/errors.ts';

/** One server-sent event. */
export interface SseEvent {
  /** Its type; `message` when the server named none. */
  readonly event: string;
  readonly data: string;
  /** The last id the server gave, here or with an earlier event; empty when none. */
  readonly id: string;
}

/** An event larger than this ends the stream with an error; the largest log event is far below. */
const eventLengthMax = 16 << 20;

/** Reads `text/event-stream` (WHATWG HTML, 9.2.6) from chunks cut anywhere. */
export class SseDecoder {
  readonly #decoder = new TextDecoder();
  /** The line that is not complete yet. */
  #rest = '';
  /** The last line ended in CR at the end of a chunk: an LF that follows belongs to it. */
  #afterReturn = false;
  #event = '';
  #data: string[] = [];
  #dataLength = 0;
  #id = '';

  /** The events completed by this chunk. Throws INTERNAL when an event grows past the bound. */
  push(chunk: Uint8Array): SseEvent[] {
    let text = this.#decoder.decode(chunk, { stream: true });
    if (text === '') return [];
    if (this.#afterReturn && text.startsWith('\n')) text = text.slice(1);
    this.#afterReturn = text.endsWith('\r');
    const lines = text.split(/\r\n|\n|\r/);
    lines[0] = this.#rest + (lines[0] ?? '');
    this.#rest = lines.pop() ?? '';
    const events: SseEvent[] = [];
    for (const line of lines) {
      const event = this.#take(line);
      if (event) events.push(event);
    }
    if (this.#rest.length + this.#dataLength > eventLengthMax) {
      throw new MusterError('INTERNAL', 'the server sent an event that is too large', {
        details: `an event may have ${eventLengthMax} characters`,
      });
    }
    return events;
  }

  #take(line: string): SseEvent | undefined {
    if (line === '') return this.#dispatch();
    const colon = line.indexOf(':');
    const field = colon < 0 ? line : line.slice(0, colon);
    const raw = colon < 0 ? '' : line.slice(colon + 1);
    const value = raw.startsWith(' ') ? raw.slice(1) : raw;
    if (field === 'data') {
      this.#data.push(value);
      this.#dataLength += value.length;
    } else if (field === 'event') this.#event = value;
    else if (field === 'id' && !value.includes('\0')) this.#id = value;
    return undefined;
  }

  #dispatch(): SseEvent | undefined {
    const data = this.#data;
    const event = this.#event || 'message';
    this.#data = [];
    this.#dataLength = 0;
    this.#event = '';
    return data.length === 0 ? undefined : { event, data: data.join('\n'), id: this.#id };
  }
}

/** The events of a response body, as they come. */
export async function* readSse(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<SseEvent> {
  const decoder = new SseDecoder();
  for await (const chunk of chunks) yield* decoder.push(chunk);
}
