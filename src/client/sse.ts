/** Decodes server-sent events (`text/event-stream`, WHATWG HTML §9.2.6) with a bound on their size. */
import { createParser } from 'eventsource-parser';
import { MusterError } from '../lib/errors.ts';

export interface SseEvent {
  /** The event type, or `message` if the server sent none. */
  readonly event: string;
  readonly data: string;
  /** The ID of this event or of the latest event that had one. Empty if there was none. */
  readonly id: string;
}

/** A larger event ends the stream with an error. The largest log event is far smaller. */
const eventLengthMax = 16 << 20;

/** Decodes a stream whose chunks may be split at any byte. */
export class SseDecoder {
  readonly #decoder = new TextDecoder();
  readonly #events: SseEvent[] = [];
  #id = '';
  #endedWithCr = false;
  readonly #parser = createParser({
    maxBufferSize: eventLengthMax,
    onEvent: ({ event = 'message', data, id = this.#id }) => {
      this.#id = id;
      this.#events.push({ event, data, id });
    },
    onError: ({ type }) => {
      // The standard requires clients to ignore unknown and invalid fields.
      if (type !== 'max-buffer-size-exceeded') return;
      throw new MusterError('INTERNAL', 'the server sent an event that is too large', {
        details: `the limit is ${eventLengthMax} characters per event`,
      });
    },
  });

  /** Returns the events that this chunk completes. Throws INTERNAL if an event exceeds the limit. */
  push(chunk: Uint8Array): SseEvent[] {
    let text = this.#decoder.decode(chunk, { stream: true });
    if (text === '') return [];
    // The parser holds back a trailing CR until more input arrives, which would delay or lose the last
    // event. Complete it to CRLF now, and drop the real LF if one follows.
    if (this.#endedWithCr && text.startsWith('\n')) text = text.slice(1);
    this.#endedWithCr = text.endsWith('\r');
    this.#parser.feed(this.#endedWithCr ? `${text}\n` : text);
    return this.#events.splice(0);
  }
}

/** Yields the events of a response body as they arrive. */
export async function* readSse(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<SseEvent> {
  const decoder = new SseDecoder();
  for await (const chunk of chunks) yield* decoder.push(chunk);
}
