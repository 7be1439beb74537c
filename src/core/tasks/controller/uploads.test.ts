/** Tests for upload quotas and for files that await their task. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, test } from 'node:test';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { FileBlobs } from '../../task-files/blob-store.ts';
import { Uploads } from './uploads.ts';

const directories: string[] = [];
after(() => Promise.all(directories.map((directory) => rm(directory, { recursive: true }))));

const mib = 1 << 20;
const alice = { account: 'user:alice', isQuotaEnforced: true };
const bob = { account: 'user:bob', isQuotaEnforced: true };
const admin = { account: 'user:root', isQuotaEnforced: false };

async function uploadsOf(accountBytesMax: number | null, freeBytes = Infinity) {
  const clock = new ManualClock();
  const root = await mkdtemp(join(tmpdir(), 'uploads-'));
  directories.push(root);
  const blobs = new FileBlobs(root, clock);
  await blobs.start();
  let remainingBytes = freeBytes;
  Object.defineProperty(blobs, 'usage', { get: () => ({ freeBytes: remainingBytes }) });
  const needed = new Set<string>();
  const uploads = new Uploads({ blobs, clock, accountBytesMax, neededFiles: () => needed });
  const send = async (sender: typeof alice, sizeBytes: number) => {
    const bytes = randomBytes(sizeBytes);
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    await uploads.store(sender, sha256, Readable.from([bytes]));
    remainingBytes -= sizeBytes;
    return sha256;
  };
  return { uploads, blobs, clock, needed, send };
}

test('an account that reaches its quota does not block other accounts', async () => {
  const { uploads, blobs, clock, needed, send } = await uploadsOf(3 * mib);
  const first = await send(alice, mib);
  await send(alice, mib);
  await assert.rejects(send(alice, 2 * mib), { code: 'STORAGE_FULL', message: /your files/ });
  assert.equal((await blobs.list()).length, 2);
  await send(bob, 2 * mib);
  for (let count = 0; count < 5; count++) await send(admin, mib);
  // Deleted files and files that are no longer needed stop counting.
  uploads.release([first]);
  const running = await send(alice, mib);
  needed.add(running);
  clock.advance(taskLimits.fileRetentionMsMin + 1);
  await send(alice, 1.5 * mib);
  await assert.rejects(send(alice, 1.5 * mib), { code: 'STORAGE_FULL' });
});

test('small files count towards the quota, and failed uploads do not', async () => {
  const { uploads, send } = await uploadsOf(mib);
  const broken = Readable.from([Buffer.alloc(mib / 2, 1)]);
  await assert.rejects(uploads.store(alice, '0'.repeat(64), broken), { code: 'INVALID_ARGUMENT' });
  for (let count = 0; count < 4; count++) await send(alice, mib / 4);
  await assert.rejects(send(alice, 1), { code: 'STORAGE_FULL' });
});

test('by default an account may use as much space as remains free', async () => {
  const { send } = await uploadsOf(null, 10 * mib);
  for (let count = 0; count < 5; count++) await send(alice, mib);
  await assert.rejects(send(alice, 2 * mib), { code: 'STORAGE_FULL' });
  await send(bob, mib);
});

test('the unfetched results of an admin leave space for other accounts', async () => {
  const { uploads, send } = await uploadsOf(null, 21 * mib);
  const task = { ...admin, isOutput: true };
  const first = await send(task, 10 * mib);
  for (let count = 0; count < 7; count++) await send(task, mib);
  await assert.rejects(send(task, mib), { code: 'STORAGE_FULL', message: /unfetched results/ });
  await send(bob, mib);
  uploads.releaseFetched(admin.account, [{ sha256: first, size_bytes: 10 * mib }]);
  await send(task, mib);
});

test('a file is awaited until every expected submission arrives or times out', async () => {
  const { uploads, clock } = await uploadsOf(null);
  uploads.expect(alice.account, 'file');
  uploads.expect(alice.account, 'file');
  uploads.submitted(bob.account, new Set(['file']));
  uploads.submitted(alice.account, new Set(['file']));
  assert.equal(uploads.isAwaited('file'), true);
  uploads.submitted(alice.account, new Set(['file']));
  assert.equal(uploads.isAwaited('file'), false);
  uploads.expect(bob.account, 'file');
  clock.advance(taskLimits.fileRetentionMsMin);
  assert.equal(uploads.isAwaited('file'), false);
});
