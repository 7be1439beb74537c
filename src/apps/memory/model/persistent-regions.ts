/**
 * Tracks which regions are persistent and which of their changes still have to be written to disk.
 */
import { copyOf } from '../../../lib/bytes.ts';
import type { RegionInfo } from './frames.ts';
import type { PersistedRegionTable } from './region-table.ts';

/** Persistent regions are stored in chunks of this size. */
export const storedChunkBytes = 16 << 10;
/** A special chunk index, which means that a region's metadata has changed rather than its data. */
const metadataChunk = -1;

/** The stored metadata of a region. */
export interface StoredRegion extends Pick<RegionInfo, 'size' | 'lease' | 'seconds' | 'label'> {
  readonly key: number;
  readonly owner: string;
  readonly grants: readonly (readonly [grantee: string, rights: number])[];
}

/** A change to write: a region's metadata or one chunk of its data. */
export type StoredChange =
  | {
      readonly kind: 'region';
      readonly region: StoredRegion;
      /** Stored data beyond this offset must be deleted, because the region was truncated. */
      readonly keptBytes: number;
    }
  | {
      readonly kind: 'piece';
      readonly key: number;
      readonly piece: number;
      readonly bytes: Uint8Array;
    };

interface DirtyChunk {
  readonly key: number;
  readonly piece: number;
  /** Callbacks to call once this entry and all earlier ones are stored. */
  readonly waiting: ((code: number) => void)[];
}

/** The queue of dirty chunks. Each chunk appears once, in the order of its first change. */
class RegionChanges {
  readonly #dirty = new Map<string, DirtyChunk>();
  #last: DirtyChunk | null = null;
  /** The last entry of the batch that is being written. */
  #lastWriting: DirtyChunk | null = null;
  /** The number of queued entries and entries being written, by region key. */
  readonly #unstored = new Map<number, number>();
  #count = 0;
  /** Called when the queue becomes non-empty. */
  onDue: () => void = () => {};

  /** The total number of changes so far. */
  get count(): number {
    return this.#count;
  }

  add(key: number, piece: number): void {
    this.#count += 1;
    const id = `${key}/${piece}`;
    if (this.#dirty.has(id)) return;
    this.#unstored.set(key, (this.#unstored.get(key) ?? 0) + 1);
    const isFirst = this.#last === null;
    this.#last = { key, piece, waiting: [] };
    this.#dirty.set(id, this.#last);
    if (isFirst) this.onDue();
  }

  /** Whether the region has changes that a crash would undo. */
  hasUnstored(key: number): boolean {
    return this.#unstored.size > 0 && this.#unstored.has(key);
  }

  /** Moves the region's data chunks to the end of the queue. */
  postpone(key: number): void {
    const late = [...this.#dirty].filter(
      ([, entry]) => entry.key === key && entry.piece !== metadataChunk,
    );
    for (const [id, entry] of late) {
      this.#dirty.delete(id);
      this.#dirty.set(id, entry);
      this.#last = entry;
    }
  }

  /**
   * Calls `done` with 0 once all changes so far are stored, or with a code from `memoryErrors` on
   * failure.
   */
  whenStored(done: (code: number) => void): void {
    const last = this.#last ?? this.#lastWriting;
    if (last === null) done(0);
    else last.waiting.push(done);
  }

  /**
   * Removes and returns up to `max` entries from the front of the queue. Stops at the first entry
   * for which `isAlike(first, entry)` is false.
   */
  take(
    max: number,
    isAlike: (one: DirtyChunk, other: DirtyChunk) => boolean,
  ): readonly DirtyChunk[] {
    const taken: DirtyChunk[] = [];
    for (const [id, entry] of this.#dirty) {
      const [first = entry] = taken;
      if (taken.length === max || !isAlike(first, entry)) break;
      taken.push(entry);
      this.#dirty.delete(id);
    }
    if (this.#dirty.size === 0) this.#last = null;
    this.#lastWriting = taken.at(-1) ?? this.#lastWriting;
    return taken;
  }

  /** Call this when the write of the entries from `take` has succeeded or failed. */
  finished(taken: readonly DirtyChunk[]): void {
    if (taken.at(-1) === this.#lastWriting) this.#lastWriting = null;
    for (const { key } of taken) {
      const count = (this.#unstored.get(key) ?? 1) - 1;
      if (count === 0) this.#unstored.delete(key);
      else this.#unstored.set(key, count);
    }
  }

  /** Fails all waiting callbacks. The changes stay queued. */
  failWaiters(code: number): void {
    const waiting = [...this.#dirty.values()].flatMap((entry) => entry.waiting.splice(0));
    for (const done of waiting) done(code);
  }
}

/** The on-disk state of a region. */
interface Persistent {
  isStored: boolean;
  /**
   * The smallest size since the metadata was last stored, or infinity if the region has not shrunk.
   */
  keptBytes: number;
}

/** A batch of changes that is being written to disk. */
export interface StoreBatch {
  readonly changes: readonly StoredChange[];
  /** Keys of freed regions. If there are any, `changes` is empty. */
  readonly freed: readonly number[];
  /** Call exactly once, with 0 on success or a code from `memoryErrors`. */
  settled(code: number): void;
}

/** As in the link message `persistent_regions`. */
const namesMax = 10;

/** The set of persistent regions and their pending changes. */
export class PersistentRegions {
  readonly #regions: PersistedRegionTable;
  readonly #bySlot = new Map<number, Persistent>();
  #bytes = 0;
  readonly changes = new RegionChanges();

  constructor(regions: PersistedRegionTable) {
    this.#regions = regions;
  }

  get count(): number {
    return this.#bySlot.size;
  }

  /** Describes the first regions for people, as in `cache (ann)`. */
  names(): readonly string[] {
    return [...this.#bySlot.keys().take(namesMax)].map((slot) => {
      const { label } = this.#regions.infoOf(slot, null, 0);
      return `${label || 'no label'} (${this.#regions.ownerNameOf(slot) ?? 'anonymous'})`.slice(
        0,
        200,
      );
    });
  }

  /** The total size of all persistent regions. */
  get bytes(): number {
    return this.#bytes;
  }

  has(slot: number): boolean {
    return this.#bySlot.has(slot);
  }

  begin(slot: number, isStored: boolean): void {
    this.#bySlot.set(slot, { isStored, keptBytes: Number.POSITIVE_INFINITY });
    this.#bytes += this.#regions.sizeOf(slot);
  }

  forget(slot: number): void {
    if (this.#bySlot.delete(slot)) this.#bytes -= this.#regions.sizeOf(slot);
  }

  /**
   * Queues the metadata of all regions with timed leases to be stored again. Expiry is stored as
   * wall clock time, and that clock may have been wrong at the last write.
   */
  rewriteLeases(): void {
    for (const slot of this.#bySlot.keys())
      if (this.#regions.isLeased(slot)) this.metadataChanged(slot);
  }

  metadataChanged(slot: number): void {
    if (this.#bySlot.has(slot)) this.changes.add(this.#keyOf(slot), metadataChunk);
  }

  changed(slot: number, offset: number, length: number): void {
    if (this.#bySlot.size === 0 || length === 0 || !this.#bySlot.has(slot)) return;
    const last = Math.floor((offset + length - 1) / storedChunkBytes);
    for (let piece = Math.floor(offset / storedChunkBytes); piece <= last; piece++)
      this.changes.add(this.#keyOf(slot), piece);
  }

  /**
   * Records a resize. Truncated data must not reappear from disk, even if the region grows again.
   */
  resized(slot: number, sizeBefore: number): void {
    const persistent = this.#bySlot.get(slot);
    if (!persistent) return;
    const size = this.#regions.sizeOf(slot);
    this.#bytes += size - sizeBefore;
    if (size >= sizeBefore) return;
    persistent.keptBytes = Math.min(persistent.keptBytes, size);
    this.metadataChanged(slot);
    this.changes.postpone(this.#keyOf(slot));
    this.changed(slot, size - 1, 1);
  }

  /** Returns the next batch of at most `max` chunks, or null if nothing is dirty. */
  nextToStore(max: number, now: number): StoreBatch | null {
    const isFreed = ({ key }: DirtyChunk) => this.#slotOf(key) < 0;
    const taken = this.changes.take(max, (one, other) => isFreed(one) === isFreed(other));
    const [first] = taken;
    if (first === undefined) return null;
    const freed = isFreed(first) ? taken.map(({ key }) => key) : [];
    const changes = isFreed(first) ? [] : taken.flatMap((entry) => this.#toStore(entry, now));
    return { changes, freed, settled: (code) => this.#settled(taken, changes, code) };
  }

  #toStore({ key, piece }: DirtyChunk, now: number): readonly StoredChange[] {
    const regions = this.#regions;
    const slot = this.#slotOf(key);
    const size = regions.sizeOf(slot);
    if (piece === metadataChunk) {
      const { lease, seconds, label } = regions.infoOf(slot, null, now);
      const metadata = { key, owner: regions.ownerNameOf(slot) ?? '', size, lease, seconds, label };
      const persistent = this.#bySlot.get(slot);
      const keptBytes = persistent?.keptBytes ?? size;
      if (persistent) persistent.keptBytes = Number.POSITIVE_INFINITY;
      return [
        { kind: 'region', region: { ...metadata, grants: regions.grantsOf(slot) }, keptBytes },
      ];
    }
    const offset = piece * storedChunkBytes;
    // Skip a chunk that now lies beyond the end, because the region shrank after the chunk was
    // queued.
    if (offset >= size) return [];
    const start = regions.memory.startOf(slot) + offset;
    const end = start + Math.min(storedChunkBytes, size - offset);
    const bytes = copyOf(regions.memory.bytesOf(slot), start, end);
    return [{ kind: 'piece', key, piece, bytes }];
  }

  #settled(taken: readonly DirtyChunk[], changes: readonly StoredChange[], code: number): void {
    this.changes.finished(taken);
    for (const { key, piece } of taken) {
      const slot = this.#slotOf(key);
      const persistent = this.#bySlot.get(slot);
      if (code === 0 && persistent && piece === metadataChunk) persistent.isStored = true;
      if (code === 0) continue;
      if (persistent?.isStored === false) {
        // The first write of a new region failed, so its ALLOC fails. Free the region: no client
        // receives its handle, and nothing is on disk yet.
        this.forget(slot);
        this.#regions.free(slot);
      } else if (persistent || piece === metadataChunk) this.changes.add(key, piece);
    }
    for (const change of code < 0 ? changes : []) {
      const isTruncated = change.kind === 'region' && change.keptBytes < Number.POSITIVE_INFINITY;
      const persistent = isTruncated
        ? this.#bySlot.get(this.#slotOf(change.region.key))
        : undefined;
      if (!isTruncated || !persistent) continue;
      persistent.keptBytes = Math.min(persistent.keptBytes, change.keptBytes);
      this.changes.postpone(change.region.key);
    }
    for (const { waiting } of taken) for (const done of waiting) done(code);
    if (code < 0) this.changes.failWaiters(code);
  }

  #keyOf(slot: number): number {
    return this.#regions.handleOf(slot).key;
  }

  #slotOf(key: number): number {
    return this.#regions.slotOf({ node: 0, key });
  }
}
