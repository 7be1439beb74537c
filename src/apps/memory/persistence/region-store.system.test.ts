/**
 * Tests persistent regions on real disks: restarts, corruption, a full disk, power loss and clock
 * errors.
 */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { MusterError } from '../../../lib/errors.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import { createDisk, testDiskSkipReason } from '../../../platform/store/testing/disk.ts';
import { type Handle, leases, memoryErrors, rights } from '../model/frames.ts';
import { Regions } from '../model/regions.ts';
import { RegionStore } from './region-store.ts';

const megabyte = 1 << 20;
const nodeId = '00070000';

async function testDirectory(context: TestContext): Promise<string> {
  const home = await mkdtemp(join(tmpdir(), 'regions-'));
  context.after(() => rm(home, { recursive: true, force: true }));
  return home;
}

/** Simulates the start of a memory process, which restores the regions in the data directory. */
async function startProcess(context: TestContext, home: string, clock = createSystemClock()) {
  const random = createSystemRandom();
  const problems: MusterError[] = [];
  const regions: Regions = new Regions({
    node: 7,
    newKey: () => Buffer.from(random.bytes(6)).readUIntBE(0, 6),
    isFree: () => true,
    isStorable: (bytes) => store.hasRoomFor(bytes),
  });
  regions.lentBytes = 256 * megabyte;
  const deps = { home, nodeId, regions, random, clock };
  const store = new RegionStore({ ...deps, report: (problem) => problems.push(problem) });
  context.after(() => store.close());
  await store.open();
  await store.load();
  const anna = regions.owners.newUser('user:anna');
  return {
    regions,
    store,
    problems,
    anna,
    stored: () => new Promise<number>((done) => regions.persistent.changes.whenStored(done)),
    allocate(size: number): Handle {
      const allocation = { size, lease: leases.untilFreed, seconds: 0, isPersistent: true };
      const slot = regions.allocate(anna, allocation, 'weights', 0);
      assert.ok(slot >= 0);
      return regions.handleOf(slot);
    },
    write(handle: Handle, offset: number, text: string) {
      const slot = regions.find(handle, anna, rights.write);
      regions.memory.bytesOf(slot).set(Buffer.from(text), regions.memory.startOf(slot) + offset);
      regions.changed(slot, offset, text.length);
    },
    /** Returns the text at the offset, or an error code. */
    read(handle: Handle, offset: number, length: number): string | number {
      const slot = regions.find(handle, anna, rights.read);
      if (slot < 0) return slot;
      const start = regions.memory.startOf(slot) + offset;
      return Buffer.from(regions.memory.bytesOf(slot).subarray(start, start + length)).toString();
    },
  };
}

/** Returns the content of all storage files as one string. */
function diskOf(home: string): string {
  const directory = join(home, 'memory');
  return readdirSync(directory)
    .map((name) => readFileSync(join(directory, name)).toString('latin1'))
    .join('');
}

test('regions are restored, encrypted on disk, and deleted from disk when freed', async (context) => {
  const home = await testDirectory(context);
  const first = await startProcess(context, home);
  const small = first.allocate(100);
  const large = first.allocate(10 * megabyte);
  first.write(small, 7, 'a small secret');
  first.write(large, 9 * megabyte, 'a large secret');
  assert.equal(await first.stored(), 0);
  assert.ok(!/secret|anna|weights/.test(diskOf(home)));
  for (const name of readdirSync(join(home, 'memory')))
    assert.equal(statSync(join(home, 'memory', name)).mode & 0o077, 0, name);
  await first.store.close();

  const second = await startProcess(context, home);
  assert.equal(second.read(small, 7, 14), 'a small secret');
  assert.equal(second.read(large, 9 * megabyte, 14), 'a large secret');
  second.write(large, 0, 'x'.repeat(9 * megabyte));
  assert.equal(await second.stored(), 0);
  const path = join(home, 'memory', 'regions.sqlite');
  for (const handle of [small, large])
    second.regions.free(second.regions.find(handle, second.anna, rights.own));
  assert.equal(await second.stored(), 0);
  await until('the disk space is reclaimed', () => statSync(path).size < megabyte);
  await second.store.close();
  assert.equal((await startProcess(context, home)).regions.count, 0);
});

test('corruption affects only one region, and a wrong key is reported without destroying data', async (context) => {
  const home = await testDirectory(context);
  const first = await startProcess(context, home);
  const handles = [first.allocate(megabyte), first.allocate(megabyte)];
  for (const handle of handles) first.write(handle, 0, 'x'.repeat(megabyte));
  assert.equal(await first.stored(), 0);
  await first.store.close();
  const path = join(home, 'memory', 'regions.sqlite');
  const bytes = readFileSync(path);
  const middle = Math.floor(bytes.length / 4);
  bytes[middle] = (bytes[middle] ?? 0) ^ 1;
  writeFileSync(path, bytes);

  const second = await startProcess(context, home);
  const found = handles.map((handle) => second.read(handle, 0, 1));
  assert.deepEqual(found.toSorted(), [memoryErrors.CORRUPT, 'x']);
  await second.store.close();
  const keyPath = join(home, 'memory', 'key');
  const key = readFileSync(keyPath);
  writeFileSync(keyPath, 'ab'.repeat(32));
  const third = await startProcess(context, home);
  assert.match(third.problems[0]?.message ?? '', /2 regions on the disk cannot be read/);
  await third.store.close();
  writeFileSync(keyPath, key);
  assert.equal((await startProcess(context, home)).regions.count, 2);
});

test('an invalid database is reported, and requests for its regions get CORRUPT', async (context) => {
  const home = await testDirectory(context);
  const first = await startProcess(context, home);
  const handle = first.allocate(100);
  assert.equal(await first.stored(), 0);
  await first.store.close();
  writeFileSync(join(home, 'memory', 'regions.sqlite'), 'x'.repeat(8192));
  const second = await startProcess(context, home);
  assert.equal(second.read(handle, 0, 1), memoryErrors.CORRUPT);
  assert.match(second.problems[0]?.message ?? '', /is damaged/);
  second.allocate(100);
  assert.equal(await second.stored(), memoryErrors.NOMEM);
  assert.equal(second.regions.count, 0);
});

const skip = testDiskSkipReason();

test('on a full disk, writes fail, regions can be freed, and changes are stored later', {
  skip,
}, async (context) => {
  const { directory } = createDisk(context, 64);
  const first = await startProcess(context, directory);
  const ledger = first.allocate(8 * megabyte);
  const other = first.allocate(8 * megabyte);
  first.write(other, 0, 'y'.repeat(8 * megabyte));
  assert.equal(await first.stored(), 0);
  const { bavail, frsize } = statfsSync(directory);
  const ballast = join(directory, 'ballast');
  writeFileSync(ballast, Buffer.alloc(bavail * frsize - megabyte));
  first.write(ledger, 0, 'x'.repeat(8 * megabyte));
  assert.equal(await first.stored(), memoryErrors.NOMEM);
  assert.match(first.problems[0]?.message ?? '', /disk is full/);
  const allocation = { size: megabyte, lease: leases.untilFreed, seconds: 0, isPersistent: true };
  assert.equal(first.regions.allocate(first.anna, allocation, '', 0), memoryErrors.NOMEM);
  rmSync(ballast);
  await until('the changes are stored', async () => (await first.stored()) === 0);
  writeFileSync(ballast, Buffer.alloc(statfsSync(directory).bavail * frsize - 100_000));
  first.regions.free(first.regions.find(other, first.anna, rights.own));
  assert.equal(await first.stored(), 0);
  await first.store.close();
  const second = await startProcess(context, directory);
  assert.equal(second.read(ledger, 0, 8 * megabyte), 'x'.repeat(8 * megabyte));
  assert.equal(second.regions.count, 1);
  await second.store.close();
});

test('acknowledged writes survive a power cut, and unacknowledged ones corrupt nothing', {
  skip,
}, async (context) => {
  const disk = createDisk(context, 64);
  const first = await startProcess(context, disk.directory);
  const handle = first.allocate(4 * megabyte);
  first.write(handle, 0, 'x'.repeat(4 * megabyte));
  assert.equal(await first.stored(), 0);
  first.write(handle, megabyte, 'y'.repeat(2 * megabyte));
  disk.cutPower();
  assert.equal(await first.stored(), memoryErrors.NOMEM);
  await first.store.close();
  disk.restart();
  const second = await startProcess(context, disk.directory);
  assert.equal(second.read(handle, 0, megabyte), 'x'.repeat(megabyte));
  assert.match(String(second.read(handle, 0, 4 * megabyte)), /^x+(?:y+x+)?$/);
  assert.deepEqual(second.problems, []);
  await second.store.close();
});

test('a wrong wall clock at startup does not expire leases', async (context) => {
  const system = createSystemClock();
  const now = () => Math.floor(system.now() / 1000);
  const year = 365 * 24 * 3600 * 1000;
  for (const wrongMs of [year, -year]) {
    const home = await testDirectory(context);
    const first = await startProcess(context, home);
    const handles = [3600, 1].map((seconds) => {
      const allocation = { size: 100, lease: leases.time, seconds, isPersistent: true };
      return first.regions.handleOf(first.regions.allocate(first.anna, allocation, '', now()));
    });
    assert.equal(await first.stored(), 0);
    await first.store.close();

    let offMs = wrongMs;
    let settle = () => {};
    const second = await startProcess(context, home, {
      ...system,
      // The second region's lease has expired.
      wallNow: () => system.wallNow() + 2000 + offMs,
      after(delayMs, callback) {
        if (delayMs !== taskLimits.clockGracePeriodMs) return system.after(delayMs, callback);
        settle = callback;
        return () => {};
      },
    });
    const { regions, anna } = second;
    const survivors = handles.map((handle) => {
      regions.freeExpired(now() + taskLimits.clockGracePeriodMs / 1000);
      return regions.find(handle, anna, rights.read) >= 0;
    });
    assert.deepEqual(survivors, [true, true]);
    offMs = 0;
    settle();
    regions.freeExpired(now());
    const slots = handles.map((handle) => regions.find(handle, anna, rights.read));
    assert.equal(slots[1], memoryErrors.NOTFOUND);
    const { seconds } = regions.infoOf(slots[0] ?? -1, anna, now());
    assert.ok(seconds > 3000 && seconds <= 3600, String(seconds));
  }
});
