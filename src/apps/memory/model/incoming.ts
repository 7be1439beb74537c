/** The input buffer of a memory protocol connection. */
import { copyOf } from '../../../lib/bytes.ts';
import { viewOf } from './frames.ts';

const firstHeldBytes = 256;
const empty: Uint8Array = new Uint8Array(0);
const emptyView = viewOf(empty);

/**
 * Returns the input of one connection in slices of a requested length, regardless of how it was
 * split into chunks.
 */
export class Incoming {
  /** The current chunk. `#at` is the read position in it. */
  #chunk = empty;
  #chunkView = emptyView;
  #end = 0;
  #at = 0;
  /** Whether `#chunk` is the caller's buffer, as opposed to a copy. */
  #isBorrowed = false;
  /**
   * Copies of the chunks that arrived before `#chunk` was read. A paused socket still delivers its whole
   * receive buffer when the client resets it, so joining the chunks would take quadratic time and memory.
   */
  readonly #queued: Uint8Array[] = [];
  #queuedBytes = 0;
  /** The start of a slice that spans several chunks. */
  #partial = empty;
  #partialBytes = 0;
  /** `bytes`, `view` and `start` locate the slice that `take`, `peek` or `put` last selected. */
  bytes = empty;
  view = emptyView;
  start = 0;
  /** The number of bytes to discard before reading anything else. */
  skipped = 0;

  /** Whether a slice is incomplete or bytes remain to be discarded. */
  get isPartial(): boolean {
    return this.#partialBytes > 0 || this.skipped > 0;
  }

  /** The number of bytes that this buffer holds. */
  get bufferedBytes(): number {
    return this.#partial.length + this.unreadBytes + this.#queuedBytes;
  }

  /** The number of unread bytes in the current chunk. */
  get unreadBytes(): number {
    return this.#end - this.#at;
  }

  /** The next unread byte, if there is one. */
  get first(): number | undefined {
    return this.#chunk[this.#at];
  }

  /** Adds the first `length` bytes of `chunk`. `view` must be a view of `chunk`. */
  add(chunk: Uint8Array, length: number, view: DataView): void {
    if (this.unreadBytes > 0 || this.#queued.length > 0) {
      this.#queued.push(copyOf(chunk, 0, length));
      this.#queuedBytes += length;
      return;
    }
    this.#replace(chunk, length, view);
    this.#isBorrowed = true;
  }

  /** Moves on to the next chunk. Returns false if the current one has unread bytes or is the last. */
  nextChunk(): boolean {
    const next = this.unreadBytes === 0 ? this.#queued.shift() : undefined;
    if (next === undefined) return false;
    this.#queuedBytes -= next.length;
    this.#replace(next, next.length, viewOf(next));
    return true;
  }

  /** Copies the unread bytes, so that the caller can reuse the chunk's buffer. */
  keep(): void {
    if (this.unreadBytes === 0) this.#replace(empty, 0, emptyView);
    else if (this.#isBorrowed) {
      const unread = copyOf(this.#chunk, this.#at, this.#end);
      this.#replace(unread, unread.length, viewOf(unread));
    }
  }

  #replace(chunk: Uint8Array, length: number, view: DataView): void {
    this.#chunk = chunk;
    this.#chunkView = view;
    this.#isBorrowed = false;
    this.#end = length;
    this.#at = 0;
  }

  /** Discards up to `skipped` bytes. Returns whether any were discarded. */
  skip(): boolean {
    const count = Math.min(this.unreadBytes, this.skipped);
    this.skipped -= count;
    this.#at += count;
    return count > 0;
  }

  /**
   * Selects the next `count` bytes as one contiguous slice. If fewer are available, buffers them
   * and returns false.
   */
  take(count: number): boolean {
    if (this.#partialBytes === 0 && this.unreadBytes >= count) {
      this.bytes = this.#chunk;
      this.view = this.#chunkView;
      this.start = this.#at;
      this.#at += count;
      return true;
    }
    if (this.unreadBytes === 0) return false;
    const taken = Math.min(this.unreadBytes, count - this.#partialBytes);
    const length = this.#partialBytes + taken;
    if (length > this.#partial.length) {
      const held = new Uint8Array(Math.min(count, Math.max(firstHeldBytes, length * 2)));
      held.set(this.#partial.subarray(0, this.#partialBytes));
      this.#partial = held;
    }
    this.#partial.set(this.peekUpTo(taken), this.#partialBytes);
    this.#at += taken;
    this.#partialBytes = length;
    if (length < count) return false;
    this.bytes = this.#partial;
    this.view = viewOf(this.#partial);
    this.start = 0;
    this.#partial = empty;
    this.#partialBytes = 0;
    return true;
  }

  /** Selects a slice that `take` returned earlier, so that it is read again. */
  put(slice: Uint8Array): void {
    this.bytes = slice;
    this.view = viewOf(slice);
    this.start = 0;
  }

  /** Like `take`, but does not consume or buffer anything. */
  peek(count: number): boolean {
    if (this.isPartial || this.unreadBytes < count) return false;
    this.bytes = this.#chunk;
    this.view = this.#chunkView;
    this.start = this.#at;
    return true;
  }

  /** Returns up to `count` unread bytes. They remain unread until `consume` is called. */
  peekUpTo(count: number): Uint8Array {
    return this.#chunk.subarray(this.#at, Math.min(this.#at + count, this.#end));
  }

  consume(count: number): void {
    this.#at += count;
  }
}

const { copy }: { readonly copy: Buffer['copy'] } = Buffer.alloc(0);

/**
 * Equivalent to `set` with a `subarray`, but faster for small copies because it creates no view.
 */
export function copyBytes(
  from: Uint8Array,
  start: number,
  length: number,
  to: Uint8Array,
  at: number,
): void {
  copy.call(from, to, at, start, start + length);
}

export function joined(first: Uint8Array, second: Uint8Array): Uint8Array {
  const all = new Uint8Array(first.length + second.length);
  all.set(first);
  all.set(second, first.length);
  return all;
}
