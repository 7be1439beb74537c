import { limits } from '../../lib/limits.ts';
import {
  type Allocation,
  type Handle,
  leases,
  memoryErrors,
  type RegionFacts,
  rights,
  sameLease,
} from './frames.ts';
import { KeyIndex } from './key-index.ts';
import { PersistentRegions, pieceBytes, type StoredRegion } from './persistent-regions.ts';
import { type FarMemory, type Piece, RegionMemory } from './region-memory.ts';
import { type RegionOwner, RegionOwners, type RegionUser } from './region-owners.ts';
import type { FollowedFacts, Replication } from './replication.ts';
import { slabUnitBytesMax, unitBytesFor } from './slabs.ts';

/** What one region costs beside its bytes. */
const recordBytes = 64;
/** What a label takes, and whoever else may use a region. */
const labelBytes = 128;
const grantBytes = 512;
const firstSlots = 64;
/** So many are looked at in some tenths of a millisecond. */
const manySlots = 4096;
/** Keys of freed regions that are remembered, to name the mistake. */
const freedMax = 4096;
const none = 0xffffffff;

/** What is wanted of a region. */
type Wanted = Omit<Allocation, 'label' | 'isOnGpu'>;

/** A region that another machine has, or is to have, too. */
interface Replicated {
  /** The first 16 bits of its handle, which are those of the machine that had it first. */
  readonly node: number;
  /** How many machines have all of it. */
  replicasNow: number;
}

interface Asleep {
  readonly slot: number;
  /** BUSY while it is on its way. */
  code: number;
  readonly waiting: (() => void)[];
}

export interface RegionsDeps {
  /** The first 16 bits of all handles. */
  readonly node: number;
  /** 48 random bits. */
  newKey(): number;
  /** May the system give so many bytes more? */
  isFree(bytes: number): boolean;
  /** Has the disk room for a region of this size that survives a reboot? Absent: there are none here. */
  isStorable?(bytes: number): boolean;
  /** Where all regions are; absent: in the memory of this process. */
  readonly far?: FarMemory;
}

/**
 * The regions of a node: who has how much, who may do what with it, and when it ends. Facts are in columns
 * by slot. What can be refused gives a slot, or a code of `memoryErrors`, which are all below 0. Times are
 * seconds on one clock.
 */
export class Regions {
  readonly #deps: RegionsDeps;
  lentBytes = 0;
  readonly memory: RegionMemory;
  readonly #index = new KeyIndex((slot) => this.#keys[slot] ?? 0);
  /** 0: the slot is free. */
  #keys = new Float64Array(firstSlots);
  #sizes = new Float64Array(firstSlots);
  #owners = new Uint32Array(firstSlots);
  #leases = new Uint8Array(firstSlots);
  /** When the lease ends, or the number of the user with whom; of a free slot, the next one that is free. */
  #ends = new Uint32Array(firstSlots);
  readonly #labels = new Map<number, string>();
  readonly #grants = new Map<number, Map<string, number>>();
  #grantCount = 0;
  readonly #freed = new Set<number>();
  readonly owners = new RegionOwners();
  #firstFree = none;
  #slotCount = 0;
  #count = 0;
  #nextEnd = Number.POSITIVE_INFINITY;
  /** Regions that survive a reboot, by slot. */
  readonly persistent = new PersistentRegions(this);
  /** By key, regions that are not back from the disk, and why: the index does not have them. */
  readonly #asleep = new Map<number, Asleep>();
  /** By slot. */
  readonly #replicated = new Map<number, Replicated>();
  /** Hears of their changes. Null: each region is on this machine alone. */
  replicas: Replication | null = null;
  /** What is said of keys that are not known: CORRUPT where there were regions that are lost. */
  unknown: number = memoryErrors.NOTFOUND;

  constructor(deps: RegionsDeps) {
    this.#deps = deps;
    this.memory = new RegionMemory(deps.far);
  }

  get count(): number {
    return this.#count;
  }

  /** What regions have taken of the system. */
  get usedBytes(): number {
    const named = this.#labels.size * labelBytes + this.#grantCount * grantBytes;
    return this.memory.heldBytes + this.#slotCount * recordBytes + named;
  }

  /** What one owner may have of what is lent; all who did not say who they are count as one. */
  get ownBytesMax(): number {
    return Math.floor(this.lentBytes * limits.memoryOwnShareMax);
  }

  allocate(user: RegionUser, wanted: Wanted, label: string, now: number): number {
    if (wanted.lease === sameLease) return memoryErrors.INVALID;
    const { size, isPersistent = false, replicas = 1 } = wanted;
    const problem =
      leaseProblem(user, { ...wanted, isPersistent: isPersistent || replicas > 1 }) ||
      this.#roomProblem(user.owner, size) ||
      (isPersistent ? this.#diskProblem(size) : 0) ||
      (replicas > 1 && this.replicas?.isFull !== false ? memoryErrors.QUOTA : 0);
    if (problem < 0) return problem;
    const piece = this.memory.take(size);
    if (piece === null) return memoryErrors.NOMEM;
    let key = this.#deps.newKey();
    while (key === 0 || this.#index.find(key) >= 0 || this.#asleep.has(key))
      key = this.#deps.newKey();
    user.owner.uses += 1;
    const slot = this.#add(key, user.owner, size, label);
    this.memory.keep(slot, piece);
    this.#index.add(slot);
    this.#lease(slot, user, wanted, now);
    if (isPersistent) {
      this.persistent.begin(slot, false);
      this.persistent.factsChanged(slot);
    }
    if (replicas > 1) {
      this.#replicated.set(slot, { node: this.#deps.node, replicasNow: 1 });
      this.replicas?.begin(this.handleOf(slot));
    }
    return slot;
  }

  #add(key: number, owner: RegionOwner, size: number, label: string): number {
    const slot = this.#freeSlot();
    this.#keys[slot] = key;
    this.#count += 1;
    this.#owners[slot] = owner.number;
    this.#sizes[slot] = size;
    owner.account.bytes += costOf(size);
    if (label === '') return slot;
    this.#labels.set(slot, label);
    owner.account.bytes += labelBytes;
    return slot;
  }

  /** Changes size and lease. What is added is zero, what is cut off is wiped. */
  reallocate(slot: number, user: RegionUser, wanted: Wanted, now: number): number {
    const size = this.sizeOf(slot);
    const isSameSize = wanted.size === size;
    const isPersistent = this.persistent.has(slot);
    const isLasting = isPersistent || this.#replicated.has(slot);
    const problem =
      (this.#asleep.get(this.#keys[slot] ?? 0)?.code ?? 0) ||
      leaseProblem(user, { ...wanted, isPersistent: isLasting }) ||
      (isSameSize ? 0 : this.#growthProblem(slot, wanted.size)) ||
      (isPersistent && wanted.size > size ? this.#diskProblem(wanted.size - size) : 0);
    if (problem < 0) return problem;
    const resized = isSameSize ? 0 : this.#resize(slot, wanted.size);
    if (resized < 0) return resized;
    if (wanted.lease !== sameLease) this.#lease(slot, user, wanted, now);
    this.persistent.factsChanged(slot);
    if (this.#replicated.has(slot)) this.replicas?.factsChanged(this.handleOf(slot));
    return slot;
  }

  /** With what was in it. Returns 0, or why not. */
  #resize(slot: number, wanted: number): number {
    const size = this.sizeOf(slot);
    const code = this.memory.resize(slot, size, wanted);
    if (code < 0) return code;
    const account = this.#ownerOf(slot)?.account;
    if (account) account.bytes += costOf(wanted) - costOf(size);
    this.#sizes[slot] = wanted;
    this.persistent.cut(slot, size);
    return 0;
  }

  free(slot: number): void {
    const owner = this.#ownerOf(slot);
    if (owner) {
      owner.account.bytes -= costOf(this.sizeOf(slot)) + (this.#labels.has(slot) ? labelBytes : 0);
      this.#countGrants(slot, -(this.#grants.get(slot)?.size ?? 0));
      this.owners.letGo(owner);
    }
    this.memory.free(slot);
    this.#labels.delete(slot);
    this.#grants.delete(slot);
    const key = this.#keys[slot] ?? 0;
    if (!this.#leaveSleep(key)) this.#index.delete(slot);
    this.#noteFreed(key);
    this.persistent.factsChanged(slot);
    this.persistent.forget(slot);
    if (this.#replicated.has(slot)) {
      const handle = this.handleOf(slot);
      this.#replicated.delete(slot);
      this.replicas?.freed(handle);
    }
    this.#keys[slot] = 0;
    this.#ends[slot] = this.#firstFree;
    this.#firstFree = slot;
    this.#count -= 1;
  }

  /** The slot of a region with which the user may do this: bits of `rights`. */
  find(handle: Handle, user: RegionUser, wanted: number): number {
    const slot = this.#isHere(handle) ? this.#index.find(handle.key) : -1;
    if (slot < 0) return this.#findAsleep(handle, user, wanted);
    if (wanted > 0 && this.memory.isMoving(slot)) return memoryErrors.BUSY;
    if (this.#owners[slot] === user.owner.number) return slot;
    return (this.rightsOf(slot, user) & wanted) === wanted ? slot : memoryErrors.DENIED;
  }

  /** May another machine have it, or another process of this one? */
  isAway(handle: Handle): boolean {
    if (this.#slotOf(handle.key) < 0 || !this.#isHere(handle)) return !this.wasFreed(handle);
    return this.replicas?.isElsewhere(handle) ?? false;
  }

  /** Others have handles of the machine that had them first. */
  #isHere({ node, key }: Handle): boolean {
    if (this.#replicated.size === 0) return node === this.#deps.node;
    return node === (this.#replicated.get(this.#slotOf(key))?.node ?? this.#deps.node);
  }

  /** Of a region that is not back from the disk, facts can be asked; one that is damaged can be freed. */
  #findAsleep({ node, key }: Handle, user: RegionUser, wanted: number): number {
    if (node !== this.#deps.node) return memoryErrors.NOTFOUND;
    const found = this.#asleep.get(key);
    if (found && this.#replicated.has(found.slot)) return memoryErrors.NOTFOUND;
    if (!found) return this.#freed.has(key) ? memoryErrors.NOTFOUND : this.unknown;
    if ((this.rightsOf(found.slot, user) & wanted) !== wanted) return memoryErrors.DENIED;
    const isOver = found.code !== memoryErrors.BUSY;
    return wanted === 0 || (wanted === rights.own && isOver) ? found.slot : found.code;
  }

  /** Was there a region with this handle a while ago? */
  wasFreed({ node, key }: Handle): boolean {
    return node === this.#deps.node && this.#freed.has(key);
  }

  rightsOf(slot: number, { owner: { name, number } }: RegionUser): number {
    const isOwn =
      this.#owners[slot] === number || (name !== null && this.ownerNameOf(slot) === name);
    if (isOwn) return rights.read | rights.write | rights.own;
    return this.#grants.get(slot)?.get(name ?? '') ?? 0;
  }

  /** @param allowed bits of `rights`; 0 takes them back */
  grant(slot: number, whom: string, allowed: number): number {
    const grants = this.#grants.get(slot) ?? new Map<string, number>();
    const before = grants.size;
    const isMore = allowed !== 0 && !grants.has(whom);
    if (isMore && (before >= limits.memoryGrantsMax || !this.#hasRoomForGrant(slot)))
      return memoryErrors.QUOTA;
    if (allowed === 0) grants.delete(whom);
    else grants.set(whom, allowed);
    this.#countGrants(slot, grants.size - before);
    if (grants.size === 0) this.#grants.delete(slot);
    else this.#grants.set(slot, grants);
    this.persistent.factsChanged(slot);
    if (this.#replicated.has(slot)) this.replicas?.granted(this.handleOf(slot), whom, allowed);
    return slot;
  }

  #hasRoomForGrant(slot: number): boolean {
    const ownBytes = this.#ownerOf(slot)?.account.bytes ?? 0;
    return Math.max(ownBytes - this.ownBytesMax, this.usedBytes - this.lentBytes) + grantBytes <= 0;
  }

  #countGrants(slot: number, more: number): void {
    const account = this.#ownerOf(slot)?.account;
    if (account) account.bytes += more * grantBytes;
    this.#grantCount += more;
  }

  /** To be called when bytes of a region are other ones: those of some are stored. */
  changed(slot: number, offset: number, length: number): void {
    if (this.#replicated.size > 0 && this.#replicated.has(slot)) {
      const start = this.memory.startOf(slot) + offset;
      const bytes = this.memory.bytesOf(slot).subarray(start, start + length);
      this.replicas?.changed(this.handleOf(slot), offset, bytes);
    }
    this.persistent.changed(slot, offset, length);
  }

  #slotOf(key: number): number {
    const asleep = this.#asleep.size > 0 ? this.#asleep.get(key) : undefined;
    return asleep?.slot ?? this.#index.find(key);
  }

  /** Takes up a region that was stored. Without its bytes it is `asleep`: see `fill` and `wake`. */
  restore({ key, owner, size, lease, seconds, label, grants }: StoredRegion, now: number): void {
    const piece = this.memory.take(size);
    const slot = this.#addAsleep(key, this.owners.take(owner), size, piece, label);
    this.#endAt(slot, lease, now + seconds);
    if (grants.length > 0) this.#grants.set(slot, new Map(grants));
    this.#countGrants(slot, grants.length);
    this.persistent.begin(slot, true);
  }

  /** Does it end at a certain time? */
  isLeased(slot: number): boolean {
    return this.#leases[slot] === leases.time;
  }

  /** Moves the end of the lease of a region, unless it was renewed. */
  correctEnd(key: number, from: number, to: number): void {
    const slot = this.#slotOf(key);
    if (slot >= 0 && this.isLeased(slot) && this.#ends[slot] === from)
      this.#endAt(slot, leases.time, to);
  }

  /** @param piece null: there was none */
  #addAsleep(
    key: number,
    owner: RegionOwner,
    size: number,
    piece: Piece | null,
    label: string,
  ): number {
    const code = piece === null ? memoryErrors.NOMEM : memoryErrors.BUSY;
    const slot = this.#add(key, owner, size, label);
    this.memory.keep(slot, piece ?? new Uint8Array(0));
    this.#asleep.set(key, { slot, code, waiting: [] });
    return slot;
  }

  /**
   * A region that another machine answers for: zeros at first, and asleep until this one is to `wake` it.
   * @param from that machine, as an owner is called: nobody else has less room for it
   */
  follow(
    { node, key }: Handle,
    { owner: name, size, label, lease, seconds }: FollowedFacts & { readonly owner: string },
    from: string,
    now: number,
  ): number {
    // One of this machine has the same key, by chance or by somebody's doing.
    if (key === 0 || this.#slotOf(key) >= 0) return memoryErrors.BUSY;
    const owner = this.owners.take(name, from);
    const problem = this.#roomProblem(owner, size);
    const piece = problem < 0 ? null : this.memory.take(size);
    if (piece === null) {
      this.owners.letGo(owner);
      return problem || memoryErrors.NOMEM;
    }
    const slot = this.#addAsleep(key, owner, size, piece, label);
    this.#replicated.set(slot, { node, replicasNow: 2 });
    this.#endAt(slot, lease, now + seconds);
    return 0;
  }

  /** Size and lease of such a one. */
  adjust({ key }: Handle, { size, lease, seconds }: FollowedFacts, now: number): number {
    const slot = this.#slotOf(key);
    if (slot < 0) return memoryErrors.NOTFOUND;
    const isSameSize = size === this.sizeOf(slot);
    const problem = isSameSize ? 0 : this.#growthProblem(slot, size);
    if (problem < 0) return problem;
    const resized = isSameSize ? 0 : this.#resize(slot, size);
    if (resized === 0) this.#endAt(slot, lease, now + seconds);
    return resized;
  }

  /** Bytes of such a one. */
  overwrite({ key }: Handle, offset: number, bytes: Uint8Array): number {
    const slot = this.#slotOf(key);
    if (slot < 0) return memoryErrors.NOTFOUND;
    if (offset + bytes.length > this.sizeOf(slot)) return memoryErrors.OVERFLOW;
    this.memory.bytesOf(slot).set(bytes, this.memory.startOf(slot) + offset);
    return 0;
  }

  /** Frees what this machine is not to have any more: others may. */
  drop({ key }: Handle): void {
    const slot = this.#slotOf(key);
    if (!this.#replicated.delete(slot)) return;
    this.free(slot);
    this.#freed.delete(key);
  }

  /** So many machines have all of it now. */
  replicated({ key }: Handle, replicasNow: number): void {
    const found = this.#replicated.get(this.#slotOf(key));
    if (found) found.replicasNow = replicasNow;
  }

  isReplicated(slot: number): boolean {
    return this.#replicated.size > 0 && this.#replicated.has(slot);
  }

  /** -1: there is none. */
  slotOf({ key }: Handle): number {
    return this.#slotOf(key);
  }

  grantsOf(slot: number): readonly (readonly [whom: string, rights: number])[] {
    return [...(this.#grants.get(slot) ?? [])];
  }

  /** Puts a piece where it was. @param bytes null: it is damaged. False: nobody wants more of this region. */
  fill(key: number, piece: number, bytes: Uint8Array | null): boolean {
    const found = this.#asleep.get(key);
    if (found?.code !== memoryErrors.BUSY) return false;
    if (bytes === null) {
      found.code = memoryErrors.CORRUPT;
      for (const done of found.waiting.splice(0)) done();
      return false;
    }
    const offset = piece * pieceBytes;
    const kept = bytes.subarray(0, Math.max(0, this.sizeOf(found.slot) - offset));
    const start = this.memory.startOf(found.slot) + offset;
    if (kept.length > 0) this.memory.bytesOf(found.slot).set(kept, start);
    return true;
  }

  /** All of it is there again. */
  wake(key: number): void {
    const found = this.#asleep.get(key);
    if (found?.code !== memoryErrors.BUSY) return;
    this.#index.add(found.slot);
    this.#leaveSleep(key);
  }

  #leaveSleep(key: number): boolean {
    const found = this.#asleep.get(key);
    this.#asleep.delete(key);
    for (const done of found?.waiting ?? []) done();
    return found !== undefined;
  }

  /** Is this region on its way from the disk, or to other memory? */
  isComing({ key }: Handle): boolean {
    const found = this.#asleep.size > 0 ? this.#asleep.get(key) : undefined;
    const isAsleep = found?.code === memoryErrors.BUSY && !this.#replicated.has(found.slot);
    return isAsleep || (this.memory.isBusy && this.memory.isMoving(this.#slotOf(key)));
  }

  /** Calls back once that is over, however it ended. */
  whenBack({ key }: Handle, done: () => void): void {
    const found = this.#asleep.get(key);
    if (found && !this.memory.isMoving(found.slot)) found.waiting.push(done);
    else this.memory.whenMoved(this.#slotOf(key), done);
  }

  /**
   * What takes long before a region of this size can be there: it calls back when that is worth another look.
   * Null: nothing does.
   * @param slot of a region that is to have another size; below 0: a new one
   */
  later(slot: number, size: number): ((done: () => void) => void) | null {
    const { memory } = this;
    const isFull = this.usedBytes + this.#growthOf(slot, size) > this.lentBytes;
    if (isFull && size <= this.lentBytes && memory.isWiping)
      return (done) => memory.whenWiped(done);
    if (slot < 0 || !memory.isLong(slot, this.sizeOf(slot), size)) return null;
    // Else it is refused at once.
    const isBegun =
      this.#growthProblem(slot, size) === 0 && memory.move(slot, this.sizeOf(slot), size);
    return isBegun ? (done) => memory.whenMoved(slot, done) : null;
  }

  handleOf(slot: number): Handle {
    const node = this.#replicated.size > 0 ? this.#replicated.get(slot)?.node : undefined;
    return { node: node ?? this.#deps.node, key: this.#keys[slot] ?? 0 };
  }

  sizeOf(slot: number): number {
    return this.#sizes[slot] ?? 0;
  }

  factsOf(slot: number, user: RegionUser | null, now: number): RegionFacts {
    const lease = this.#leases[slot] ?? 0;
    const replicated = this.#replicated.get(slot);
    return {
      handle: this.handleOf(slot),
      size: this.sizeOf(slot),
      seconds: lease === leases.time ? Math.max(0, (this.#ends[slot] ?? 0) - now) : 0,
      lease,
      rights: user ? this.rightsOf(slot, user) : 0,
      label: this.#labels.get(slot) ?? '',
      isPersistent: this.persistent.has(slot),
      replicas: replicated ? 2 : 1,
      replicasNow: replicated?.replicasNow ?? 1,
    };
  }

  /** Does it take others' time to list them? */
  get areMany(): boolean {
    return this.#slotCount > manySlots;
  }

  /**
   * Slots from `cursor` on of regions that the user may do something with; null: of all. Looks at a bounded
   * number of them.
   * @returns where to go on; 0: that was all
   */
  list(cursor: number, user: RegionUser | null, max: number): { slots: number[]; next: number } {
    const slots: number[] = [];
    const end = Math.min(this.#slotCount, cursor + limits.memorySlotsLookedAtMax);
    let slot = cursor;
    for (; slot < end && slots.length < max; slot++) {
      if (this.#keys[slot] === 0) continue;
      if (user === null || this.rightsOf(slot, user) > 0) slots.push(slot);
    }
    return { slots, next: slot < this.#slotCount ? slot : 0 };
  }

  ownerNameOf(slot: number): string | null {
    return this.#ownerOf(slot)?.name ?? null;
  }

  /** Whose connection this was is gone, and with it what should end with it. */
  closed(user: RegionUser): void {
    for (const key of user.keys) {
      const slot = this.#index.find(key);
      if (slot >= 0 && this.#endsWith(slot, user)) this.free(slot);
    }
    this.owners.letGo(user.owner);
  }

  /** Frees what has ended. */
  endDue(now: number): void {
    if (now < this.#nextEnd) return;
    this.#nextEnd = Number.POSITIVE_INFINITY;
    for (let slot = 0; slot < this.#slotCount; slot++) {
      if (this.#leases[slot] !== leases.time || this.#keys[slot] === 0) continue;
      const end = this.#ends[slot] ?? 0;
      if (end <= now) this.free(slot);
      else this.#nextEnd = Math.min(this.#nextEnd, end);
    }
  }

  #ownerOf(slot: number): RegionOwner | null {
    return this.owners.at(this.#owners[slot] ?? 0);
  }

  #growthProblem(slot: number, size: number): number {
    const owner = this.#ownerOf(slot);
    if (owner === null) return memoryErrors.NOTFOUND;
    return this.#roomProblem(owner, size, costOf(this.sizeOf(slot)), this.#growthOf(slot, size));
  }

  /** What it would take of the system. */
  #growthOf(slot: number, size: number): number {
    return slot >= 0 && this.memory.movedTo(slot) === size ? 0 : this.memory.growthFor(size);
  }

  #roomProblem(
    { account }: RegionOwner,
    size: number,
    givenBack = 0,
    growth = this.memory.growthFor(size),
  ): number {
    if (size < 1 || size > limits.memoryRegionBytesMax) return memoryErrors.INVALID;
    if (this.#count >= limits.memoryRegionsMax) return memoryErrors.QUOTA;
    // Who frees and allocates does not have to wait in between.
    while (this.usedBytes + growth > this.lentBytes && this.memory.hurry());
    if (this.usedBytes + growth > this.lentBytes) return memoryErrors.NOMEM;
    if (growth > 0 && !this.#deps.isFree(growth)) return memoryErrors.NOMEM;
    const own = account.bytes - givenBack + costOf(size);
    return own > this.ownBytesMax ? memoryErrors.QUOTA : 0;
  }

  #diskProblem(size: number): number {
    const isStorable = this.#deps.isStorable?.(size) ?? false;
    if (!isStorable) return memoryErrors.NOMEM;
    return this.persistent.count < limits.memoryPersistentMax ? 0 : memoryErrors.QUOTA;
  }

  #lease(slot: number, user: RegionUser, { lease, seconds }: Wanted, now: number): void {
    this.#leases[slot] = lease;
    if (lease === leases.time) this.#endAt(slot, lease, now + seconds);
    else if (lease === leases.connection) {
      this.#ends[slot] = user.number;
      // Who allocates and frees without end does not fill this list.
      if (user.keys.length >= 64 && (user.keys.length & (user.keys.length - 1)) === 0)
        user.keys = user.keys.filter((key) => this.#endsWith(this.#index.find(key), user));
      user.keys.push(this.#keys[slot] ?? 0);
    }
  }

  #endAt(slot: number, lease: number, end: number): void {
    this.#leases[slot] = lease;
    this.#ends[slot] = Math.min(end, none);
    if (lease === leases.time) this.#nextEnd = Math.min(this.#nextEnd, end);
  }

  #endsWith(slot: number, { number }: RegionUser): boolean {
    return this.#leases[slot] === leases.connection && this.#ends[slot] === number;
  }

  #noteFreed(key: number): void {
    this.#freed.add(key);
    const [oldest] = this.#freed;
    if (this.#freed.size > freedMax && oldest !== undefined) this.#freed.delete(oldest);
  }

  #freeSlot(): number {
    const slot = this.#firstFree;
    if (slot !== none) {
      this.#firstFree = this.#ends[slot] ?? none;
      return slot;
    }
    if (this.#slotCount === this.#keys.length) this.#grow(this.#slotCount * 2);
    this.#slotCount += 1;
    return this.#slotCount - 1;
  }

  /** Pages that were never written to cost nothing: to double is no waste. */
  #grow(length: number): void {
    const wider = <Column extends Float64Array | Uint32Array | Uint8Array>(
      column: Column,
      more: Column,
    ): Column => {
      more.set(column);
      return more;
    };
    this.#keys = wider(this.#keys, new Float64Array(length));
    this.#sizes = wider(this.#sizes, new Float64Array(length));
    this.#owners = wider(this.#owners, new Uint32Array(length));
    this.#leases = wider(this.#leases, new Uint8Array(length));
    this.#ends = wider(this.#ends, new Uint32Array(length));
  }
}

function leaseProblem(
  { owner }: RegionUser,
  { lease, seconds, isPersistent = false }: Wanted,
): number {
  // No connection survives a reboot.
  if (lease === leases.connection) return isPersistent ? memoryErrors.INVALID : 0;
  if (lease === sameLease) return 0;
  if (lease > leases.untilFreed || (lease === leases.time && seconds === 0))
    return memoryErrors.INVALID;
  return owner.name === null ? memoryErrors.DENIED : 0;
}

/** What counts as taken by the owner of a region. */
function costOf(size: number): number {
  return (size > slabUnitBytesMax ? size : unitBytesFor(size)) + recordBytes;
}
