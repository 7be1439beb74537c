/** Tests the store on a real file system that fills up, fails or loses power. */
import assert from 'node:assert/strict';
import { rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Store } from '../ports.ts';
import { createDisk, testDiskSkipReason } from '../testing/disk.ts';
import { finishedTask, insert, newTask, taskId } from '../testing/records.ts';
import { storeAt } from '../testing/sqlite-store.ts';

const skip = testDiskSkipReason();
const storageFull = { name: 'MusterError', code: 'STORAGE_FULL' };

/** Fills the disk until only `freeBytes` remain. */
function fillDisk(directory: string, freeBytes: number): void {
  const { bavail, frsize } = statfsSync(directory);
  writeFileSync(join(directory, 'ballast'), Buffer.alloc(bavail * frsize - freeBytes));
}

/**
 * Commits tasks, ten at a time, until one is rejected. Returns the acknowledged ids and the error.
 */
async function commitUntilRejected(store: Store, from: number) {
  const acknowledged: string[] = [];
  for (let n = from; n < from + 100_000; n += 10) {
    const tasks = Array.from({ length: 10 }, (_, i) => finishedTask(n + i));
    const results = await Promise.allSettled(tasks.map((task) => store.commit([insert(task)])));
    for (const [i, { status }] of results.entries()) {
      if (status === 'fulfilled') acknowledged.push(taskId(n + i));
    }
    const rejected = results.find((result) => result.status === 'rejected');
    if (rejected !== undefined) return { acknowledged, error: rejected.reason };
  }
  throw new Error('no commit was rejected');
}

async function assertContainsExactly(store: Store, ids: readonly string[]): Promise<void> {
  const { items } = await store.tasks({}, { offset: 0, limit: 1_000_000, order: 'oldest' });
  assert.deepEqual(
    items.map(({ id }) => id),
    ids,
  );
}

test('a full disk rejects commits, keeps earlier ones, and recovers when space is freed', {
  skip,
}, async (context) => {
  const disk = createDisk(context, 16);
  const store = storeAt(context, join(disk.directory, 'muster.db'));
  await store.open();
  fillDisk(disk.directory, 4 << 20);

  const first = await commitUntilRejected(store, 0);
  assert.equal(first.error.code, 'STORAGE_FULL');
  assert.match(first.error.message, /disk is full/);
  assert.match(first.error.suggestion, /free some space/);
  assert.ok(first.acknowledged.length > 100, 'the disk was not full from the start');
  await assertContainsExactly(store, first.acknowledged);
  await assert.rejects(store.commit([insert(newTask(900_000))]), storageFull);

  rmSync(join(disk.directory, 'ballast'));
  const second = await commitUntilRejected(store, 100_000);
  assert.ok(second.acknowledged.length > 100, 'the store recovered without being reopened');
  const all = [...first.acknowledged, ...second.acknowledged];
  await assertContainsExactly(store, all);

  await store.close();
  await store.open();
  await assertContainsExactly(store, all);
});

test('a file system that becomes read-only rejects commits but still serves reads', {
  skip,
}, async (context) => {
  const disk = createDisk(context, 16);
  const store = storeAt(context, join(disk.directory, 'muster.db'));
  await store.open();
  await store.commit([insert(newTask(1))]);
  disk.forceReadOnly();
  for (const n of [2, 3]) await assert.rejects(store.commit([insert(newTask(n))]), storageFull);
  await assertContainsExactly(store, [taskId(1)]);
  await store.close();
  await assert.rejects(store.open(), storageFull);

  disk.restart();
  await store.open();
  await assertContainsExactly(store, [taskId(1)]);
  await store.commit([insert(newTask(4))]);
});

test('commits are rejected while the write-ahead log is not writable', {
  skip,
}, async (context) => {
  const disk = createDisk(context, 16);
  const path = join(disk.directory, 'muster.db');
  const store = storeAt(context, path);
  await store.open();
  await store.commit([insert(newTask(1))]);
  disk.setWritable(`${path}-wal`, false);
  await assert.rejects(store.commit([insert(newTask(2))]), storageFull);
  disk.setWritable(`${path}-wal`, true);
  await store.commit([insert(newTask(3))]);
  await assertContainsExactly(store, [taskId(1), taskId(3)]);
});

test('a power cut loses no acknowledged commit and leaves no partial commit', {
  skip,
}, async (context) => {
  const disk = createDisk(context, 32);
  const path = join(disk.directory, 'muster.db');
  const acknowledged: string[] = [];
  for (let round = 0; round < 5; round++) {
    const store = storeAt(context, path);
    await store.open();
    const cutAt = 100 + 700 * round;
    let count = 0;
    const commits = Array.from({ length: 8000 }, async (_, i) => {
      const n = round * 100_000 + 2 * i;
      await store.commit([insert(newTask(n)), insert(newTask(n + 1))]);
      // After the power cut, no acknowledgement would reach a client.
      if (count === cutAt) return;
      acknowledged.push(taskId(n), taskId(n + 1));
      if (++count === cutAt) disk.cutPower();
    });
    const results = await Promise.allSettled(commits);
    assert.ok(
      results.some(({ status }) => status === 'rejected'),
      'the power was cut',
    );
    await store.close();
    disk.restart();

    const after = storeAt(context, path);
    await after.open();
    const ids = (await after.activeTasks()).map(({ id }) => id);
    const kept = new Set(ids);
    assert.deepEqual(
      acknowledged.filter((id) => !kept.has(id)),
      [],
    );
    assert.equal(ids.length % 2, 0, 'no partial commit');
    acknowledged.splice(0, acknowledged.length, ...ids);
    await after.close();
  }
});
