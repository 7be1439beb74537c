/**
 * A state machine that finds the end of an HTTP/1.1 message body.
 *
 * A body that is not chunked goes from `data` to `done`. Each chunk passes through `size`, an
 * optional `extension`, `size-end`, `data` and `data-end`. A chunk of size 0 leads from `size-end`
 * to `trailer` and then to `done`. The reader never consumes bytes beyond the end of the body.
 */
import type { Framing } from './http1.ts';

type State = 'size' | 'extension' | 'size-end' | 'data' | 'data-end' | 'trailer' | 'done';

/** Maximum hexadecimal digits in a chunk size. More digits could exceed a safe integer. */
const sizeDigitsMax = 13;
/**
 * Size limit for the extensions of one chunk, and for all trailers, so that they cannot carry bulk
 * data.
 */
const metadataBytesMax = 8192;
const token = "[!#$%&'*+.^_`|~0-9A-Za-z-]+";
const quotedString = String.raw`"(?:[^"\\]|\\.)*"`;
/**
 * The extensions of a chunk, after the first semicolon. With an unterminated quoted string, some parsers
 * would not end the line where this one does.
 */
const extensionLine = new RegExp(`^(?:${token}(?:=(?:${token}|${quotedString}))?(?:;(?!$)|$))+$`);
/** The start of a trailer field. Fields that affect framing or the connection are not allowed there. */
const trailerLine = new RegExp(
  `^(?!(?:content-length|transfer-encoding|(?:proxy-)?connection|upgrade):)${token}:`,
  'i',
);
const cr = 13;
const lf = 10;

/**
 * Finds the end of a body in a byte stream. Chunked bodies are forwarded unchanged, so every byte
 * of the chunk framing is validated here: the next parser may be less strict.
 */
export class BodyReader {
  #state: State;
  /** Bytes remaining in the body or in the current chunk. */
  #remaining: number;
  readonly #isChunked: boolean;
  #digits = 0;
  #metadataBytes = 0;
  /** The current trailer line, or the extensions of the current chunk. */
  #line = '';
  #last = 0;
  #trailerLines = '';
  readonly #acceptsBareLf: boolean;

  /** @param acceptsBareLf Only for a body whose payload is forwarded without its framing. */
  constructor(framing: Framing, acceptsBareLf = false) {
    this.#acceptsBareLf = acceptsBareLf;
    this.#isChunked = framing.kind === 'chunked';
    this.#remaining = framing.kind === 'length' ? framing.bytes : Number.POSITIVE_INFINITY;
    if (this.#isChunked) this.#remaining = 0;
    this.#state = framing.kind === 'none' ? 'done' : this.#isChunked ? 'size' : 'data';
  }

  get isDone(): boolean {
    return this.#state === 'done';
  }

  /** The trailer fields, each preceded by CRLF. */
  get trailerLines(): string {
    return this.#trailerLines;
  }

  /**
   * Consumes `bytes` starting at `from`. Returns the offset after the last byte that belongs to the
   * body, or -1 if the body is malformed.
   * @param payload Called with each slice of payload, without chunk framing.
   */
  read(bytes: Uint8Array, from: number, payload?: (chunk: Uint8Array) => void): number {
    let at = from;
    while (at < bytes.length && this.#state !== 'done') {
      if (this.#state === 'data') {
        const end = Math.min(bytes.length, at + this.#remaining);
        payload?.(bytes.subarray(at, end));
        this.#remaining -= end - at;
        at = end;
        if (this.#remaining === 0) this.#state = this.#isChunked ? 'data-end' : 'done';
      } else {
        const byte = bytes[at] ?? 0;
        const lacksCr = this.#acceptsBareLf && byte === lf && this.#last !== cr;
        if ((lacksCr && !this.#step(cr)) || !this.#step(byte)) return -1;
        at += 1;
      }
    }
    return at;
  }

  /** Consumes one byte of chunk framing. Returns false if the byte is invalid. */
  #step(byte: number): boolean {
    const last = this.#last;
    this.#last = byte;
    switch (this.#state) {
      case 'size':
        return this.#size(byte);
      case 'extension':
        if (byte !== cr) return this.#acceptMetadata(byte);
        this.#state = 'size-end';
        return extensionLine.test(this.#line);
      case 'size-end':
        this.#state = this.#remaining === 0 ? 'trailer' : 'data';
        this.#digits = 0;
        this.#metadataBytes = 0;
        this.#line = '';
        return byte === lf;
      case 'data-end':
        if (byte === lf) this.#state = 'size';
        return byte === lf ? last === cr : byte === cr && last !== cr;
      default:
        return this.#trailer(byte, last);
    }
  }

  #size(byte: number): boolean {
    const digit = Number.parseInt(String.fromCharCode(byte), 16);
    if (Number.isNaN(digit)) {
      this.#state = byte === cr ? 'size-end' : 'extension';
      return this.#digits > 0 && (byte === cr || byte === 0x3b);
    }
    if (this.#digits === 0) this.#remaining = 0;
    this.#remaining = this.#remaining * 16 + digit;
    this.#digits += 1;
    return this.#digits <= sizeDigitsMax;
  }

  #trailer(byte: number, last: number): boolean {
    if (last === cr) {
      if (byte !== lf) return false;
      if (this.#line === '') this.#state = 'done';
      else this.#trailerLines += `\r\n${this.#line}`;
      this.#line = '';
      return true;
    }
    if (byte === cr) return this.#line === '' || trailerLine.test(this.#line);
    return this.#acceptMetadata(byte);
  }

  #acceptMetadata(byte: number): boolean {
    this.#metadataBytes += 1;
    this.#line += String.fromCharCode(byte);
    return this.#metadataBytes <= metadataBytesMax && (byte === 9 || (byte >= 32 && byte !== 127));
  }
}
