/** Tests for the garbage collection of task files. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, rm, utimes } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import type { TaskGroup } from '../../../domain/tasks/records.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { finishedTask, insert } from '../../../platform/store/testing/records.ts';
import { FileBlobs } from '../../task-files/blob-store.ts';
import { largestOwnerFirst, ownersAtHistoryLimit } from '../model/eviction.ts';
import { type FileRetentionPolicy, Retention } from './retention.ts';
import { UnreportedOutputs } from './unreported-outputs.ts';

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

const checkpoints = { referencedFiles: () => [], prune: async () => {} };
const alone = { nodeId: 'a', controllerIds: () => ['a'] };
const uploads = { isAwaited: () => false, release() {}, releaseFetched() {}, setUnfetched() {} };
const log = { debug() {}, info() {}, warn() {}, error() {} };

/**
 * Stores 1 MiB files last used `daysAgo`, runs retention, and returns the ages that remain. A task
 * needs the first file.
 */
async function survivingAges(
  daysAgo: readonly number[],
  fileRetention: FileRetentionPolicy,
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
  const retention = new Retention({
    ...alone,
    checkpoints,
    store,
    blobs,
    uploads,
    clock,
    log,
    fileRetention,
    neededFiles,
  });
  await retention.run();
  if (isLater) {
    clock.advance(hourMs);
    await retention.run();
  }
  const remaining = new Set((await blobs.list()).map(({ sha256 }) => sha256));
  assert.equal(blobs.usage.files, remaining.size);
  return daysAgo.filter((_days, index) => remaining.has(hashes[index] ?? ''));
}

test('over the size limit, the oldest files that no task needs are evicted', async () => {
  const policy = { bytesMax: 3 * sizeBytes, accountBytesMax: null, ageMsMax: 30 * dayMs };
  assert.deepEqual(await survivingAges([9, 1, 8, 2, 7], policy), [9, 1, 2]);
  assert.deepEqual(await survivingAges([9, 1, 8], policy), [9, 1, 8]);
});

test('files past the maximum age are deleted even when there is free space', async () => {
  const policy = { bytesMax: null, accountBytesMax: null, ageMsMax: 5 * dayMs };
  assert.deepEqual(await survivingAges([9, 1, 8, 2, 7], policy, { isLater: true }), [9, 1, 2]);
});

test('recently used files are exempt from all limits', async () => {
  assert.deepEqual(
    await survivingAges([9, 0, 0, 1], { bytesMax: 0, accountBytesMax: null, ageMsMax: 0 }),
    [9, 0, 0],
  );
});

test('low disk space evicts only as many of the oldest files as needed', async () => {
  const policy = { bytesMax: null, accountBytesMax: null, ageMsMax: 30 * dayMs };
  assert.deepEqual(await survivingAges([9, 1, 8, 2], policy, { isDiskLow: true }), [9, 1, 2]);
});

test('a clock jump in either direction, at startup or later, deletes no files', async () => {
  const clock = new ManualClock();
  let yearsAhead = 3;
  const wallNow = () => clock.wallNow() + yearsAhead * 365 * dayMs;
  const skewedClock = { now: () => clock.now(), after: () => () => {}, wallNow };
  const blobs = await blobsOf(skewedClock);
  const store = createMemoryStore();
  await store.open();
  const fileRetention = { bytesMax: null, accountBytesMax: null, ageMsMax: dayMs };
  const neededFiles = () => new Set<string>();
  const deps = { store, blobs, uploads, clock: skewedClock, log, fileRetention, neededFiles };
  const sha256 = createHash('sha256').update('output').digest('hex');
  const put = () => blobs.put(sha256, Readable.from([Buffer.from('output')]), sizeBytes);
  yearsAhead = 0;
  await put();
  const retention = new Retention({ ...alone, ...deps, checkpoints });
  for (const years of [3, 0, -3, 0, 3]) {
    yearsAhead = years;
    await retention.run();
    assert.equal((await blobs.list()).length, 1, `${years} years ahead`);
    clock.advance(years === 3 ? 60_000 : hourMs);
  }
  clock.advance(hourMs);
  await retention.run();
  assert.equal((await blobs.list()).length, 1, 'a clock jump marks the file as used');
  clock.advance(2 * dayMs);
  await retention.run();
  assert.equal((await blobs.list()).length, 0);
});

test('files of a deleted task are removed even while other deletions keep arriving', async () => {
  const clock = new ManualClock();
  const blobs = await blobsOf(clock);
  const sha256 = createHash('sha256').update('output').digest('hex');
  await blobs.put(sha256, Readable.from([Buffer.from('output')]), sizeBytes);
  const store = createMemoryStore();
  await store.open();
  const fileRetention = { bytesMax: null, accountBytesMax: null, ageMsMax: dayMs };
  const neededFiles = () => new Set<string>();
  const retention = new Retention({
    ...alone,
    checkpoints,
    store,
    blobs,
    uploads,
    clock,
    log,
    fileRetention,
    neededFiles,
  });
  retention.start();
  clock.advance(10_000);
  retention.release([sha256]);
  await until('the file is deleted', async () => {
    clock.advance(500);
    retention.release(['0'.repeat(64)]);
    return (await blobs.list()).length === 0;
  });
  retention.stop();
});

test('the scan for referenced files reads tasks in small pages', async () => {
  const clock = new ManualClock();
  const store = createMemoryStore();
  await store.open();
  const read = store.tasks.bind(store);
  const pageLimits: number[] = [];
  store.tasks = async (filter, page) => {
    pageLimits.push(page.limit);
    return await read(filter, page);
  };
  const fileRetention = { bytesMax: null, accountBytesMax: null, ageMsMax: dayMs };
  const deps = { store, blobs: await blobsOf(clock), uploads, clock, log, fileRetention };
  await new Retention({ ...alone, ...deps, checkpoints, neededFiles: () => new Set() }).prunable();
  assert.ok(pageLimits.length > 0 && Math.max(...pageLimits) <= 100, pageLimits.join());
});

/** Stores six files that are two days old. The result runs retention on a leader, and counts the files. */
async function clusterWithFiles() {
  const clock = new ManualClock();
  const blobs = await blobsOf(clock);
  for (let index = 1; index <= 6; index++) {
    const content = Buffer.alloc(sizeBytes, index);
    const sha256 = createHash('sha256').update(content).digest('hex');
    await blobs.put(sha256, Readable.from([content]), sizeBytes);
    await blobs.markUsed(sha256, clock.wallNow() - 2 * dayMs);
  }
  const store = createMemoryStore();
  await store.open();
  const { usage } = blobs;
  return async (
    nodeId: 'large' | 'small',
    settings: Partial<FileRetentionPolicy> = {},
    { ids = ['large', 'small'], isDiskLow = false } = {},
  ) => {
    const diskBytes = (nodeId === 'large' ? 1000 : 12) * sizeBytes;
    Object.defineProperties(blobs, {
      usage: { value: { ...usage, diskBytes }, configurable: true },
      isDiskLow: { value: isDiskLow, configurable: true },
    });
    const retention = new Retention({
      checkpoints,
      store,
      blobs,
      uploads,
      clock,
      log,
      nodeId,
      fileRetention: { bytesMax: null, accountBytesMax: null, ageMsMax: 30 * dayMs, ...settings },
      controllerIds: () => ids,
      neededFiles: () => new Set(),
    });
    await retention.run();
    clock.advance(hourMs);
    await retention.run();
    return (await blobs.list()).length;
  };
}

test('the disk and the settings of a new leader delete no files', async () => {
  const lead = await clusterWithFiles();
  await lead('large', {}, { ids: ['large'] });
  assert.equal(await lead('small'), 6);
  assert.equal(await lead('small', {}, { isDiskLow: true }), 6);
  assert.equal(await lead('small', { bytesMax: sizeBytes }), 6);
  assert.equal(await lead('small', { ageMsMax: dayMs, isAgeConfigured: true }), 6);
  assert.equal(await lead('small', {}, { ids: ['small'] }), 6, 'after a promotion');
});

test('a small leader deletes no files if its predecessor stored no limits', async () => {
  const lead = await clusterWithFiles();
  assert.equal(await lead('small'), 6);
});

test('a setting lowers a limit on its own controller, or once that is removed', async () => {
  const lead = await clusterWithFiles();
  await lead('large');
  assert.equal(await lead('large', { bytesMax: 5 * sizeBytes }), 5);
  assert.equal(await lead('small', { bytesMax: 2 * sizeBytes }, { ids: ['small'] }), 2);
});

const schedule: TaskGroup = { kind: 'schedule', id: 's1', generation: 0 };

/** Stores four files, oldest first: two outputs that were never fetched, a fetched one, and an input. */
async function overflowingStore(
  policy: Partial<FileRetentionPolicy>,
  group: TaskGroup | null = null,
) {
  const clock = new ManualClock();
  const blobs = await blobsOf(clock);
  const store = createMemoryStore();
  await store.open();
  const running = new Set<string>();
  const unreported = new UnreportedOutputs(clock.wallNow(), (id) => running.has(id));
  const retention = new Retention({
    ...alone,
    unreported,
    checkpoints,
    store,
    blobs,
    uploads,
    clock,
    log,
    fileRetention: { bytesMax: null, accountBytesMax: null, ageMsMax: 30 * dayMs, ...policy },
    neededFiles: () => new Set(),
  });
  const names = new Map<string, string>();
  for (const [at, name] of ['oldest', 'unfetched', 'fetched', 'input'].entries()) {
    const { sha256 } = await blobs.add(Readable.from([Buffer.alloc(sizeBytes, name)]), sizeBytes);
    await blobs.markUsed(sha256, clock.wallNow() - (4 - at) * hourMs);
    names.set(sha256, name);
    if (name === 'input') continue;
    const outputs = [{ path: name, sha256, size_bytes: sizeBytes }];
    const task = finishedTask(at, { group, outcome: { exit_code: 0, execution_ms: 1, outputs } });
    await store.commit([insert(task)]);
    if (name === 'fetched') retention.fetched.record(task);
  }
  /** Resolves with the files that remain after a round. */
  const run = async (afterMs = 0) => {
    clock.advance(afterMs);
    await retention.run();
    return (await blobs.list()).map(({ sha256 }) => names.get(sha256));
  };
  return { retention, blobs, store, run, running, unreported };
}

test('the size limit and a default prune spare the outputs that were never fetched', async () => {
  const { retention, run } = await overflowingStore({ bytesMax: sizeBytes });
  assert.equal((await retention.preview()).files, 2);
  assert.deepEqual(await run(), ['oldest', 'unfetched']);
  assert.deepEqual(await run(dayMs), ['oldest', 'unfetched']);
  assert.deepEqual(retention.risks, []);
});

test('a report of missing outputs leaves the stored ones fetched', async () => {
  const { retention, run } = await overflowingStore({ bytesMax: sizeBytes });
  await retention.fetched.keepOnly(finishedTask(2).id, new Set([0]));
  assert.deepEqual(await run(), ['oldest', 'unfetched']);
});

test('the last resort takes the outputs of the largest owner first', () => {
  const files = ['ada1', 'ben1', 'input', 'ben2'].map((sha256) => ({
    sha256,
    diskBytes: 1,
    usedAt: 0,
  }));
  const ordered = largestOwnerFirst(files, (name) => /^(ada|ben)/.exec(name)?.[0]);
  assert.deepEqual(
    ordered.map(({ sha256 }) => sha256),
    ['input', 'ben1', 'ben2', 'ada1'],
  );
});

test('age deletes an unfetched output only if a schedule made it', async () => {
  for (const [group, remaining] of [
    [null, ['oldest', 'unfetched']],
    [schedule, []],
  ] as const) {
    const { run } = await overflowingStore({}, group);
    await run();
    assert.deepEqual(await run(31 * dayMs), remaining);
  }
});

test('the history keeps the tasks with unfetched outputs, and pauses only their largest owners', async (t) => {
  const { retention, store, run } = await overflowingStore({});
  const prune = store.prune.bind(store);
  store.prune = (bounds) => prune({ ...bounds, finishedTasksMax: 0 });
  retention.start();
  t.after(() => retention.stop());
  const ids = async () =>
    (await store.tasks({}, { offset: 0, limit: 10, order: 'oldest' })).items.map(({ id }) => id);
  await until('the history is pruned', async () => (await run(hourMs)) && (await ids()).length < 3);
  assert.deepEqual(await ids(), [finishedTask(0).id, finishedTask(1).id]);
  assert.equal(retention.holdsOutputs(finishedTask(0).id, 0), true);
  assert.deepEqual([...ownersAtHistoryLimit(['ada', 'ada', 'ada', 'ben'], 4)], ['ada']);
  assert.deepEqual([...ownersAtHistoryLimit(['ada', 'ada', 'ada'], 4)], []);
});

test('a lookup does not keep a fetched output on a full disk', async () => {
  const { blobs, run } = await overflowingStore({});
  const [, , fetched] = await blobs.list();
  await blobs.stat(fetched?.sha256 ?? assert.fail());
  const usage = { ...blobs.usage, diskBytes: 20 * sizeBytes, freeBytes: sizeBytes / 2 };
  Object.defineProperties(blobs, { usage: { value: usage }, isDiskLow: { value: true } });
  await run(1000);
  assert.deepEqual(await run(), ['oldest', 'unfetched']);
  assert.deepEqual(await run(hourMs), ['oldest', 'unfetched'], 'these are the only copies');
});

test('a paused job array evicts files only if that lets it continue', async () => {
  const { retention, blobs, run } = await overflowingStore({});
  const usage = { ...blobs.usage, bytes: 0, diskBytes: 20 * sizeBytes, freeBytes: 2 * sizeBytes };
  Object.defineProperty(blobs, 'usage', { value: usage });
  const stored = await run(1000);
  retention.setDiskWanted(200 * sizeBytes);
  assert.deepEqual(await run(hourMs), stored);
  retention.setDiskWanted(1.5 * sizeBytes);
  assert.equal((await run(hourMs)).length, stored.length - 1);
});

test('a new fetched output makes room for an upload, unless a running task has stored it too', async () => {
  const { retention, blobs, run, running, unreported } = await overflowingStore({});
  const [, , { sha256 } = assert.fail()] = await blobs.list();
  await run(1000);
  await blobs.stat(sha256);
  running.add('other');
  unreported.add('other', sha256);
  const hasFetched = async (isRoomWanted: boolean) => {
    if (isRoomWanted) retention.makeRoom('disk');
    return (await run(10_000)).includes('fetched');
  };
  assert.equal(await hasFetched(true), true);
  running.clear();
  assert.equal(await hasFetched(false), true);
  // The older input goes first.
  await hasFetched(true);
  assert.equal(await hasFetched(true), false);
  assert.deepEqual(await run(), ['oldest', 'unfetched']);
});

test('a full disk takes a schedule’s unfetched outputs last, after an alert, and only as many as it needs', async () => {
  const { retention, blobs, run } = await overflowingStore({}, schedule);
  const usage = { ...blobs.usage, diskBytes: 20 * sizeBytes, freeBytes: sizeBytes / 2 };
  Object.defineProperties(blobs, { usage: { value: usage }, isDiskLow: { value: true } });
  assert.deepEqual(await run(), ['oldest', 'unfetched', 'input']);
  assert.match(retention.risks[0]?.text ?? '', /nearly full, and has the only copy of 2 outputs/);
  assert.deepEqual(await run(), ['oldest', 'unfetched']);
  assert.deepEqual(await run(), ['oldest', 'unfetched'], 'the alert is too recent');
  assert.deepEqual(await run(hourMs), ['unfetched']);
});
