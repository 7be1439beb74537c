/** The output buffers of memory protocol connections. */
import { copyOf } from '../../../lib/bytes.ts';
import { defaultErrorTexts } from './errors.ts';
import {
  commands,
  encodeErrorPayload,
  type Header,
  headerBytes,
  memoryErrors,
  viewOf,
  writeHeader,
} from './frames.ts';
import { copyBytes, joined } from './incoming.ts';
import type { RequestStats } from './request-stats.ts';

/**
 * Responses are coalesced up to this size. It is also the size limit for the response to a BATCH.
 */
export const responseBufferBytesMax = 1 << 20;
/**
 * Extra capacity in the response buffer. After a BATCH reaches the size limit, its remaining
 * requests still produce responses that carry no data, such as errors.
 */
const spareBytes = 1 << 20;
const empty: Uint8Array = new Uint8Array(0);

/**
 * Coalesces responses into one socket write. All sessions share one buffer, so a session must flush
 * it before returning to the event loop.
 */
export class ResponseBuffer {
  readonly bytes = new Uint8Array(responseBufferBytesMax + spareBytes);
  readonly view = viewOf(this.bytes);
  length = 0;
  /** Offset of the last response. */
  lastStart = 0;

  hasRoomFor(length: number): boolean {
    return this.length + length <= this.bytes.length;
  }

  /** Appends a response header that echoes the request's version, handle and request id. */
  putHeader({ version, handle, requestId }: Header, command: number, size: number): void {
    this.lastStart = this.length;
    const response = { version, command, flags: 0, handle, size, requestId };
    writeHeader(this.view, this.length, response);
    this.length += headerBytes;
  }

  /** Appends `length` bytes of `bytes`, starting at `start`. */
  put(bytes: Uint8Array, start = 0, length = bytes.length): void {
    copyBytes(bytes, start, length, this.bytes, this.length);
    this.length += length;
  }

  /** Removes the responses from offset `start` onwards and returns a copy of them. */
  takeFrom(start: number): Uint8Array {
    const taken = copyOf(this.bytes, start, this.length);
    this.length = start;
    return taken;
  }
}

/** The output of one connection. Buffers the bytes that the socket does not accept. */
export class Outgoing {
  readonly responses: ResponseBuffer;
  /** See `MemoryTransport`. */
  readonly #wire: { write(bytes: Uint8Array, length: number): number };
  readonly #stats: RequestStats | undefined;
  #unsent = empty;
  /** Whether responses are being collected into the response to a BATCH. */
  isInBatch = false;

  constructor(
    answers: ResponseBuffer,
    wire: { write(bytes: Uint8Array, length: number): number },
    stats?: RequestStats,
  ) {
    this.responses = answers;
    this.#stats = stats;
    this.#wire = wire;
  }

  get unsentBytes(): number {
    return this.#unsent.length;
  }

  /** Whether the socket is applying backpressure. */
  get hasBackpressure(): boolean {
    return this.#unsent.length > 0;
  }

  /** Call when the socket is writable again. */
  drained(): void {
    const unsent = this.#unsent;
    this.#unsent = empty;
    this.send(unsent);
  }

  /** Sends a response whose payload is `length` bytes of `bytes`, starting at `start`. */
  respond(
    head: Header,
    bytes: Uint8Array,
    command: number = commands.OK,
    start = 0,
    length = bytes.length,
  ): void {
    const { responses: answers } = this;
    if (!this.canRespond(head, length)) return;
    this.reserve(headerBytes + length);
    answers.putHeader(head, command, length);
    if (length === 0) return;
    if (headerBytes + length > answers.bytes.length) {
      this.flush();
      this.send(bytes);
      return;
    }
    answers.put(bytes, start, length);
  }

  /**
   * If a payload of this length does not fit in the current batch, sends an error and returns
   * false.
   */
  canRespond(head: Header, length: number): boolean {
    if (!this.isInBatch || this.responses.length + length <= responseBufferBytesMax) return true;
    this.respondError(
      head,
      memoryErrors.OVERFLOW,
      'the responses to a BATCH may total at most 1 MiB',
    );
    return false;
  }

  /** Sends an ERROR response. Version 1 cannot carry the code or the text. */
  respondError(head: Header, code: number, text = defaultErrorTexts[code] ?? ''): void {
    this.#stats?.countError(code);
    const payload = head.version === 1 ? empty : encodeErrorPayload({ code, text });
    this.reserve(headerBytes + payload.length);
    this.responses.putHeader(head, commands.ERROR, payload.length);
    this.responses.put(payload);
  }

  /** Sends all responses that `respondToAll` produces as the payload of one response. */
  batch(head: Header, respondToAll: () => void): void {
    const { responses: answers } = this;
    // Reserve the whole buffer, so that nothing is flushed before the total size is known.
    this.reserve(answers.bytes.length);
    const from = answers.length;
    answers.length += headerBytes;
    this.isInBatch = true;
    respondToAll();
    this.isInBatch = false;
    const { length } = answers;
    answers.length = from;
    answers.putHeader(head, commands.OK, length - from - headerBytes);
    answers.length = length;
  }

  /** Flushes the response buffer if it has less than `length` bytes free. */
  reserve(length: number): void {
    if (!this.isInBatch && !this.responses.hasRoomFor(length)) this.flush();
  }

  flush(): void {
    const { bytes, length } = this.responses;
    if (length === 0) return;
    this.responses.length = 0;
    this.send(bytes, length);
  }

  /** Writes directly, bypassing the response buffer. Call `flush` first. */
  send(bytes: Uint8Array, length = bytes.length): void {
    if (length === 0) return;
    if (this.#unsent.length > 0) {
      this.#unsent = joined(this.#unsent, bytes.subarray(0, length));
      return;
    }
    const taken = this.#wire.write(bytes, length);
    if (taken < length) this.#unsent = copyOf(bytes, taken, length);
  }
}
