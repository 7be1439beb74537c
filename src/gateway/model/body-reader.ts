import type { Framing } from './http1.ts';

type State = 'size' | 'extension' | 'size-end' | 'data' | 'data-end' | 'trailer' | 'done';

/** Hexadecimal digits of a chunk's size: more are no number any more. */
const sizeDigitsMax = 13;
/** Extensions of one chunk, or all trailers: nobody needs them, and they are no way to say more. */
const asideBytesMax = 8192;
const cr = 13;
const lf = 10;

/**
 * Finds the end of a body in what comes of it. A chunked one passes as it is, so that each byte of what is
 * said about chunks is checked here: the next reader may be less strict.
 */
export class BodyReader {
  #state: State;
  /** Bytes that are still to come: of the body, or of the chunk. */
  #left: number;
  readonly #isChunked: boolean;
  #digits = 0;
  #aside = 0;
  /** Of the line of a trailer. */
  #lineLength = 0;
  #last = 0;

  constructor(framing: Framing) {
    this.#isChunked = framing.kind === 'chunked';
    this.#left = framing.kind === 'length' ? framing.bytes : Number.POSITIVE_INFINITY;
    if (this.#isChunked) this.#left = 0;
    this.#state = framing.kind === 'none' ? 'done' : this.#isChunked ? 'size' : 'data';
  }

  get isDone(): boolean {
    return this.#state === 'done';
  }

  /**
   * Returns where what belongs to the body ends in these bytes; -1: it is malformed.
   * @param payload called for each piece of what the body is about
   */
  read(bytes: Uint8Array, from: number, payload?: (piece: Uint8Array) => void): number {
    let at = from;
    while (at < bytes.length && this.#state !== 'done') {
      if (this.#state === 'data') {
        const end = Math.min(bytes.length, at + this.#left);
        payload?.(bytes.subarray(at, end));
        this.#left -= end - at;
        at = end;
        if (this.#left === 0) this.#state = this.#isChunked ? 'data-end' : 'done';
      } else {
        if (!this.#step(bytes[at] ?? 0)) return -1;
        at += 1;
      }
    }
    return at;
  }

  /** One byte of what is said about chunks. */
  #step(byte: number): boolean {
    const last = this.#last;
    this.#last = byte;
    switch (this.#state) {
      case 'size':
        return this.#size(byte);
      case 'extension':
        if (byte === cr) this.#state = 'size-end';
        return byte === cr || this.#isAside(byte);
      case 'size-end':
        this.#state = this.#left === 0 ? 'trailer' : 'data';
        this.#digits = 0;
        this.#aside = 0;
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
    if (this.#digits === 0) this.#left = 0;
    this.#left = this.#left * 16 + digit;
    this.#digits += 1;
    return this.#digits <= sizeDigitsMax;
  }

  #trailer(byte: number, last: number): boolean {
    if (last === cr) {
      if (byte !== lf) return false;
      if (this.#lineLength === 0) this.#state = 'done';
      this.#lineLength = 0;
      return true;
    }
    if (byte === cr) return true;
    this.#lineLength += 1;
    return this.#isAside(byte);
  }

  #isAside(byte: number): boolean {
    this.#aside += 1;
    return this.#aside <= asideBytesMax && (byte === 9 || (byte >= 32 && byte !== 127));
  }
}
