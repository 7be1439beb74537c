import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, rm, utimes } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { FileBlobs } from '../files/blob-store.ts';
import { type FilesKept, Retention } from './retention.ts';

const directories: string[] = [];
after(() => Promise.all(directories.map((directory) => rm(directory, { recursive: true }))));

const sizeBytes = 1 << 20;
const hourMs = 3600 * 1000;
const dayMs = 24 * hourMs;

async function blobsOf(clock: Clock): Promise<FileBlobs> {
  const root = await mkdtemp(join(tmpdir(), 'retention-'));
  directories.push(root);
  const blobs = new FileBlobs(root, clock);
  await blobs.start();
  return blobs;
}

const uploads = { isAwaited: () => false, release() {} };
const log = { debug() {}, info() {}, warn() {}, error() {} };

/** Files of 1 MiB that were used so many days ago, the first of which a task needs. */
async function keptOf(
  daysAgo: readonly number[],
  filesKept: FilesKept,
  { isDiskLow = false, isLater = false } = {},
) {
  const clock = new ManualClock();
  const blobs = await blobsOf(clock);
  const hashes: string[] = [];
  for (const [index, days] of daysAgo.entries()) {
    const content = Buffer.alloc(sizeBytes, index + 1);
    const sha256 = createHash('sha256').update(content).digest('hex');
    await blobs.put(sha256, Readable.from([content]), sizeBytes);
    const at = new Date(Date.now() - days * dayMs);
    await utimes(blobs.pathOf(sha256), at, at);
    hashes.push(sha256);
  }
  const store = createMemoryStore();
  await store.open();
  Object.defineProperty(blobs, 'isDiskLow', { value: isDiskLow });
  const neededFiles = () => new Set(hashes.slice(0, 1));
  const retention = new Retention({ store, blobs, uploads, clock, log, filesKept, neededFiles });
  await retention.run();
  if (isLater) {
    clock.advance(hourMs);
    await retention.run();
  }
  const left = new Set((await blobs.list()).map(({ sha256 }) => sha256));
  assert.equal(blobs.usage.files, left.size);
  return daysAgo.filter((_days, index) => left.has(hashes[index] ?? ''));
}

test('files past the bytes that are kept go, the oldest first, and never one that a task needs', async () => {
  const kept = { bytesMax: 3 * sizeBytes, accountBytesMax: null, ageMsMax: 30 * dayMs };
  assert.deepEqual(await keptOf([9, 1, 8, 2, 7], kept), [9, 1, 2]);
  assert.deepEqual(await keptOf([9, 1, 8], kept), [9, 1, 8]);
});

test('files that nobody has used for long go, however much room there is', async () => {
  const kept = { bytesMax: null, accountBytesMax: null, ageMsMax: 5 * dayMs };
  assert.deepEqual(await keptOf([9, 1, 8, 2, 7], kept, { isLater: true }), [9, 1, 2]);
});

test('what was used just now stays past every bound', async () => {
  assert.deepEqual(
    await keptOf([9, 0, 0, 1], { bytesMax: 0, accountBytesMax: null, ageMsMax: 0 }),
    [9, 0, 0],
  );
});

test('a disk that is nearly full loses its oldest files, and no more than it takes', async () => {
  const kept = { bytesMax: null, accountBytesMax: null, ageMsMax: 30 * dayMs };
  assert.deepEqual(await keptOf([9, 1, 8, 2], kept, { isDiskLow: true }), [9, 1, 2]);
});

test('no file goes because the clock is set, at a start or later, back or ahead', async () => {
  const clock = new ManualClock();
  let yearsAhead = 3;
  const wallNow = () => clock.wallNow() + yearsAhead * 365 * dayMs;
  const set = { now: () => clock.now(), after: () => () => {}, wallNow };
  const blobs = await blobsOf(set);
  const store = createMemoryStore();
  await store.open();
  const filesKept = { bytesMax: null, accountBytesMax: null, ageMsMax: dayMs };
  const neededFiles = () => new Set<string>();
  const parts = { store, blobs, uploads, clock: set, log, filesKept, neededFiles };
  const sha256 = createHash('sha256').update('output').digest('hex');
  const put = () => blobs.put(sha256, Readable.from([Buffer.from('output')]), sizeBytes);
  yearsAhead = 0;
  await put();
  const retention = new Retention(parts);
  for (const years of [3, 0, -3, 0, 3]) {
    yearsAhead = years;
    await retention.run();
    assert.equal((await blobs.list()).length, 1, `${years} years ahead`);
    clock.advance(years === 3 ? 60_000 : hourMs);
  }
  clock.advance(hourMs);
  await retention.run();
  assert.equal((await blobs.list()).length, 1, 'it counts as used when the clock was set');
  clock.advance(2 * dayMs);
  await retention.run();
  assert.equal((await blobs.list()).length, 0);
});

test('files of a deleted task go, also while others are deleted without a pause', async () => {
  const clock = new ManualClock();
  const blobs = await blobsOf(clock);
  const sha256 = createHash('sha256').update('output').digest('hex');
  await blobs.put(sha256, Readable.from([Buffer.from('output')]), sizeBytes);
  const store = createMemoryStore();
  await store.open();
  const filesKept = { bytesMax: null, accountBytesMax: null, ageMsMax: dayMs };
  const neededFiles = () => new Set<string>();
  const retention = new Retention({ store, blobs, uploads, clock, log, filesKept, neededFiles });
  retention.start();
  clock.advance(10_000);
  retention.release([sha256]);
  await until('the file is gone', async () => {
    clock.advance(500);
    retention.release(['0'.repeat(64)]);
    return (await blobs.list()).length === 0;
  });
  retention.stop();
});

test('few tasks at a time are read to find out whose files are needed: each may be large', async () => {
  const clock = new ManualClock();
  const store = createMemoryStore();
  await store.open();
  const read = store.tasks.bind(store);
  const limitsAsked: number[] = [];
  store.tasks = async (filter, page) => {
    limitsAsked.push(page.limit);
    return await read(filter, page);
  };
  const filesKept = { bytesMax: null, accountBytesMax: null, ageMsMax: dayMs };
  const parts = { store, blobs: await blobsOf(clock), uploads, clock, log, filesKept };
  await new Retention({ ...parts, neededFiles: () => new Set() }).prunable();
  assert.ok(limitsAsked.length > 0 && Math.max(...limitsAsked) <= 100, limitsAsked.join());
});
