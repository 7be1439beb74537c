/** What takes more is memory of its own. */
export const slabUnitBytesMax = 32 << 10;

const slabBytesMax = 256 << 10;
/** So that a place fits 32 bits: 20 for the slab, 12 for the unit in it. */
const unitBits = 12;
const smallestUnitBytes = 16;

interface Slab {
  readonly bytes: Uint8Array;
  readonly unitBytes: number;
  /** Units that are free: the first `freeCount` of them, the last one is given next. */
  readonly free: Uint16Array;
  freeCount: number;
}

/**
 * Small pieces of memory, cut out of larger ones of the same size each, so that a million of them do not cost
 * a million objects. Pieces are zero when they are given.
 */
export class Slabs {
  #slabs: (Slab | null)[] = [];
  /** Numbers of slabs that were given back. */
  readonly #unused: number[] = [];
  /** By size of their units, slabs that have free ones. */
  readonly #open = new Map<number, number[]>();
  #heldBytes = 0;

  /** What it has of the system, whether it was given out or not. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** What another piece of this size would take of the system. */
  growthFor(size: number): number {
    const unitBytes = unitBytesFor(size);
    return (this.#open.get(unitBytes)?.length ?? 0) > 0 ? 0 : slabBytesOf(unitBytes);
  }

  /** The place of a piece. */
  take(size: number): number {
    const unitBytes = unitBytesFor(size);
    const open = this.#open.get(unitBytes) ?? [];
    this.#open.set(unitBytes, open);
    const number = open.at(-1) ?? this.#add(unitBytes, open);
    const slab = this.#slabAt(number);
    slab.freeCount -= 1;
    if (slab.freeCount === 0) open.pop();
    return ((number << unitBits) | (slab.free[slab.freeCount] ?? 0)) >>> 0;
  }

  giveBack(place: number): void {
    const number = place >>> unitBits;
    const slab = this.#slabAt(number);
    const { bytes, unitBytes, free } = slab;
    const start = this.startOf(place);
    bytes.fill(0, start, start + unitBytes);
    free[slab.freeCount] = place & ((1 << unitBits) - 1);
    slab.freeCount += 1;
    const open = this.#open.get(unitBytes) ?? [];
    if (slab.freeCount === 1) open.push(number);
    // The last one stays: who frees one and takes one again would have the system do it each time.
    if (slab.freeCount < free.length || open.length === 1) return;
    open.splice(open.indexOf(number), 1);
    this.#slabs[number] = null;
    this.#unused.push(number);
    this.#heldBytes -= bytes.length;
  }

  /** The memory in which a place is. */
  bytesOf(place: number): Uint8Array {
    return this.#slabAt(place >>> unitBits).bytes;
  }

  startOf(place: number): number {
    return (place & ((1 << unitBits) - 1)) * this.#slabAt(place >>> unitBits).unitBytes;
  }

  #slabAt(number: number): Slab {
    const slab = this.#slabs[number];
    if (!slab) throw new Error('this place was given back');
    return slab;
  }

  #add(unitBytes: number, open: number[]): number {
    const bytes = new Uint8Array(slabBytesOf(unitBytes));
    const count = bytes.length / unitBytes;
    const free = Uint16Array.from({ length: count }, (_, index) => count - 1 - index);
    const number = this.#unused.pop() ?? this.#slabs.length;
    this.#slabs[number] = { bytes, unitBytes, free, freeCount: count };
    this.#heldBytes += bytes.length;
    open.push(number);
    return number;
  }
}

/** What a piece of this size takes: a power of two, or one of three sizes in between. */
export function unitBytesFor(size: number): number {
  const step = Math.max(smallestUnitBytes, 2 ** (29 - Math.clz32(Math.max(size - 1, 1))));
  return Math.max(1, Math.ceil(size / step)) * step;
}

function slabBytesOf(unitBytes: number): number {
  return Math.min(1 << unitBits, Math.floor(slabBytesMax / unitBytes)) * unitBytes;
}
