/** Tests the region table against a reference model, and its quotas and persistence. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { leases, memoryErrors, rights } from './frames.ts';
import type { StoredRegion } from './persistent-regions.ts';
import type { RegionUser } from './region-owners.ts';
import { Regions } from './regions.ts';

const node = 7;
const { NOMEM, NOTFOUND, DENIED, QUOTA, INVALID } = memoryErrors;

/** Creates a region table. Unless `isUnique` is set, every tenth generated key is a duplicate. */
function regionsOf(lentBytes: number, { spread = 1, isUnique = false } = {}): Regions {
  let key = 1;
  const newKey = () => (isUnique ? key++ : Math.floor((key++ * 9) / 10)) * spread;
  const regions = new Regions({ node, newKey, isFree: () => true, isStorable: () => true });
  regions.lentBytes = lentBytes;
  return regions;
}

const untilFreed = (size: number) => ({ size, lease: leases.untilFreed, seconds: 0 });

/** One operation. `region` is an index modulo the number of regions. */
type Step =
  | { kind: 'allocate'; user: number; size: number; lease: number }
  | { kind: 'reallocate'; region: number; size: number }
  | { kind: 'free' | 'write' | 'grant'; region: number; user: number }
  | { kind: 'close'; user: number }
  | { kind: 'wait'; seconds: number };

/** The reference model of one region. */
interface Expected {
  readonly slot: number;
  readonly owner: number;
  readonly end: number;
  readonly session: RegionUser | null;
  granted: boolean;
  bytes: Uint8Array;
}

const number = fc.nat(1000);
const user = fc.nat(2);
const size = fc.oneof(
  fc.constantFrom(1, 16, 17, 64, 4096, 32_768, 32_769),
  fc.integer({ min: 1, max: 80_000 }),
);
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('allocate'), user, size, lease: fc.nat(2) }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('reallocate'), region: number, size }) },
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constantFrom('free', 'write', 'grant'), region: number, user }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('close'), user }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('wait'), seconds: fc.nat(50) }) },
);

class Model {
  // The spread makes the keys collide in the hash index.
  readonly regions = regionsOf(1 << 30, { spread: 1024 });
  readonly users = [0, 1, 2].map((each) => this.regions.owners.newUser(`user:${each}`));
  expected: Expected[] = [];
  now = 0;

  take(one: Step): void {
    const { regions, users } = this;
    const chosen = 'region' in one ? this.expected[one.region % this.expected.length] : undefined;
    if (one.kind === 'allocate') this.#allocate(one);
    else if (one.kind === 'close') {
      const session = users[one.user];
      if (session) regions.closed(session);
      users[one.user] = regions.owners.newUser(`user:${one.user}`);
      this.expected = this.expected.filter((each) => each.session !== session);
    } else if (one.kind === 'wait') {
      this.now += one.seconds;
      regions.freeExpired(this.now);
      regions.memory.work();
      this.expected = this.expected.filter(({ end }) => end > this.now);
    } else if (chosen !== undefined) this.#change(one, chosen);
  }

  #allocate({ user: by, size: length, lease }: Step & { kind: 'allocate' }): void {
    const session = this.users[by];
    if (!session) return;
    const requested = { size: length, lease, seconds: 30 };
    const slot = this.regions.allocate(session, requested, '', this.now);
    assert.ok(slot >= 0);
    const end = lease === leases.time ? this.now + 30 : Number.POSITIVE_INFINITY;
    const ends = { end, session: lease === leases.connection ? session : null };
    const bytes = new Uint8Array(length);
    this.expected.push({ slot, owner: by, ...ends, granted: false, bytes });
  }

  #change(one: Step, chosen: Expected): void {
    const { regions, users } = this;
    const owner = users[chosen.owner];
    if (!owner) return;
    if (one.kind === 'reallocate') {
      const requested = { size: one.size, lease: 255, seconds: 0 };
      assert.equal(regions.reallocate(chosen.slot, owner, requested, this.now), chosen.slot);
      const bytes = new Uint8Array(one.size);
      bytes.set(chosen.bytes.subarray(0, one.size));
      chosen.bytes = bytes;
    } else if (one.kind === 'grant') {
      regions.grant(chosen.slot, 'user:2', chosen.granted ? 0 : rights.read);
      chosen.granted = !chosen.granted;
    } else if (one.kind === 'free') {
      const handle = regions.handleOf(chosen.slot);
      regions.free(chosen.slot);
      assert.equal(regions.find(handle, owner, rights.read), NOTFOUND);
      assert.ok(regions.wasFreed(handle));
      this.expected = this.expected.filter((each) => each !== chosen);
    } else if (one.kind === 'write') {
      const start = regions.memory.startOf(chosen.slot);
      const value = (chosen.slot % 255) + 1;
      regions.memory.bytesOf(chosen.slot).fill(value, start, start + chosen.bytes.length);
      chosen.bytes.fill(value);
    }
  }

  check(): void {
    const { regions, users, expected } = this;
    assert.equal(regions.count, expected.length);
    for (const { slot, owner, granted, bytes } of expected) {
      const handle = regions.handleOf(slot);
      for (const [by, session] of users.entries()) {
        const isAllowed = by === owner || (by === 2 && granted);
        assert.equal(regions.find(handle, session, rights.read), isAllowed ? slot : DENIED);
      }
      const start = regions.memory.startOf(slot);
      const found = regions.memory.bytesOf(slot).subarray(start, start + bytes.length);
      assert.equal(Buffer.compare(found, bytes), 0);
      assert.equal(regions.sizeOf(slot), bytes.length);
    }
  }
}

test('regions keep their owner, lease and content under random operations', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const model = new Model();
      for (const one of steps) {
        model.take(one);
        model.check();
      }
      for (const session of model.users) model.regions.closed(session);
      for (const { slot, session } of model.expected) if (!session) model.regions.free(slot);
      while (model.regions.memory.work());
      assert.equal(model.regions.count, 0);
      // At most one slab of each size class remains.
      assert.ok(model.regions.usedBytes < 40 * (256 << 10));
    }),
    { numRuns: 200 },
  );
});

test("allocations are limited by the lent memory and by the owner's quota", () => {
  const regions = regionsOf(10 << 20);
  const anna = regions.owners.newUser('user:anna');
  const ben = regions.owners.newUser('user:ben');
  const tryAllocate = (by: RegionUser, requested: number) =>
    regions.allocate(by, untilFreed(requested), '', 0);
  assert.equal(tryAllocate(anna, 0), INVALID);
  assert.equal(tryAllocate(anna, 11 << 20), NOMEM);
  assert.equal(tryAllocate(anna, 2 ** 63), INVALID);
  const first = tryAllocate(anna, 8 << 20);
  assert.equal(tryAllocate(anna, 900_000), first + 1);
  assert.equal(tryAllocate(anna, 200_000), QUOTA);
  assert.equal(tryAllocate(ben, 500_000), first + 2);
  assert.equal(tryAllocate(ben, 900_000), NOMEM);
  regions.free(first);
  // Freed memory is wiped before it is reused.
  assert.ok(regions.memory.isWiping);
  assert.ok(tryAllocate(ben, 4 << 20) >= 0);
  assert.ok(!regions.memory.isWiping);
});

test("a backup belongs to the region's owner but counts against the primary's quota", () => {
  const regions = regionsOf(100 << 20);
  const anna = regions.owners.newUser('user:anna');
  const copy = (key: number, mebibytes: number, owner = 'user:anna') => {
    const metadata = { ...untilFreed(mebibytes << 20), label: '', epoch: 1, owner };
    return regions.addBackup({ node: 7, key }, metadata, 'replica:7', 0);
  };
  assert.equal(copy(1001, 50), 0);
  assert.equal(copy(1002, 30, 'user:ben'), 0);
  assert.equal(copy(1003, 15), QUOTA);
  // The backups do not reduce the owner's own quota.
  assert.equal(anna.owner.account.bytes, 0);
  const own = regions.allocate(anna, untilFreed(15 << 20), '', 0);
  assert.ok(own >= 0);
  regions.activate(1001);
  const slot = regions.find({ node: 7, key: 1001 }, anna, rights.own);
  assert.ok(slot >= 0);
  assert.equal(regions.find({ node: 7, key: 1001 }, regions.owners.newUser('user:ben'), 1), DENIED);
  regions.free(slot);
  while (regions.memory.work());
  assert.equal(copy(1003, 15), 0);
});

test('grants count against the quota until their region is freed', () => {
  const regions = regionsOf(1 << 20);
  const anna = regions.owners.newUser('user:anna');
  const slots: number[] = [];
  const grantAll = () => {
    const slot = regions.allocate(anna, untilFreed(1), 'mine', 0);
    if (slot >= 0) slots.push(slot);
    return Array.from({ length: 200 }, (_, at) => regions.grant(slot, `key:${at}`, 1)).at(-1) ?? 0;
  };
  while (grantAll() >= 0) assert.ok(slots.length < 100);
  assert.ok(anna.owner.account.bytes <= regions.ownBytesMax);
  for (const slot of slots) regions.free(slot);
  assert.equal(anna.owner.account.bytes, 0);
  assert.ok(grantAll() >= 0);
});

test('an unauthenticated client can only allocate regions that end with its connection', () => {
  const regions = regionsOf(10 << 20);
  const one = regions.owners.newUser(null);
  const other = regions.owners.newUser(null);
  assert.equal(regions.allocate(one, untilFreed(5), '', 0), DENIED);
  const slot = regions.allocate(one, { ...untilFreed(5), lease: leases.connection }, '', 0);
  assert.equal(regions.find(regions.handleOf(slot), other, rights.read), DENIED);
  assert.deepEqual(regions.list(0, other, 10), { slots: [], next: 0 });
  regions.closed(one);
  assert.equal(regions.count, 0);
});

test('repeated allocation and freeing does not leak memory', () => {
  const regions = regionsOf(10 << 20);
  const busy = regions.owners.newUser(null);
  for (let round = 0; round < 10_000; round++) {
    regions.free(regions.allocate(busy, { size: 64, lease: 0, seconds: 0 }, '', 0));
  }
  assert.ok(busy.keys.length <= 64);
  assert.ok(regions.usedBytes < 1 << 20);
});

test('200,000 small regions have little overhead', () => {
  const regions = regionsOf(1 << 30);
  const owner = regions.owners.newUser('user:anna');
  for (let index = 0; index < 200_000; index++) regions.allocate(owner, untilFreed(64), '', 0);
  assert.ok(regions.usedBytes / 200_000 <= 64 + 66);
  const all: number[] = [];
  for (let cursor = 0; ;) {
    const { slots, next } = regions.list(cursor, owner, 70_000);
    all.push(...slots);
    if (next === 0) break;
    cursor = next;
  }
  assert.equal(new Set(all).size, 200_000);
});

/** A fake disk that can simulate being full. */
class Disk {
  readonly regions = new Map<number, { facts: StoredRegion; pieces: Map<number, Uint8Array> }>();

  /** Stores up to `max` pending changes, or fails them if the disk is full. */
  take(regions: Regions, max: number, isFull: boolean): void {
    const storing = regions.persistent.nextToStore(max, 0);
    if (!storing) return;
    for (const key of isFull ? [] : storing.freed) this.regions.delete(key);
    for (const change of isFull ? [] : storing.changes) {
      if (change.kind === 'piece') {
        this.regions.get(change.key)?.pieces.set(change.piece, change.bytes);
        continue;
      }
      const { region: metadata, keptBytes } = change;
      const pieces = [...(this.regions.get(metadata.key)?.pieces ?? [])];
      const kept = pieces.filter(([piece]) => piece < keptBytes / (16 << 10));
      this.regions.set(metadata.key, { facts: metadata, pieces: new Map(kept) });
    }
    storing.settled(isFull ? NOMEM : 0);
  }

  /** Returns the regions as they would be restored after a reboot. */
  read(): Regions {
    const regions = regionsOf(1 << 30);
    for (const { facts: metadata, pieces } of this.regions.values()) {
      regions.restore(metadata, 0);
      for (const [piece, bytes] of pieces) regions.fill(metadata.key, piece, bytes);
      regions.activate(metadata.key);
    }
    return regions;
  }
}

const diskStep = fc.record({
  kind: fc.oneof(
    { weight: 20, arbitrary: fc.constantFrom('write', 'reallocate', 'store', 'refuse') },
    { weight: 5, arbitrary: fc.constantFrom('allocate', 'grant') },
    { weight: 1, arbitrary: fc.constant('free') },
  ),
  region: fc.nat(1),
  size,
  offset: fc.nat(80_000),
});

test('the stored regions match memory after random operations and disk failures', async () => {
  await fc.assert(
    fc.property(fc.array(diskStep, { minLength: 20, maxLength: 60 }), (steps) => {
      // Real keys are 48 random bits, so a key is not reused before the disk has recorded the free.
      const regions = regionsOf(1 << 30, { isUnique: true });
      const disk = new Disk();
      const anna = regions.owners.newUser('user:anna');
      let slots: number[] = [];
      const exists = (slot: number) => regions.handleOf(slot).key !== 0;
      for (const [index, { kind, region, size: length, offset }] of steps.entries()) {
        slots = slots.filter(exists);
        const slot = slots[region % slots.length];
        if (kind === 'allocate') {
          slots.push(regions.allocate(anna, { ...untilFreed(length), isPersistent: true }, 'a', 0));
        } else if (kind === 'store' || kind === 'refuse') {
          disk.take(regions, 1 + (offset % 9), kind === 'refuse');
        } else if (slot === undefined) continue;
        else if (kind === 'free') regions.free(slot);
        else if (kind === 'grant') regions.grant(slot, `user:${region}`, rights.read);
        else if (kind === 'reallocate')
          assert.equal(regions.reallocate(slot, anna, untilFreed(length), 0), slot);
        else {
          const from = offset % regions.sizeOf(slot);
          const count = Math.min(length, regions.sizeOf(slot) - from);
          const start = regions.memory.startOf(slot) + from;
          regions.memory.bytesOf(slot).fill((index % 255) + 1, start, start + count);
          regions.changed(slot, from, count);
        }
      }
      let result = 1;
      regions.persistent.changes.whenStored((code) => {
        result = code;
      });
      for (let round = 0; round < 1000; round++) disk.take(regions, 3, false);
      assert.equal(result, 0);
      slots = slots.filter(exists);
      const later = disk.read();
      const then = later.owners.newUser('user:anna');
      const ben = later.owners.newUser('user:1');
      assert.equal(later.count, slots.length);
      assert.equal(later.persistent.bytes, regions.persistent.bytes);
      for (const slot of slots) {
        const found = later.find(regions.handleOf(slot), then, rights.own | rights.write);
        assert.ok(found >= 0);
        const [one, other] = [regions, later].map((from, index) => {
          const at = index === 0 ? slot : found;
          const start = from.memory.startOf(at);
          return from.memory.bytesOf(at).subarray(start, start + from.sizeOf(at));
        });
        assert.equal(Buffer.compare(one ?? Buffer.of(1), other ?? Buffer.of()), 0);
        const granted = regions.rightsOf(slot, regions.owners.newUser('user:1'));
        assert.equal(later.rightsOf(found, ben), granted);
      }
    }),
    { numRuns: 500 },
  );
});

test('a loading region reports BUSY, and a corrupt region can be freed', () => {
  const before = regionsOf(1 << 30);
  const disk = new Disk();
  const requested = { ...untilFreed(50_000), isPersistent: true };
  const slots = [0, 1].map(() =>
    before.allocate(before.owners.newUser('user:anna'), requested, '', 0),
  );
  disk.take(before, 9, false);
  const after = regionsOf(1 << 30);
  for (const { facts: metadata } of disk.regions.values()) after.restore(metadata, 0);
  const anna = after.owners.newUser('user:anna');
  const ben = after.owners.newUser('user:ben');
  const [loading = { node, key: 0 }, damaged = loading] = slots.map((it) => before.handleOf(it));
  after.fill(damaged.key, 1, null);
  after.activate(damaged.key);
  assert.equal(after.find(loading, anna, rights.read), memoryErrors.BUSY);
  assert.equal(after.find(loading, anna, rights.own), memoryErrors.BUSY);
  assert.equal(after.find(damaged, anna, rights.read), memoryErrors.CORRUPT);
  assert.equal(after.find(loading, ben, rights.read), DENIED);
  const slot = after.find(damaged, anna, rights.own);
  assert.equal(after.reallocate(slot, anna, untilFreed(5), 0), memoryErrors.CORRUPT);
  after.free(slot);
  assert.equal(after.find(damaged, anna, rights.read), NOTFOUND);
  disk.take(after, 9, false);
  assert.deepEqual([...disk.regions.keys()], [loading.key]);
});
