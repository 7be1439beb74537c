/**
 * The backing storage of regions: allocation, resizing and wiping. Slow operations run in small
 * steps.
 */
import { memoryErrors } from './frames.ts';
import { Slabs, slabUnitBytesMax } from './slabs.ts';

/**
 * Large regions are wiped and copied in steps of this size, so that other clients are not blocked.
 */
const stepBytes = 1 << 20;
/** A resize copies up to this many bytes synchronously. */
const syncCopyBytesMax = 64 << 10;
/** The number of wipe steps that allocations may run synchronously between two calls of `work`. */
const syncWipeStepsMax = 16;
const firstSlots = 64;
const none = 0xffffffff;

/** Storage for one region: a slab address, a dedicated buffer or a device buffer. */
export type RegionStorage = number | Uint8Array | DeviceBuffer;

/** An incremental copy of a large region into a buffer of a different size. */
interface Move {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly length: number;
  copiedBytes: number;
  readonly waiting: (() => void)[];
}

/**
 * Holds the bytes of each region by slot: small regions in slabs and large ones in dedicated
 * buffers. New memory is zeroed, and freed memory is wiped before it is released.
 */
export class RegionMemory {
  /** The device that holds all regions. Undefined for host memory. */
  readonly #device: DeviceMemory | undefined;
  readonly #slabs = new Slabs();
  /** The slab address of each slot, or `none` if the region is not in a slab. */
  #slabAddresses = new Uint32Array(firstSlots);
  readonly #large = new Map<number, Uint8Array>();
  readonly #deviceBuffers = new Map<number, DeviceBuffer>();
  #largeBytes = 0;
  /** Freed buffers that still have to be wiped from `doneBytes` onwards. */
  readonly #wipeQueue: { bytes: Uint8Array; doneBytes: number }[] = [];
  readonly #whenWiped: (() => void)[] = [];
  readonly #slowOperations: (() => void)[] = [];
  /** Callbacks that were waiting for a wipe or a move and can now run. `work` calls them. */
  readonly #ready: (() => void)[] = [];
  #syncWipeSteps = 0;
  readonly #moves = new Map<number, Move>();

  constructor(source?: DeviceMemory) {
    this.#device = source;
  }

  /** Whether the regions are in device memory, which only a driver can access. */
  get isDeviceMemory(): boolean {
    return this.#device !== undefined;
  }

  /** The memory currently allocated from the system. */
  get heldBytes(): number {
    return this.#slabs.heldBytes + this.#largeBytes;
  }

  /** Returns how much more system memory a new region of this size would need. */
  growthFor(size: number): number {
    return size > slabUnitBytesMax || this.isDeviceMemory ? size : this.#slabs.growthFor(size);
  }

  /** Allocates storage to pass to `assign`. Returns null if the allocation fails. */
  take(size: number): RegionStorage | null {
    if (this.#device) return this.#device.take(size);
    try {
      return size > slabUnitBytesMax ? new Uint8Array(size) : this.#slabs.take(size);
    } catch {
      return null;
    }
  }

  assign(slot: number, storage: RegionStorage): void {
    if (slot >= this.#slabAddresses.length) {
      const wider = new Uint32Array(this.#slabAddresses.length * 2);
      wider.set(this.#slabAddresses);
      this.#slabAddresses = wider;
    }
    this.#slabAddresses[slot] = typeof storage === 'number' ? storage : none;
    this.#large.delete(slot);
    if (typeof storage === 'number') return;
    this.#largeBytes += storage.length;
    if (!isDeviceBuffer(storage)) {
      this.#large.set(slot, storage);
      return;
    }
    // The caller frees the slot's previous device buffer.
    this.#largeBytes -= this.deviceBufferOf(slot)?.length ?? 0;
    this.#deviceBuffers.set(slot, storage);
  }

  /**
   * Returns whether resizing from `size` to `newSize` synchronously would block other clients for
   * too long.
   */
  isSlowResize(slot: number, size: number, newSize: number): boolean {
    if (this.isDeviceMemory || size === newSize || Math.min(size, newSize) <= syncCopyBytesMax)
      return false;
    return this.movedTo(slot) !== newSize;
  }

  /**
   * Returns the size of the buffer into which the region has been fully copied, or 0 if there is
   * none.
   */
  movedTo(slot: number): number {
    const move = this.#moveOf(slot);
    return move !== undefined && move.copiedBytes === move.length ? move.to.length : 0;
  }

  /**
   * Returns the incremental copy that is resizing the region in this slot, if any. Ignores a copy
   * that was started for a previous region in the same slot.
   */
  #moveOf(slot: number): Move | undefined {
    const move = this.#moves.size > 0 ? this.#moves.get(slot) : undefined;
    return move?.from === this.#large.get(slot) ? move : undefined;
  }

  /**
   * Starts copying a large region incrementally into a new buffer, which `resize` then adopts. The
   * region must not be written in the meantime. The first `whenMoved` callback must call `resize`
   * synchronously. Returns false if the allocation fails.
   */
  move(slot: number, size: number, newSize: number): boolean {
    const to = this.take(newSize);
    if (!(to instanceof Uint8Array)) return false;
    this.#cancelMove(slot);
    this.#largeBytes += newSize;
    const length = Math.min(size, newSize);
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
    // The region was freed during the move.
    if (this.#moveOf(slot) !== move) return this.#cancelMove(slot);
    move.copiedBytes = Math.min(length, copiedBytes + stepBytes);
    to.set(from.subarray(copiedBytes, move.copiedBytes), copiedBytes);
    if (move.copiedBytes < length) return;
    waiting.shift()?.();
    // The first callback normally completes the resize, which removes the move. If its client has
    // disconnected, the move is still there and must be cancelled. In both cases, wake the other
    // waiters.
    if (this.#moves.get(slot) === move) this.#cancelMove(slot);
    else this.#ready.push(...waiting);
  }

  /** Cancels a move, queues its buffer for wiping, and lets its waiters retry. */
  #cancelMove(slot: number): void {
    const move = this.#moves.get(slot);
    if (move === undefined) return;
    this.#moves.delete(slot);
    this.#wipeQueue.push({ bytes: move.to, doneBytes: 0 });
    this.#ready.push(...move.waiting);
  }

  /**
   * Resizes a region's storage and preserves its content. Returns 0 or a code from `memoryErrors`.
   */
  resize(slot: number, size: number, newSize: number): number {
    const deviceBuffer = this.deviceBufferOf(slot);
    const move = this.#moveOf(slot);
    if (move && this.movedTo(slot) === newSize) {
      this.#moves.delete(slot);
      // Subtract the new buffer's size, which `move` added, because `assign` adds it again.
      this.#largeBytes -= newSize;
      this.assign(slot, move.to);
      this.#discard(none, move.from);
      return 0;
    }
    const storage = this.take(newSize);
    if (storage === null) return memoryErrors.NOMEM;
    const length = Math.min(size, newSize);
    if (deviceBuffer !== null) {
      if (!isDeviceBuffer(storage)) return memoryErrors.NOMEM;
      const isCopied = storage.copy(deviceBuffer, length);
      if (isCopied) this.assign(slot, storage);
      (isCopied ? deviceBuffer : storage).free();
      return isCopied ? 0 : memoryErrors.CORRUPT;
    }
    const bytes = this.bytesOf(slot);
    const start = this.startOf(slot);
    const slabAddress = this.#slabAddresses[slot] ?? none;
    this.assign(slot, storage);
    this.bytesOf(slot).set(bytes.subarray(start, start + length), this.startOf(slot));
    this.#discard(slabAddress, bytes);
    return 0;
  }

  free(slot: number): void {
    const deviceBuffer = this.deviceBufferOf(slot);
    const large = this.#large.get(slot);
    this.#large.delete(slot);
    if (deviceBuffer === null) this.#discard(this.#slabAddresses[slot] ?? none, large);
    else {
      this.#deviceBuffers.delete(slot);
      this.#largeBytes -= deviceBuffer.length;
      deviceBuffer.free();
    }
  }

  #discard(slabAddress: number, bytes: Uint8Array | undefined): void {
    if (slabAddress !== none) this.#slabs.release(slabAddress);
    else if (bytes) this.#wipeQueue.push({ bytes, doneBytes: 0 });
  }

  /** Returns the region's device buffer, or null if the region is in host memory. */
  deviceBufferOf(slot: number): DeviceBuffer | null {
    return this.#deviceBuffers.size === 0 ? null : (this.#deviceBuffers.get(slot) ?? null);
  }

  /**
   * Returns the buffer that contains the region at offset `startOf`. It may also contain other
   * regions.
   */
  bytesOf(slot: number): Uint8Array {
    const slabAddress = this.#slabAddresses[slot] ?? none;
    const bytes = slabAddress === none ? this.#large.get(slot) : this.#slabs.bytesOf(slabAddress);
    if (!bytes) throw new Error('this region was freed');
    return bytes;
  }

  startOf(slot: number): number {
    const slabAddress = this.#slabAddresses[slot] ?? none;
    return slabAddress === none ? 0 : this.#slabs.startOf(slabAddress);
  }

  /** Whether any freed memory is still waiting to be wiped. */
  get isWiping(): boolean {
    return this.#wipeQueue.length > 0;
  }

  /** Calls `done` when a freed buffer has been wiped and released. */
  whenWiped(done: () => void): void {
    this.#whenWiped.push(done);
  }

  /** Queues a slow operation. Each call of `work` runs at most one of them. */
  queueSlowOperation(done: () => void): void {
    this.#slowOperations.push(done);
  }

  /** Whether `work` has anything to do. */
  get isBusy(): boolean {
    const waiting = this.#ready.length + this.#whenWiped.length + this.#slowOperations.length;
    return this.isWiping || this.#moves.size + waiting > 0;
  }

  /** Runs one step of background work. Returns whether more remains. */
  work(): boolean {
    this.#syncWipeSteps = 0;
    const { length } = this.#wipeQueue;
    const [next] = this.#moves;
    if (next) this.#stepMove(...next);
    else this.#wipe();
    if (this.#wipeQueue.length < Math.max(1, length))
      this.#ready.push(...this.#whenWiped.splice(0));
    for (const done of this.#ready.splice(0)) done();
    this.#slowOperations.shift()?.();
    return this.isBusy;
  }

  /**
   * Runs one wipe step for a waiting allocation. Returns false if nothing is left or the step
   * budget is used up.
   */
  wipeNow(): boolean {
    this.#syncWipeSteps += 1;
    return this.#syncWipeSteps <= syncWipeStepsMax && this.#wipe();
  }

  #wipe(): boolean {
    const [pending] = this.#wipeQueue;
    if (pending === undefined) return false;
    const { bytes, doneBytes } = pending;
    pending.doneBytes = Math.min(bytes.length, doneBytes + stepBytes);
    bytes.fill(0, doneBytes, pending.doneBytes);
    if (pending.doneBytes < bytes.length) return true;
    this.#wipeQueue.shift();
    this.#largeBytes -= bytes.length;
    // Release the memory now instead of at the next garbage collection.
    if (bytes.buffer instanceof ArrayBuffer) bytes.buffer.transfer(0);
    return true;
  }
}

function isDeviceBuffer(storage: RegionStorage): storage is DeviceBuffer {
  return typeof storage === 'object' && !(storage instanceof Uint8Array);
}

/**
 * A buffer that only a driver can access, such as GPU memory. Methods return false if the content
 * is lost.
 */
export interface DeviceBuffer {
  readonly length: number;
  /** The device address. It is only meaningful to the driver. */
  readonly address: bigint;
  /** Fills `into` with the bytes at `offset`. */
  read(offset: number, into: Uint8Array): boolean;
  write(offset: number, from: Uint8Array): boolean;
  /** Copies the first `length` bytes of `from` within the device. */
  copy(from: DeviceBuffer, length: number): boolean;
  /** Wipes and releases the buffer. */
  free(): void;
}

export interface DeviceMemory {
  /** Allocates a zeroed buffer. Returns null if there is not enough free memory. */
  take(size: number): DeviceBuffer | null;
}
