/** A slab allocator for small regions. */

/** Larger regions get a dedicated buffer. */
export const slabUnitBytesMax = 32 << 10;

const slabBytesMax = 256 << 10;
/** An address fits in 32 bits: 20 for the slab number and 12 for the unit within the slab. */
const unitBits = 12;
const smallestUnitBytes = 16;

interface Slab {
  readonly bytes: Uint8Array;
  readonly unitBytes: number;
  /** A stack of free unit indices, of which the first `freeCount` are valid. */
  readonly free: Uint16Array;
  freeCount: number;
}

/**
 * Allocates small blocks from slabs of equally sized units, so that a million regions do not need a
 * million objects. Allocated blocks are zeroed.
 */
export class Slabs {
  #slabs: (Slab | null)[] = [];
  /** Numbers of released slabs, for reuse. */
  readonly #unused: number[] = [];
  /** The slabs that have free units, by unit size. */
  readonly #open = new Map<number, number[]>();
  #heldBytes = 0;

  /** The total size of all slabs, including free units. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Returns how much more system memory a block of this size would need. */
  growthFor(size: number): number {
    const unitBytes = unitBytesFor(size);
    return (this.#open.get(unitBytes)?.length ?? 0) > 0 ? 0 : slabBytesOf(unitBytes);
  }

  /** Allocates a block and returns its address. */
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

  release(address: number): void {
    const number = address >>> unitBits;
    const slab = this.#slabAt(number);
    const { bytes, unitBytes, free } = slab;
    const start = this.startOf(address);
    bytes.fill(0, start, start + unitBytes);
    free[slab.freeCount] = address & ((1 << unitBits) - 1);
    slab.freeCount += 1;
    const open = this.#open.get(unitBytes) ?? [];
    if (slab.freeCount === 1) open.push(number);
    // Keep the last slab of each size, or alternating frees and allocations would create a slab
    // each time.
    if (slab.freeCount < free.length || open.length === 1) return;
    open.splice(open.indexOf(number), 1);
    this.#slabs[number] = null;
    this.#unused.push(number);
    this.#heldBytes -= bytes.length;
  }

  /** Returns the slab buffer that contains the address. */
  bytesOf(address: number): Uint8Array {
    return this.#slabAt(address >>> unitBits).bytes;
  }

  startOf(address: number): number {
    return (address & ((1 << unitBits) - 1)) * this.#slabAt(address >>> unitBits).unitBytes;
  }

  #slabAt(number: number): Slab {
    const slab = this.#slabs[number];
    if (!slab) throw new Error('the slab was already released');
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

/** Rounds a size up to its size class: a power of two, or one of three sizes between two powers. */
export function unitBytesFor(size: number): number {
  const step = Math.max(smallestUnitBytes, 2 ** (29 - Math.clz32(Math.max(size - 1, 1))));
  return Math.max(1, Math.ceil(size / step)) * step;
}

function slabBytesOf(unitBytes: number): number {
  return Math.min(1 << unitBits, Math.floor(slabBytesMax / unitBytes)) * unitBytes;
}
