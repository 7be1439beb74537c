import { copyOf } from '../../lib/bytes.ts';
import type { RegionFacts } from './frames.ts';
import type { Regions } from './regions.ts';

/** Regions that survive a reboot are stored in pieces of this size. */
export const pieceBytes = 16 << 10;
/** In place of a piece: what is known of a region beside its bytes. */
const factsPiece = -1;

/** What is known of a region beside its bytes. */
export interface StoredRegion extends Pick<RegionFacts, 'size' | 'lease' | 'seconds' | 'label'> {
  readonly key: number;
  readonly owner: string;
  readonly grants: readonly (readonly [whom: string, rights: number])[];
}

/** What is to be stored. */
export type StoredChange =
  | {
      readonly kind: 'region';
      readonly region: StoredRegion;
      /** What is stored behind them was cut off. */
      readonly keptBytes: number;
    }
  | {
      readonly kind: 'piece';
      readonly key: number;
      readonly piece: number;
      readonly bytes: Uint8Array;
    };

interface Due {
  readonly key: number;
  readonly piece: number;
  /** Who waits until this and all before it is stored. */
  readonly waiting: ((code: number) => void)[];
}

/** What of regions was changed and is to be stored, each piece once, in the order of the first change. */
class RegionChanges {
  readonly #due = new Map<string, Due>();
  #last: Due | null = null;
  #count = 0;
  /** Is called when something is to be stored after a time when nothing was. */
  onDue: () => void = () => {};

  /** How many changes there were. */
  get count(): number {
    return this.#count;
  }

  add(key: number, piece: number): void {
    this.#count += 1;
    const id = `${key}/${piece}`;
    if (this.#due.has(id)) return;
    const isFirst = this.#last === null;
    this.#last = { key, piece, waiting: [] };
    this.#due.set(id, this.#last);
    if (isFirst) this.onDue();
  }

  /** Stores pieces of this region later than all that is due now. */
  postpone(key: number): void {
    const late = [...this.#due].filter(([, due]) => due.key === key && due.piece !== factsPiece);
    for (const [id, due] of late) {
      this.#due.delete(id);
      this.#due.set(id, due);
      this.#last = due;
    }
  }

  /** Calls back with 0 once all changes so far are stored, or with a code of `memoryErrors`. */
  whenStored(done: (code: number) => void): void {
    if (this.#last === null) done(0);
    else this.#last.waiting.push(done);
  }

  /** The first ones, as long as they are alike. */
  take(max: number, isAlike: (one: Due, other: Due) => boolean): readonly Due[] {
    const taken: Due[] = [];
    for (const [id, due] of this.#due) {
      const [first = due] = taken;
      if (taken.length === max || !isAlike(first, due)) break;
      taken.push(due);
      this.#due.delete(id);
    }
    if (this.#due.size === 0) this.#last = null;
    return taken;
  }

  /** Nothing can be stored now: nobody waits for it any longer. */
  giveUp(code: number): void {
    const waiting = [...this.#due.values()].flatMap((due) => due.waiting.splice(0));
    for (const done of waiting) done(code);
  }
}

/** How a region stands on the disk. */
interface Persistent {
  isStored: boolean;
  /** What is stored behind them was cut off since then. */
  keptBytes: number;
}

/** A part of what was changed, on its way to the disk. */
export interface Storing {
  readonly changes: readonly StoredChange[];
  /** Keys of regions that were freed; there are no changes then. */
  readonly freed: readonly number[];
  /** To be called once. @param code 0: it is stored; else one of `memoryErrors` */
  settled(code: number): void;
}

/** Which regions survive a reboot, and what of them is to be stored. */
export class PersistentRegions {
  readonly #regions: Regions;
  readonly #bySlot = new Map<number, Persistent>();
  #bytes = 0;
  readonly changes = new RegionChanges();

  constructor(regions: Regions) {
    this.#regions = regions;
  }

  get count(): number {
    return this.#bySlot.size;
  }

  /** Size of all of them. */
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

  /** By a clock that is right now: it may not have been when they were stored. */
  storeLeasesAgain(): void {
    for (const slot of this.#bySlot.keys())
      if (this.#regions.isLeased(slot)) this.factsChanged(slot);
  }

  factsChanged(slot: number): void {
    if (this.#bySlot.has(slot)) this.changes.add(this.#keyOf(slot), factsPiece);
  }

  changed(slot: number, offset: number, length: number): void {
    if (this.#bySlot.size === 0 || length === 0 || !this.#bySlot.has(slot)) return;
    const last = Math.floor((offset + length - 1) / pieceBytes);
    for (let piece = Math.floor(offset / pieceBytes); piece <= last; piece++)
      this.changes.add(this.#keyOf(slot), piece);
  }

  /** What was cut off does not come back from the disk, not even when the region grows again. */
  cut(slot: number, sizeBefore: number): void {
    const persistent = this.#bySlot.get(slot);
    if (!persistent) return;
    const size = this.#regions.sizeOf(slot);
    this.#bytes += size - sizeBefore;
    if (size >= sizeBefore) return;
    persistent.keptBytes = Math.min(persistent.keptBytes, size);
    this.factsChanged(slot);
    this.changes.postpone(this.#keyOf(slot));
    this.changed(slot, size - 1, 1);
  }

  /** What is to be stored next: so many pieces at most. Null: nothing. */
  nextToStore(max: number, now: number): Storing | null {
    const isGone = ({ key }: Due) => this.#slotOf(key) < 0;
    const taken = this.changes.take(max, (one, other) => isGone(one) === isGone(other));
    const [first] = taken;
    if (first === undefined) return null;
    const freed = isGone(first) ? taken.map(({ key }) => key) : [];
    const changes = isGone(first) ? [] : taken.flatMap((due) => this.#toStore(due, now));
    return { changes, freed, settled: (code) => this.#settled(taken, changes, code) };
  }

  #toStore({ key, piece }: Due, now: number): readonly StoredChange[] {
    const regions = this.#regions;
    const slot = this.#slotOf(key);
    const size = regions.sizeOf(slot);
    if (piece === factsPiece) {
      const { lease, seconds, label } = regions.factsOf(slot, null, now);
      const facts = { key, owner: regions.ownerNameOf(slot) ?? '', size, lease, seconds, label };
      const persistent = this.#bySlot.get(slot);
      const keptBytes = persistent?.keptBytes ?? size;
      if (persistent) persistent.keptBytes = Number.POSITIVE_INFINITY;
      return [{ kind: 'region', region: { ...facts, grants: regions.grantsOf(slot) }, keptBytes }];
    }
    const offset = piece * pieceBytes;
    // Cut off meanwhile.
    if (offset >= size) return [];
    const start = regions.memory.startOf(slot) + offset;
    const end = start + Math.min(pieceBytes, size - offset);
    const bytes = copyOf(regions.memory.bytesOf(slot), start, end);
    return [{ kind: 'piece', key, piece, bytes }];
  }

  #settled(taken: readonly Due[], changes: readonly StoredChange[], code: number): void {
    for (const { key, piece } of taken) {
      const slot = this.#slotOf(key);
      const persistent = this.#bySlot.get(slot);
      if (code === 0 && persistent && piece === factsPiece) persistent.isStored = true;
      if (code === 0) continue;
      if (persistent?.isStored === false) {
        // Whoever wanted it does not get its handle, either; and nothing of it is on the disk.
        this.forget(slot);
        this.#regions.free(slot);
      } else if (persistent || piece === factsPiece) this.changes.add(key, piece);
    }
    for (const change of code < 0 ? changes : []) {
      const isCut = change.kind === 'region' && change.keptBytes < Number.POSITIVE_INFINITY;
      const persistent = isCut ? this.#bySlot.get(this.#slotOf(change.region.key)) : undefined;
      if (!isCut || !persistent) continue;
      persistent.keptBytes = Math.min(persistent.keptBytes, change.keptBytes);
      this.changes.postpone(change.region.key);
    }
    for (const { waiting } of taken) for (const done of waiting) done(code);
    if (code < 0) this.changes.giveUp(code);
  }

  #keyOf(slot: number): number {
    return this.#regions.handleOf(slot).key;
  }

  #slotOf(key: number): number {
    return this.#regions.slotOf({ node: 0, key });
  }
}
