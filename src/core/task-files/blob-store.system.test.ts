/** Tests the file-backed blob store on full disks. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { createSmallDisk, smallDiskSkipReason } from '../../../tests/support/small-disk.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { FileBlobs } from './blob-store.ts';

test('a full disk rejects with STORAGE_FULL, leaves no file, and still accepts a small blob', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(1);
  t.after(() => disk.remove());
  const blobs = new FileBlobs(disk.directory, createSystemClock());
  await blobs.start();
  const put = (bytes: Buffer) => blobs.put(hash('sha256', bytes), Readable.from([bytes]), 1 << 30);
  await assert.rejects(put(Buffer.alloc(4 << 20, 1)), { code: 'STORAGE_FULL' });
  assert.deepEqual(await readdir(join(disk.directory, 'incoming')), []);
  assert.deepEqual(await put(Buffer.from('small')), { sizeBytes: 5, created: true });
});

test('blobs leave the reserved space free', { skip: smallDiskSkipReason }, async (t) => {
  const disk = createSmallDisk(32);
  t.after(() => disk.remove());
  const blobs = new FileBlobs(disk.directory, createSystemClock(), 8 << 20);
  await blobs.start();
  assert.equal(blobs.isDiskLow, false);
  const chunks = Array.from({ length: 1000 }, () => Buffer.alloc(64 << 10, 1));
  const put = blobs.put('0'.repeat(64), Readable.from(chunks), 1 << 30);
  await assert.rejects(put, { code: 'STORAGE_FULL', details: /is reserved/ });
  disk.fill(1 << 20);
  assert.equal(blobs.isDiskLow, true);
});

test('a disk without free inodes counts as full despite free space', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(32, 400);
  t.after(() => disk.remove());
  const blobs = new FileBlobs(disk.directory, createSystemClock(), 1 << 20);
  await blobs.start();
  const fill = async () => {
    for (let n = 0; n < 400; n++) {
      const content = Buffer.from(String(n));
      await blobs.put(hash('sha256', content), Readable.from([content]), 1 << 30);
    }
  };
  await assert.rejects(fill(), { code: 'STORAGE_FULL', details: /is reserved/ });
  assert.equal(blobs.isDiskLow, true, 'low inodes trigger eviction');
});
