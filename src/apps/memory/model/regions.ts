/**
 * The region table of a node: allocation, quotas, permissions and leases.
 *
 * A region is either active or inactive. Only active regions are in the key index and can be read
 * or written. A region is inactive while it is loaded from disk, if it is corrupt or could not be
 * loaded, and while this node holds it as a backup.
 */
import { memoryLimits } from '../../../domain/memory/limits.ts';
import {
  type Allocation,
  type Handle,
  leases,
  memoryErrors,
  type RegionInfo,
  rights,
  sameLease,
} from './frames.ts';
import { KeyIndex } from './key-index.ts';
import { PersistentRegions, type StoredRegion, storedChunkBytes } from './persistent-regions.ts';
import { type DeviceMemory, RegionMemory, type RegionStorage } from './region-memory.ts';
import { type RegionOwner, RegionOwners, type RegionUser } from './region-owners.ts';
import type { BackupMetadata } from './region-table.ts';
import type { Replication } from './replication.ts';
import { slabUnitBytesMax, unitBytesFor } from './slabs.ts';

/** The bookkeeping overhead charged for each region. */
const recordBytes = 64;
/**
 * The overhead charged for a region's label. `grantBytes` is the overhead for each access grant.
 */
const labelBytes = 128;
const grantBytes = 512;
const firstSlots = 64;
/**
 * Above this many slots, listing regions counts as slow. Scanning them takes a few tenths of a
 * millisecond.
 */
const manySlots = 4096;
/** How many keys of freed regions are remembered, to report use after free. */
const freedMax = 4096;
const none = 0xffffffff;

/** The requested properties of a region. */
type RegionRequest = Omit<Allocation, 'label' | 'isOnGpu' | 'allowUntrusted'>;

/** The replication state of a region that is, or will be, on two nodes. */
interface Replicated {
  /** The first 16 bits of the handle, which identify the node that allocated the region. */
  readonly node: number;
  /** The number of replicas that are in sync. */
  replicasNow: number;
}

interface InactiveRegion {
  readonly slot: number;
  /**
   * The error code that an access to the region returns. BUSY while it is loading or is a backup.
   */
  code: number;
  readonly waiting: (() => void)[];
}

export interface RegionsDeps {
  /** The first 16 bits of the handles that this node allocates. */
  readonly node: number;
  /** Returns 48 random bits. */
  newKey(): number;
  /** Returns whether the system can spare this many more bytes. */
  isFree(bytes: number): boolean;
  /**
   * Returns whether the disk has space for a persistent region of this size. Absent if persistence
   * is unsupported.
   */
  isStorable?(bytes: number): boolean;
  /** The device that holds all regions. Absent for host memory. */
  readonly deviceMemory?: DeviceMemory;
}

/**
 * The regions of a node. Metadata is stored in typed arrays indexed by slot. Methods that can fail
 * return a slot or a negative code from `memoryErrors`. Times are in seconds on one clock.
 */
export class Regions {
  readonly #deps: RegionsDeps;
  lentBytes = 0;
  readonly memory: RegionMemory;
  readonly #index = new KeyIndex((slot) => this.#keys[slot] ?? 0);
  /** The key of the region in each slot. 0 marks a free slot. */
  #keys = new Float64Array(firstSlots);
  #sizes = new Float64Array(firstSlots);
  #owners = new Uint32Array(firstSlots);
  #leases = new Uint8Array(firstSlots);
  /**
   * One value per slot: the expiry time for a timed lease, `RegionUser.number` for a connection
   * lease, or the next entry of the free list for a free slot.
   */
  #expiries = new Uint32Array(firstSlots);
  readonly #labels = new Map<number, string>();
  readonly #grants = new Map<number, Map<string, number>>();
  #grantCount = 0;
  readonly #freed = new Set<number>();
  readonly owners = new RegionOwners();
  #firstFree = none;
  #slotCount = 0;
  #count = 0;
  #nextExpiry = Number.POSITIVE_INFINITY;
  readonly persistent = new PersistentRegions(this);
  /** The inactive regions by key. They are not in the index. */
  readonly #inactive = new Map<number, InactiveRegion>();
  /** The replicated regions by slot. */
  readonly #replicated = new Map<number, Replicated>();
  /** Notified of changes to replicated regions. Null if replication is unsupported. */
  replicas: Replication | null = null;
  /**
   * The error code for a request with an unknown region key. It is CORRUPT if this node has lost
   * regions.
   */
  unknown: number = memoryErrors.NOTFOUND;

  constructor(deps: RegionsDeps) {
    this.#deps = deps;
    this.memory = new RegionMemory(deps.deviceMemory);
  }

  get count(): number {
    return this.#count;
  }

  /** The system memory that regions use, including overhead. */
  get usedBytes(): number {
    const named = this.#labels.size * labelBytes + this.#grantCount * grantBytes;
    return this.memory.heldBytes + this.#slotCount * recordBytes + named;
  }

  /** The quota of one owner. All unauthenticated clients count as one owner. */
  get ownBytesMax(): number {
    return Math.floor(this.lentBytes * memoryLimits.memoryOwnerFractionMax);
  }

  allocate(user: RegionUser, requested: RegionRequest, label: string, now: number): number {
    if (requested.lease === sameLease) return memoryErrors.INVALID;
    const { size, isPersistent = false, replicas = 1 } = requested;
    const problem =
      leaseError(user, { ...requested, isPersistent: isPersistent || replicas > 1 }) ||
      this.#capacityError(user.owner, size) ||
      (isPersistent ? this.#diskError(size) : 0) ||
      (replicas > 1 && this.replicas?.isFull !== false ? memoryErrors.QUOTA : 0);
    if (problem < 0) return problem;
    const piece = this.memory.take(size);
    if (piece === null) return memoryErrors.NOMEM;
    let key = this.#deps.newKey();
    while (key === 0 || this.#index.find(key) >= 0 || this.#inactive.has(key))
      key = this.#deps.newKey();
    user.owner.referenceCount += 1;
    const slot = this.#add(key, user.owner, size, label);
    this.memory.assign(slot, piece);
    this.#index.add(slot);
    this.#lease(slot, user, requested, now);
    if (isPersistent) {
      this.persistent.begin(slot, false);
      this.persistent.metadataChanged(slot);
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

  /** Changes the size and the lease. Added bytes are zero, and truncated bytes are wiped. */
  reallocate(slot: number, user: RegionUser, requested: RegionRequest, now: number): number {
    const size = this.sizeOf(slot);
    const isSameSize = requested.size === size;
    const isPersistent = this.persistent.has(slot);
    const isDurable = isPersistent || this.#replicated.has(slot);
    const problem =
      (this.#inactive.get(this.#keys[slot] ?? 0)?.code ?? 0) ||
      leaseError(user, { ...requested, isPersistent: isDurable }) ||
      (isSameSize ? 0 : this.#growthError(slot, requested.size)) ||
      (isPersistent && requested.size > size ? this.#diskError(requested.size - size) : 0);
    if (problem < 0) return problem;
    const resized = isSameSize ? 0 : this.#resize(slot, requested.size);
    if (resized < 0) return resized;
    if (requested.lease !== sameLease) this.#lease(slot, user, requested, now);
    this.persistent.metadataChanged(slot);
    if (this.#replicated.has(slot)) this.replicas?.metadataChanged(this.handleOf(slot));
    return slot;
  }

  /** Resizes the region and preserves its content. Returns 0 or an error code. */
  #resize(slot: number, requested: number): number {
    const size = this.sizeOf(slot);
    const code = this.memory.resize(slot, size, requested);
    if (code < 0) return code;
    const account = this.#ownerOf(slot)?.account;
    if (account) account.bytes += costOf(requested) - costOf(size);
    this.#sizes[slot] = requested;
    this.persistent.resized(slot, size);
    return 0;
  }

  free(slot: number): void {
    const owner = this.#ownerOf(slot);
    if (owner) {
      owner.account.bytes -= costOf(this.sizeOf(slot)) + (this.#labels.has(slot) ? labelBytes : 0);
      this.#countGrants(slot, -(this.#grants.get(slot)?.size ?? 0));
      this.owners.release(owner);
    }
    this.memory.free(slot);
    this.#labels.delete(slot);
    this.#grants.delete(slot);
    const key = this.#keys[slot] ?? 0;
    if (!this.#removeInactive(key)) this.#index.delete(slot);
    this.#recordFreed(key);
    this.persistent.metadataChanged(slot);
    this.persistent.forget(slot);
    if (this.#replicated.has(slot)) {
      const handle = this.handleOf(slot);
      this.#replicated.delete(slot);
      this.replicas?.freed(handle);
    }
    this.#keys[slot] = 0;
    this.#expiries[slot] = this.#firstFree;
    this.#firstFree = slot;
    this.#count -= 1;
  }

  /**
   * Returns the region's slot if the user has all of the `requested` bits of `rights`, or else an
   * error code.
   */
  find(handle: Handle, user: RegionUser, requested: number): number {
    const slot = this.#matchesNode(handle) ? this.#index.find(handle.key) : -1;
    if (slot < 0) return this.#findInactive(handle, user, requested);
    if (requested > 0 && this.memory.isMoving(slot)) return memoryErrors.BUSY;
    if (this.#owners[slot] === user.owner.number) return slot;
    return (this.rightsOf(slot, user) & requested) === requested ? slot : memoryErrors.DENIED;
  }

  /**
   * Returns whether the region may be on another node, or in another process on this node. Host
   * memory and GPU memory have separate processes.
   */
  mayBeRemote(handle: Handle): boolean {
    if (this.#slotOf(handle.key) < 0 || !this.#matchesNode(handle)) return !this.wasFreed(handle);
    return this.replicas?.hasRemotePrimary(handle) ?? false;
  }

  /**
   * Checks the node prefix of a handle. A replicated region keeps the prefix of the node that
   * allocated it.
   */
  #matchesNode({ node, key }: Handle): boolean {
    if (this.#replicated.size === 0) return node === this.#deps.node;
    return node === (this.#replicated.get(this.#slotOf(key))?.node ?? this.#deps.node);
  }

  /**
   * Like `find`, for an inactive region. Its metadata can be read, and it can be freed if loading
   * failed.
   */
  #findInactive({ node, key }: Handle, user: RegionUser, requested: number): number {
    if (node !== this.#deps.node) return memoryErrors.NOTFOUND;
    const found = this.#inactive.get(key);
    if (found && this.#replicated.has(found.slot)) return memoryErrors.NOTFOUND;
    if (!found) return this.#freed.has(key) ? memoryErrors.NOTFOUND : this.unknown;
    if ((this.rightsOf(found.slot, user) & requested) !== requested) return memoryErrors.DENIED;
    const hasFailed = found.code !== memoryErrors.BUSY;
    return requested === 0 || (requested === rights.own && hasFailed) ? found.slot : found.code;
  }

  /** Returns whether a region with this handle was freed recently. */
  wasFreed({ node, key }: Handle): boolean {
    return node === this.#deps.node && this.#freed.has(key);
  }

  rightsOf(slot: number, { owner: { name, number } }: RegionUser): number {
    const isOwner =
      this.#owners[slot] === number || (name !== null && this.ownerNameOf(slot) === name);
    if (isOwner) return rights.read | rights.write | rights.own;
    return this.#grants.get(slot)?.get(name) ?? 0;
  }

  /**
   * Sets a grantee's permissions. Returns the slot or QUOTA.
   * @param allowed Bits of `rights`. 0 revokes the grant.
   */
  grant(slot: number, grantee: string, allowed: number): number {
    const grants = this.#grants.get(slot) ?? new Map<string, number>();
    const before = grants.size;
    const isNewGrant = allowed !== 0 && !grants.has(grantee);
    if (isNewGrant && (before >= memoryLimits.memoryGrantsMax || !this.#hasRoomForGrant(slot)))
      return memoryErrors.QUOTA;
    if (allowed === 0) grants.delete(grantee);
    else grants.set(grantee, allowed);
    this.#countGrants(slot, grants.size - before);
    if (grants.size === 0) this.#grants.delete(slot);
    else this.#grants.set(slot, grants);
    this.persistent.metadataChanged(slot);
    if (this.#replicated.has(slot)) this.replicas?.granted(this.handleOf(slot), grantee, allowed);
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

  /**
   * Must be called after every write to a region, so that the change is persisted or replicated.
   */
  changed(slot: number, offset: number, length: number): void {
    if (this.#replicated.size > 0 && this.#replicated.has(slot)) {
      const start = this.memory.startOf(slot) + offset;
      const bytes = this.memory.bytesOf(slot).subarray(start, start + length);
      this.replicas?.changed(this.handleOf(slot), offset, bytes);
    }
    this.persistent.changed(slot, offset, length);
  }

  #slotOf(key: number): number {
    const inactive = this.#inactive.size > 0 ? this.#inactive.get(key) : undefined;
    return inactive?.slot ?? this.#index.find(key);
  }

  /**
   * Registers a stored region. It stays inactive until `fill` has loaded its data and `activate` is
   * called.
   */
  restore({ key, owner, size, lease, seconds, label, grants }: StoredRegion, now: number): void {
    const piece = this.memory.take(size);
    const slot = this.#addInactive(key, this.owners.acquire(owner), size, piece, label);
    this.#setExpiry(slot, lease, now + seconds);
    if (grants.length > 0) this.#grants.set(slot, new Map(grants));
    this.#countGrants(slot, grants.length);
    this.persistent.begin(slot, true);
  }

  /** Returns whether the region has a timed lease. */
  isLeased(slot: number): boolean {
    return this.#leases[slot] === leases.time;
  }

  /** Changes the expiry of a timed lease from `from` to `to`, unless the lease has been renewed. */
  correctExpiry(key: number, from: number, to: number): void {
    const slot = this.#slotOf(key);
    if (slot >= 0 && this.isLeased(slot) && this.#expiries[slot] === from)
      this.#setExpiry(slot, leases.time, to);
  }

  /** Adds an inactive region. Null storage means that the allocation failed. */
  #addInactive(
    key: number,
    owner: RegionOwner,
    size: number,
    piece: RegionStorage | null,
    label: string,
  ): number {
    const code = piece === null ? memoryErrors.NOMEM : memoryErrors.BUSY;
    const slot = this.#add(key, owner, size, label);
    this.memory.assign(slot, piece ?? new Uint8Array(0));
    this.#inactive.set(key, { slot, code, waiting: [] });
    return slot;
  }

  /**
   * Creates the backup of a region. It starts zeroed and stays inactive until `activate` promotes
   * it. Returns 0 or an error code.
   * @param from The name with which the primary node authenticated. The backup counts against that
   *   name's quota, not against the quota of the region's owner.
   */
  addBackup(
    { node, key }: Handle,
    { owner: name, size, label, lease, seconds }: BackupMetadata & { readonly owner: string },
    from: string,
    now: number,
  ): number {
    // Reject a key that a local region already has, whether by chance or because the primary is
    // malicious.
    if (key === 0 || this.#slotOf(key) >= 0) return memoryErrors.BUSY;
    const owner = this.owners.acquire(name, from);
    const problem = this.#capacityError(owner, size);
    const piece = problem < 0 ? null : this.memory.take(size);
    if (piece === null) {
      this.owners.release(owner);
      return problem || memoryErrors.NOMEM;
    }
    const slot = this.#addInactive(key, owner, size, piece, label);
    this.#replicated.set(slot, { node, replicasNow: 2 });
    this.#setExpiry(slot, lease, now + seconds);
    return 0;
  }

  /** Updates the size and lease of a backup. Returns 0 or an error code. */
  updateBackup({ key }: Handle, { size, lease, seconds }: BackupMetadata, now: number): number {
    const slot = this.#slotOf(key);
    if (slot < 0) return memoryErrors.NOTFOUND;
    const isSameSize = size === this.sizeOf(slot);
    const problem = isSameSize ? 0 : this.#growthError(slot, size);
    if (problem < 0) return problem;
    const resized = isSameSize ? 0 : this.#resize(slot, size);
    if (resized === 0) this.#setExpiry(slot, lease, now + seconds);
    return resized;
  }

  /** Writes to a backup. Returns 0 or an error code. */
  overwrite({ key }: Handle, offset: number, bytes: Uint8Array): number {
    const slot = this.#slotOf(key);
    if (slot < 0) return memoryErrors.NOTFOUND;
    if (offset + bytes.length > this.sizeOf(slot)) return memoryErrors.OVERFLOW;
    this.memory.bytesOf(slot).set(bytes, this.memory.startOf(slot) + offset);
    return 0;
  }

  /** Frees the local copy of a replicated region. The region may still exist on another node. */
  drop({ key }: Handle): void {
    const slot = this.#slotOf(key);
    if (!this.#replicated.delete(slot)) return;
    this.free(slot);
    this.#freed.delete(key);
  }

  /** Records the number of replicas that are in sync. */
  replicated({ key }: Handle, replicasNow: number): void {
    const found = this.#replicated.get(this.#slotOf(key));
    if (found) found.replicasNow = replicasNow;
  }

  isReplicated(slot: number): boolean {
    return this.#replicated.size > 0 && this.#replicated.has(slot);
  }

  /** Returns the slot of an active or inactive region, or -1. */
  slotOf({ key }: Handle): number {
    return this.#slotOf(key);
  }

  grantsOf(slot: number): readonly (readonly [grantee: string, rights: number])[] {
    return [...(this.#grants.get(slot) ?? [])];
  }

  /**
   * Loads one stored chunk into an inactive region. Returns false if no more chunks are needed.
   * @param bytes Null if the chunk is corrupt.
   */
  fill(key: number, piece: number, bytes: Uint8Array | null): boolean {
    const found = this.#inactive.get(key);
    if (found?.code !== memoryErrors.BUSY) return false;
    if (bytes === null) {
      found.code = memoryErrors.CORRUPT;
      for (const done of found.waiting.splice(0)) done();
      return false;
    }
    const offset = piece * storedChunkBytes;
    const inRange = bytes.subarray(0, Math.max(0, this.sizeOf(found.slot) - offset));
    const start = this.memory.startOf(found.slot) + offset;
    if (inRange.length > 0) this.memory.bytesOf(found.slot).set(inRange, start);
    return true;
  }

  /** Activates a region that has finished loading, or a backup that has become the primary. */
  activate(key: number): void {
    const found = this.#inactive.get(key);
    if (found?.code !== memoryErrors.BUSY) return;
    this.#index.add(found.slot);
    this.#removeInactive(key);
  }

  #removeInactive(key: number): boolean {
    const found = this.#inactive.get(key);
    this.#inactive.delete(key);
    for (const done of found?.waiting ?? []) done();
    return found !== undefined;
  }

  /** Returns whether the region is being loaded from disk or copied for a resize. */
  isLoading({ key }: Handle): boolean {
    const found = this.#inactive.size > 0 ? this.#inactive.get(key) : undefined;
    const isLoading = found?.code === memoryErrors.BUSY && !this.#replicated.has(found.slot);
    return isLoading || (this.memory.isBusy && this.memory.isMoving(this.#slotOf(key)));
  }

  /** Calls `done` when the load or copy has finished, successfully or not. */
  whenLoaded({ key }: Handle, done: () => void): void {
    const found = this.#inactive.get(key);
    if (found && !this.memory.isMoving(found.slot)) found.waiting.push(done);
    else this.memory.whenMoved(this.#slotOf(key), done);
  }

  /**
   * Starts any slow work that must precede an allocation or resize. Returns a function that calls
   * back when the request should be retried, or null if it need not wait.
   * @param slot The region to resize, or a negative number for a new region.
   */
  prepareAllocation(slot: number, size: number): ((done: () => void) => void) | null {
    const { memory } = this;
    const isFull = this.usedBytes + this.#growthOf(slot, size) > this.lentBytes;
    if (isFull && size <= this.lentBytes && memory.isWiping)
      return (done) => memory.whenWiped(done);
    if (slot < 0 || !memory.isSlowResize(slot, this.sizeOf(slot), size)) return null;
    // If the move cannot start, the request proceeds and fails immediately.
    const isStarted =
      this.#growthError(slot, size) === 0 && memory.move(slot, this.sizeOf(slot), size);
    return isStarted ? (done) => memory.whenMoved(slot, done) : null;
  }

  handleOf(slot: number): Handle {
    const node = this.#replicated.size > 0 ? this.#replicated.get(slot)?.node : undefined;
    return { node: node ?? this.#deps.node, key: this.#keys[slot] ?? 0 };
  }

  sizeOf(slot: number): number {
    return this.#sizes[slot] ?? 0;
  }

  infoOf(slot: number, user: RegionUser | null, now: number): RegionInfo {
    const lease = this.#leases[slot] ?? 0;
    const replicated = this.#replicated.get(slot);
    return {
      handle: this.handleOf(slot),
      size: this.sizeOf(slot),
      seconds: lease === leases.time ? Math.max(0, (this.#expiries[slot] ?? 0) - now) : 0,
      lease,
      rights: user ? this.rightsOf(slot, user) : 0,
      label: this.#labels.get(slot) ?? '',
      isPersistent: this.persistent.has(slot),
      replicas: replicated ? 2 : 1,
      replicasNow: replicated?.replicasNow ?? 1,
    };
  }

  /** Whether listing the regions takes long enough to delay other clients. */
  get isListingSlow(): boolean {
    return this.#slotCount > manySlots;
  }

  /**
   * Returns the slots from `cursor` onwards on which the user has any rights, or all slots if
   * `user` is null. Scans a bounded number of slots. `next` is the next cursor, or 0 at the end.
   */
  list(cursor: number, user: RegionUser | null, max: number): { slots: number[]; next: number } {
    const slots: number[] = [];
    const end = Math.min(this.#slotCount, cursor + memoryLimits.memorySlotsScannedMax);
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

  /** Frees the regions whose lease ends with this connection, and releases its owner. */
  closed(user: RegionUser): void {
    for (const key of user.keys) {
      const slot = this.#index.find(key);
      if (slot >= 0 && this.#isLeasedTo(slot, user)) this.free(slot);
    }
    this.owners.release(user.owner);
  }

  /** Frees the regions whose timed lease has expired. */
  freeExpired(now: number): void {
    if (now < this.#nextExpiry) return;
    this.#nextExpiry = Number.POSITIVE_INFINITY;
    for (let slot = 0; slot < this.#slotCount; slot++) {
      if (this.#leases[slot] !== leases.time || this.#keys[slot] === 0) continue;
      const end = this.#expiries[slot] ?? 0;
      if (end <= now) this.free(slot);
      else this.#nextExpiry = Math.min(this.#nextExpiry, end);
    }
  }

  #ownerOf(slot: number): RegionOwner | null {
    return this.owners.at(this.#owners[slot] ?? 0);
  }

  #growthError(slot: number, size: number): number {
    const owner = this.#ownerOf(slot);
    if (owner === null) return memoryErrors.NOTFOUND;
    return this.#capacityError(owner, size, costOf(this.sizeOf(slot)), this.#growthOf(slot, size));
  }

  /** Returns how much more system memory the allocation or resize needs. */
  #growthOf(slot: number, size: number): number {
    return slot >= 0 && this.memory.movedTo(slot) === size ? 0 : this.memory.growthFor(size);
  }

  #capacityError(
    { account }: RegionOwner,
    size: number,
    releasedBytes = 0,
    growth = this.memory.growthFor(size),
  ): number {
    if (size < 1 || size > memoryLimits.memoryRegionBytesMax) return memoryErrors.INVALID;
    if (this.#count >= memoryLimits.memoryRegionsMax) return memoryErrors.QUOTA;
    // Wipe synchronously, so that an allocation right after a free does not have to wait.
    while (this.usedBytes + growth > this.lentBytes && this.memory.wipeNow());
    if (this.usedBytes + growth > this.lentBytes) return memoryErrors.NOMEM;
    if (growth > 0 && !this.#deps.isFree(growth)) return memoryErrors.NOMEM;
    const chargedBytes = account.bytes - releasedBytes + costOf(size);
    return chargedBytes > this.ownBytesMax ? memoryErrors.QUOTA : 0;
  }

  #diskError(size: number): number {
    const isStorable = this.#deps.isStorable?.(size) ?? false;
    if (!isStorable) return memoryErrors.NOMEM;
    return this.persistent.count < memoryLimits.memoryPersistentMax ? 0 : memoryErrors.QUOTA;
  }

  #lease(slot: number, user: RegionUser, { lease, seconds }: RegionRequest, now: number): void {
    this.#leases[slot] = lease;
    if (lease === leases.time) this.#setExpiry(slot, lease, now + seconds);
    else if (lease === leases.connection) {
      this.#expiries[slot] = user.number;
      // Prune stale keys at powers of two, so that repeated ALLOC and FREE cannot grow the list
      // forever.
      if (user.keys.length >= 64 && (user.keys.length & (user.keys.length - 1)) === 0)
        user.keys = user.keys.filter((key) => this.#isLeasedTo(this.#index.find(key), user));
      user.keys.push(this.#keys[slot] ?? 0);
    }
  }

  #setExpiry(slot: number, lease: number, end: number): void {
    this.#leases[slot] = lease;
    this.#expiries[slot] = Math.min(end, none);
    if (lease === leases.time) this.#nextExpiry = Math.min(this.#nextExpiry, end);
  }

  #isLeasedTo(slot: number, { number }: RegionUser): boolean {
    return this.#leases[slot] === leases.connection && this.#expiries[slot] === number;
  }

  #recordFreed(key: number): void {
    this.#freed.add(key);
    const [oldest] = this.#freed;
    if (this.#freed.size > freedMax && oldest !== undefined) this.#freed.delete(oldest);
  }

  #freeSlot(): number {
    const slot = this.#firstFree;
    if (slot !== none) {
      this.#firstFree = this.#expiries[slot] ?? none;
      return slot;
    }
    if (this.#slotCount === this.#keys.length) this.#grow(this.#slotCount * 2);
    this.#slotCount += 1;
    return this.#slotCount - 1;
  }

  /**
   * Enlarges the per-slot arrays. Doubling their length wastes no memory, because untouched pages
   * are not resident.
   */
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
    this.#expiries = wider(this.#expiries, new Uint32Array(length));
  }
}

function leaseError(
  { owner }: RegionUser,
  { lease, seconds, isPersistent = false }: RegionRequest,
): number {
  // A persistent or replicated region must outlive its connection.
  if (lease === leases.connection) return isPersistent ? memoryErrors.INVALID : 0;
  if (lease === sameLease) return 0;
  if (lease > leases.untilFreed || (lease === leases.time && seconds === 0))
    return memoryErrors.INVALID;
  return owner.name === null ? memoryErrors.DENIED : 0;
}

/** Returns how much a region of this size counts against its owner's quota. */
function costOf(size: number): number {
  return (size > slabUnitBytesMax ? size : unitBytesFor(size)) + recordBytes;
}
