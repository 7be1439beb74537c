/** Tests of the requests and reads with which a client exchanges files with a real controller. */

import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { mkdtemp, readdir, readFile, stat, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { connect } from '../../../client/connect.ts';
import { inspectFile, saveOutput, uploadUnhashed } from '../../../client/files.ts';
import { readHashEntry } from '../../../client/hash-cache.ts';
import { uploadFiles } from '../../../client/upload-files.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { writeBlobBatch } from '../../../domain/tasks/blob-batch.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { HttpsControllerFiles } from '../../../platform/link/controller-client.ts';
import { FileBlobs } from '../../task-files/blob-store.ts';

const { cluster, client: http } = await startCluster();
const key = await cluster.key('submitter');
const largeBytes = 4 << 20;
const later = () => Date.now() + 60_000;
const pathOf = (sha256: string) => `${cluster.home}/blobs/${sha256.slice(0, 2)}/${sha256}`;
const stored = (sha256: string) => readFile(pathOf(sha256));
const corrupted = { message: /corrupted in transit/ };

function withFlippedBit(content: Buffer): Buffer {
  const copy = Buffer.from(content);
  copy.writeUInt8(copy.readUInt8(12_345) ^ 1, 12_345);
  return copy;
}

async function setup(t: TestContext) {
  const directory = await mkdtemp(join(cluster.home, 'inputs-'));
  const cacheDirectory = join(directory, 'cache');
  const client = await connect({ socketPath: join(cluster.home, 'muster.sock') });
  t.after(() => client.close());
  const requests: string[] = [];
  for (const name of ['hasBlob', 'putBlob', 'addBlob', 'missingBlobs', 'putBlobBatch'] as const) {
    const original = client[name].bind(client) as (...args: unknown[]) => unknown;
    const recorded = (...args: unknown[]) => requests.push(name) && original(...args);
    Object.assign(client, { [name]: recorded });
  }
  const write = async (name: string, sizeBytes: number) => {
    const content = randomBytes(sizeBytes);
    await writeFile(join(directory, name), content);
    return hash('sha256', content);
  };
  const upload = async (names: readonly string[], wallNow = later) => {
    const inputs = [];
    for (const name of names) {
      const localPath = join(directory, name);
      inputs.push({ localPath, file: await inspectFile(localPath, name) });
    }
    let unreported = inputs.reduce((sum, { file }) => sum + file.size_bytes, 0);
    const onBytes = (count: number) => void (unreported -= count);
    const files = await uploadFiles(client, inputs, { cacheDirectory, onBytes, wallNow });
    assert.equal(unreported, 0);
    return { hashes: files.map(({ sha256 }) => sha256), requests: requests.splice(0) };
  };
  return { directory, cacheDirectory, client, write, upload };
}

test('100 small files take two requests, and one if the cluster has them', async (t) => {
  const { write, upload } = await setup(t);
  const names = Array.from({ length: 100 }, (_, at) => `f${at}`);
  const hashes = await Promise.all(names.map((name, at) => write(name, at * 20)));
  assert.deepEqual(await upload(names), { hashes, requests: ['missingBlobs', 'putBlobBatch'] });
  for (const sha256 of hashes) assert.equal(hash('sha256', await stored(sha256)), sha256);
  assert.deepEqual(await upload(names), { hashes, requests: ['missingBlobs'] });
});

test('a node downloads small inputs in a batch', async (t) => {
  const { write, upload, cacheDirectory } = await setup(t);
  const hashes = await Promise.all([write('a', 10), write('b', 10)]);
  await upload(['a', 'b']);
  const joined = await cluster.join('batcher');
  const [host = '', port] = cluster.controller.https.split(':');
  const clock = createSystemClock();
  const files = new HttpsControllerFiles({
    clock,
    // Only a separate download would need the cache, which does not exist.
    cache: new FileBlobs(cacheDirectory, clock),
    credentials: () => joined.credentials,
    target: () => ({ nodeId: cluster.controller.id, host, port: Number(port) }),
  });
  t.after(() => files.stop());
  const contents = await Promise.all(hashes.map((sha256) => files.readBlob(sha256, 10)));
  assert.deepEqual(
    contents.map((content) => hash('sha256', content)),
    hashes,
  );
});

test('a new large file is sent once without a hash pass, and is not read again', async (t) => {
  const { directory, cacheDirectory, write, upload } = await setup(t);
  const sha256 = await write('large', largeBytes);
  const first = await upload(['large', 'large']);
  assert.deepEqual(first, { hashes: [sha256, sha256], requests: ['addBlob'] });
  assert.equal(hash('sha256', await stored(sha256)), sha256);
  const entry = await readHashEntry(cacheDirectory, join(directory, 'large'), later());
  assert.equal(entry.sha256, sha256);
  // A read of the file would not return the hash of another blob.
  await write('other', 1);
  const { hashes } = await upload(['other']);
  await entry.save(hashes[0]);
  assert.deepEqual(await upload(['large']), { hashes, requests: ['hasBlob'] });
});

test('a change is noticed although the size and modification time are the same', async (t) => {
  const { directory, write, upload } = await setup(t);
  const path = join(directory, 'large');
  await write('large', largeBytes);
  await utimes(path, 1, 1);
  await upload(['large']);
  const sha256 = await write('large', largeBytes);
  await utimes(path, 1, 1);
  assert.deepEqual(await upload(['large']), { hashes: [sha256], requests: ['hasBlob', 'putBlob'] });
});

test('a file that has only just changed is hashed again, but not sent again', async (t) => {
  const { directory, cacheDirectory, write, upload } = await setup(t);
  const path = join(directory, 'large');
  const sha256 = await write('large', largeBytes);
  const { ctimeMs } = await stat(path);
  await upload(['large'], () => ctimeMs + 1000);
  assert.equal((await readHashEntry(cacheDirectory, path, later())).sha256, undefined);
  assert.deepEqual(await upload(['large']), { hashes: [sha256], requests: ['hasBlob'] });
});

test('without a writable cache, a large file is still sent only once', async (t) => {
  const { write, upload } = await setup(t);
  await Promise.all([write('cache', 0), write('large', largeBytes)]);
  assert.deepEqual((await upload(['large'])).requests, ['hasBlob', 'putBlob']);
  assert.deepEqual((await upload(['large'])).requests, ['hasBlob']);
});

test('a batch with a wrong hash, a wrong name, no archive or too much data is rejected', async () => {
  const content = randomBytes(10);
  const statusOf = async (body: Buffer) =>
    (await http.call('POST', '/api/v1/blobs/batch', { key, body })).status;
  assert.equal(await statusOf(writeBlobBatch([{ sha256: 'a'.repeat(64), content }])), 400);
  await assert.rejects(stored('a'.repeat(64)), { code: 'ENOENT' });
  assert.equal(await statusOf(writeBlobBatch([{ sha256: '../x', content }])), 400);
  assert.equal(await statusOf(content), 400);
  const blob = { sha256: hash('sha256', content), content };
  assert.equal(await statusOf(writeBlobBatch(Array.from({ length: 1001 }, () => blob))), 413);
});

for (const hasCrc of [true, false])
  test(`a flipped bit in an upload is found ${hasCrc ? 'by its CRC-32' : 'with an older controller'}`, async (t) => {
    const { directory, client, write } = await setup(t);
    const sha256 = await write('large', largeBytes);
    const addBlob = client.addBlob.bind(client);
    const upload = (damage: (content: Buffer) => Buffer) => {
      client.addBlob = async (sizeBytes, body) => {
        const added = await addBlob(sizeBytes, Readable.from([damage(await buffer(body))]));
        assert.notEqual(added.crc32, undefined);
        return hasCrc ? added : { sha256: added.sha256 };
      };
      return uploadUnhashed(client, join(directory, 'large'), largeBytes, () => {});
    };
    assert.equal(await upload((content) => content), sha256);
    await assert.rejects(upload(withFlippedBit), corrupted);
  });

test('a flipped bit in a stored output is found, with or without its CRC-32', async (t) => {
  const { directory, client } = await setup(t);
  const worker = new TestWorker(cluster, await cluster.join('pi'), { heartbeat_ms: 600_000 });
  t.after(() => worker.http.close());
  const { id } = await client.submitTask({ command: ['x'], outputs: ['out'] });
  const attempt = await worker.run();
  const content = randomBytes(largeBytes);
  await worker.http.call('POST', `/api/v1/blobs?task=${id}`, { body: content });
  const file = { path: 'out', sha256: hash('sha256', content), size_bytes: largeBytes };
  worker.end(attempt, { outputs: [file] });
  await client.waitTask(id, 30_000);
  const withCrc = () => client.readOutput(id, 'out');
  const withoutCrc = async () => Object.assign(await withCrc(), { checksums: undefined });
  assert.equal((await withCrc()).resume().checksums?.sha256, file.sha256);
  for (const download of [withCrc, withoutCrc])
    assert.ok(content.equals(await readFile(await saveOutput(download, file, directory))));

  const other = { ...file, path: 'other', sha256: 'a'.repeat(64) };
  await assert.rejects(
    saveOutput(withCrc, other, directory),
    corrupted,
    'the CRC of other content',
  );
  await writeFile(pathOf(file.sha256), withFlippedBit(content));
  for (const download of [withCrc, withoutCrc])
    await assert.rejects(saveOutput(download, { ...file, path: 'bad' }, directory), corrupted);
  assert.deepEqual(await readdir(directory), ['out']);
});
