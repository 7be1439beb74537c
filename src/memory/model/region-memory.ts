import { memoryErrors } from './frames.ts';
import { Slabs, slabUnitBytesMax } from './slabs.ts';

/** Large regions are overwritten and copied in such pieces, lest others wait. */
const stepBytes = 1 << 20;
/** So much is copied at once. */
const movedAtOnceMax = 64 << 10;
/** Of what is wiped for somebody who needs it now, before others have their turn. */
const hurriedStepsMax = 16;
const firstSlots = 64;
const none = 0xffffffff;

/** What a region can be given: a place in the slabs, or memory of its own. */
export type Piece = number | Uint8Array | FarBytes;

/** A large region on its way to memory of another size. */
interface Move {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly length: number;
  copiedBytes: number;
  readonly waiting: (() => void)[];
}

/**
 * Where the bytes of regions are, by slot: small ones in slabs, large ones by themselves. They are zero at
 * first, and what was freed is wiped before it is given back.
 */
export class RegionMemory {
  /** Where all regions are; absent: in the memory of this process. */
  readonly #source: FarMemory | undefined;
  readonly #slabs = new Slabs();
  /** In a slab; `none`: it is a large one. */
  #places = new Uint32Array(firstSlots);
  readonly #large = new Map<number, Uint8Array>();
  readonly #far = new Map<number, FarBytes>();
  #largeBytes = 0;
  /** Freed, and not wiped from `doneBytes` on. */
  readonly #dying: { bytes: Uint8Array; doneBytes: number }[] = [];
  readonly #whenWiped: (() => void)[] = [];
  readonly #turns: (() => void)[] = [];
  /** Who waited for a region that is where it is to be. */
  readonly #moved: (() => void)[] = [];
  #hurriedSteps = 0;
  readonly #moves = new Map<number, Move>();

  constructor(source?: FarMemory) {
    this.#source = source;
  }

  /** Are they in memory that only a driver can reach? */
  get areFar(): boolean {
    return this.#source !== undefined;
  }

  /** What it has taken of the system. */
  get heldBytes(): number {
    return this.#slabs.heldBytes + this.#largeBytes;
  }

  /** What another region of this size would take of the system. */
  growthFor(size: number): number {
    return size > slabUnitBytesMax || this.areFar ? size : this.#slabs.growthFor(size);
  }

  /** For a region that is to `keep` it. Null: the system has said no. */
  take(size: number): Piece | null {
    if (this.#source) return this.#source.take(size);
    try {
      return size > slabUnitBytesMax ? new Uint8Array(size) : this.#slabs.take(size);
    } catch {
      return null;
    }
  }

  keep(slot: number, piece: Piece): void {
    if (slot >= this.#places.length) {
      const wider = new Uint32Array(this.#places.length * 2);
      wider.set(this.#places);
      this.#places = wider;
    }
    this.#places[slot] = typeof piece === 'number' ? piece : none;
    this.#large.delete(slot);
    if (typeof piece === 'number') return;
    this.#largeBytes += piece.length;
    if (!isFar(piece)) {
      this.#large.set(slot, piece);
      return;
    }
    // What it had was given back.
    this.#largeBytes -= this.farOf(slot)?.length ?? 0;
    this.#far.set(slot, piece);
  }

  /** Would it hold up others to give a region memory of another size at once? */
  isLong(slot: number, size: number, wanted: number): boolean {
    if (this.areFar || size === wanted || Math.min(size, wanted) <= movedAtOnceMax) return false;
    return this.movedTo(slot) !== wanted;
  }

  /** The size of the memory where a region has been copied to; 0: nowhere. */
  movedTo(slot: number): number {
    const move = this.#moveOf(slot);
    return move !== undefined && move.copiedBytes === move.length ? move.to.length : 0;
  }

  /** Of the region that is there now, not of one before it. */
  #moveOf(slot: number): Move | undefined {
    const move = this.#moves.size > 0 ? this.#moves.get(slot) : undefined;
    return move?.from === this.#large.get(slot) ? move : undefined;
  }

  /**
   * Copies a large region, while others have their turn, to where `resize` is to find it. Until then nobody
   * may write to it. The first who calls `whenMoved` has to resize it at once. False: the system has said no.
   */
  move(slot: number, size: number, wanted: number): boolean {
    const to = this.take(wanted);
    if (!(to instanceof Uint8Array)) return false;
    this.#forget(slot);
    this.#largeBytes += wanted;
    const length = Math.min(size, wanted);
    const from = this.bytesOf(slot);
    this.#moves.set(slot, { from, to, length, copiedBytes: 0, waiting: [] });
    return true;
  }

  isMoving(slot: number): boolean {
    const move = this.#moveOf(slot);
    return move !== undefined && move.copiedBytes < move.length;
  }

  whenMoved(slot: number, done: () => void): void {
    this.#moveOf(slot)?.waiting.push(done);
  }

  #stepMove(slot: number, move: Move): void {
    const { from, to, length, copiedBytes, waiting } = move;
    // It was freed meanwhile.
    if (this.#moveOf(slot) !== move) return this.#forget(slot);
    move.copiedBytes = Math.min(length, copiedBytes + stepBytes);
    to.set(from.subarray(copiedBytes, move.copiedBytes), copiedBytes);
    if (move.copiedBytes < length) return;
    waiting.shift()?.();
    // Whoever wanted that may have gone. If not, others have waited for it.
    if (this.#moves.get(slot) === move) this.#forget(slot);
    else this.#moved.push(...waiting);
  }

  /** Nobody wants a region to be there any more: who waits for it looks again. */
  #forget(slot: number): void {
    const move = this.#moves.get(slot);
    if (move === undefined) return;
    this.#moves.delete(slot);
    this.#dying.push({ bytes: move.to, doneBytes: 0 });
    this.#moved.push(...move.waiting);
  }

  /** Gives a region memory of another size, with what was in it. Returns 0, or a code of `memoryErrors`. */
  resize(slot: number, size: number, wanted: number): number {
    const far = this.farOf(slot);
    const move = this.#moveOf(slot);
    if (move && this.movedTo(slot) === wanted) {
      this.#moves.delete(slot);
      // `keep` counts it again.
      this.#largeBytes -= wanted;
      this.keep(slot, move.to);
      this.#discard(none, move.from);
      return 0;
    }
    const piece = this.take(wanted);
    if (piece === null) return memoryErrors.NOMEM;
    const length = Math.min(size, wanted);
    if (far !== null) {
      if (!isFar(piece)) return memoryErrors.NOMEM;
      const isCopied = piece.copy(far, length);
      if (isCopied) this.keep(slot, piece);
      (isCopied ? far : piece).free();
      return isCopied ? 0 : memoryErrors.CORRUPT;
    }
    const bytes = this.bytesOf(slot);
    const start = this.startOf(slot);
    const place = this.#places[slot] ?? none;
    this.keep(slot, piece);
    this.bytesOf(slot).set(bytes.subarray(start, start + length), this.startOf(slot));
    this.#discard(place, bytes);
    return 0;
  }

  free(slot: number): void {
    const far = this.farOf(slot);
    const large = this.#large.get(slot);
    this.#large.delete(slot);
    if (far === null) this.#discard(this.#places[slot] ?? none, large);
    else {
      this.#far.delete(slot);
      this.#largeBytes -= far.length;
      far.free();
    }
  }

  #discard(place: number, bytes: Uint8Array | undefined): void {
    if (place !== none) this.#slabs.giveBack(place);
    else if (bytes) this.#dying.push({ bytes, doneBytes: 0 });
  }

  /** Null: it is in the memory of this process. */
  farOf(slot: number): FarBytes | null {
    return this.#far.size === 0 ? null : (this.#far.get(slot) ?? null);
  }

  /** The memory in which the region is, from `startOf` on. Others may be in it, too. */
  bytesOf(slot: number): Uint8Array {
    const place = this.#places[slot] ?? none;
    const bytes = place === none ? this.#large.get(slot) : this.#slabs.bytesOf(place);
    if (!bytes) throw new Error('this region was freed');
    return bytes;
  }

  startOf(slot: number): number {
    const place = this.#places[slot] ?? none;
    return place === none ? 0 : this.#slabs.startOf(place);
  }

  /** Was something freed that is still to be wiped? */
  get isWiping(): boolean {
    return this.#dying.length > 0;
  }

  /** Calls back when more of what was freed may be had again. */
  whenWiped(done: () => void): void {
    this.#whenWiped.push(done);
  }

  /** Calls back when nobody else does something that takes long, however many want to. */
  whenTurn(done: () => void): void {
    this.#turns.push(done);
  }

  /** Is something to be done that takes long? */
  get isBusy(): boolean {
    const waiting = this.#moved.length + this.#whenWiped.length + this.#turns.length;
    return this.isWiping || this.#moves.size + waiting > 0;
  }

  /** Does a piece of it. False: that was all. */
  work(): boolean {
    this.#hurriedSteps = 0;
    const { length } = this.#dying;
    const [next] = this.#moves;
    if (next) this.#stepMove(...next);
    else this.#wipe();
    if (this.#dying.length < Math.max(1, length)) this.#moved.push(...this.#whenWiped.splice(0));
    for (const done of this.#moved.splice(0)) done();
    this.#turns.shift()?.();
    return this.isBusy;
  }

  /** Wipes a piece for somebody who needs it now. False: there is no more, or it is the turn of others. */
  hurry(): boolean {
    this.#hurriedSteps += 1;
    return this.#hurriedSteps <= hurriedStepsMax && this.#wipe();
  }

  #wipe(): boolean {
    const [dying] = this.#dying;
    if (dying === undefined) return false;
    const { bytes, doneBytes } = dying;
    dying.doneBytes = Math.min(bytes.length, doneBytes + stepBytes);
    bytes.fill(0, doneBytes, dying.doneBytes);
    if (dying.doneBytes < bytes.length) return true;
    this.#dying.shift();
    this.#largeBytes -= bytes.length;
    // Gives it back to the system now, not when somebody collects garbage.
    if (bytes.buffer instanceof ArrayBuffer) bytes.buffer.transfer(0);
    return true;
  }
}

function isFar(piece: Piece): piece is FarBytes {
  return typeof piece === 'object' && !(piece instanceof Uint8Array);
}

/** Bytes that only a driver can reach, such as those of a GPU. False: they are lost. */
export interface FarBytes {
  readonly length: number;
  /** Where they are, for the driver alone. */
  readonly address: bigint;
  /** Fills all of `into` with what is there from `offset` on. */
  read(offset: number, into: Uint8Array): boolean;
  write(offset: number, from: Uint8Array): boolean;
  /** Takes the first of those, which never leave the driver's memory. */
  copy(from: FarBytes, length: number): boolean;
  /** Wipes them, and gives them back. */
  free(): void;
}

export interface FarMemory {
  /** So many zeros; null: there is no room for them now. */
  take(size: number): FarBytes | null;
}
