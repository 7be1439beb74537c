import { copyOf } from '../../lib/bytes.ts';
import { viewOf } from './frames.ts';

const firstHeldBytes = 256;
const empty: Uint8Array = new Uint8Array(0);
const emptyView = viewOf(empty);

/** What comes on one connection: given out in pieces of a known length, however it was cut on its way. */
export class Incoming {
  /** What came last, and how far it was read. */
  #chunk = empty;
  #chunkView = emptyView;
  #end = 0;
  #at = 0;
  /** The beginning of a piece that came in parts. */
  #held = empty;
  #heldLength = 0;
  /** Where the piece is that `take` has found, or whoever reads several in one. */
  bytes = empty;
  view = emptyView;
  start = 0;
  /** Bytes to throw away before anything else. */
  skipped = 0;

  /** Has a piece begun, and not ended? */
  get isPartial(): boolean {
    return this.#heldLength > 0 || this.skipped > 0;
  }

  /** What it keeps. */
  get keptBytes(): number {
    return this.#held.length + this.left;
  }

  /** How many bytes are there that were not read. */
  get left(): number {
    return this.#end - this.#at;
  }

  /** The next byte, if there is one. */
  get first(): number | undefined {
    return this.#chunk[this.#at];
  }

  /** @param length so much of the chunk came; @param view of the chunk */
  add(chunk: Uint8Array, length: number, view: DataView): void {
    if (this.left > 0) {
      const all = joined(this.rest(this.left), chunk.subarray(0, length));
      this.#replace(all, all.length, viewOf(all));
    } else this.#replace(chunk, length, view);
  }

  /** What came is somebody else's again: copies what was not read. */
  keep(): void {
    if (this.left === 0) this.#replace(empty, 0, emptyView);
    else {
      const kept = copyOf(this.#chunk, this.#at, this.#end);
      this.#replace(kept, kept.length, viewOf(kept));
    }
  }

  #replace(chunk: Uint8Array, length: number, view: DataView): void {
    this.#chunk = chunk;
    this.#chunkView = view;
    this.#end = length;
    this.#at = 0;
  }

  /** Throws away what is to be. False: more of that has to come. */
  skip(): boolean {
    const count = Math.min(this.left, this.skipped);
    this.skipped -= count;
    this.#at += count;
    return count > 0;
  }

  /** Finds so many bytes in one piece. False: keeps what there is. */
  take(count: number): boolean {
    if (this.#heldLength === 0 && this.left >= count) {
      this.bytes = this.#chunk;
      this.view = this.#chunkView;
      this.start = this.#at;
      this.#at += count;
      return true;
    }
    if (this.left === 0) return false;
    const taken = Math.min(this.left, count - this.#heldLength);
    const length = this.#heldLength + taken;
    if (length > this.#held.length) {
      const held = new Uint8Array(Math.min(count, Math.max(firstHeldBytes, length * 2)));
      held.set(this.#held.subarray(0, this.#heldLength));
      this.#held = held;
    }
    this.#held.set(this.rest(taken), this.#heldLength);
    this.#at += taken;
    this.#heldLength = length;
    if (length < count) return false;
    this.bytes = this.#held;
    this.view = viewOf(this.#held);
    this.start = 0;
    this.#held = empty;
    this.#heldLength = 0;
    return true;
  }

  /** Has a piece read that `take` has found before. */
  put(piece: Uint8Array): void {
    this.bytes = piece;
    this.view = viewOf(piece);
    this.start = 0;
  }

  /** As `take`, but they stay, and nothing is kept. */
  peek(count: number): boolean {
    if (this.isPartial || this.left < count) return false;
    this.bytes = this.#chunk;
    this.view = this.#chunkView;
    this.start = this.#at;
    return true;
  }

  /** At most so many of the bytes that were not read. They stay, until `pass`. */
  rest(count: number): Uint8Array {
    return this.#chunk.subarray(this.#at, Math.min(this.#at + count, this.#end));
  }

  pass(count: number): void {
    this.#at += count;
  }
}

const { copy }: { readonly copy: Buffer['copy'] } = Buffer.alloc(0);

/** As `set` with a `subarray`: to make such a view takes longer than to copy what is small. */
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
