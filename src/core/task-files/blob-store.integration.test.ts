/** Integration tests for the file-backed blob store. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, readdir, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { after, test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { FileBlobs } from './blob-store.ts';

const directories: string[] = [];
after(() => Promise.all(directories.map((directory) => rm(directory, { recursive: true }))));

const hashOf = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex');
const plenty = 1 << 30;

async function setup() {
  const root = await mkdtemp(join(tmpdir(), 'rest-blobs-'));
  directories.push(root);
  const blobs = new FileBlobs(root, createSystemClock());
  await blobs.start();
  return { root, blobs, incoming: () => readdir(join(root, 'incoming')) };
}

test('a stored blob is read back unchanged, however it was chunked', async () => {
  const { blobs, incoming } = await setup();
  await fc.assert(
    fc.property(fc.array(fc.uint8Array({ maxLength: 5000 }), { maxLength: 8 }), async (chunks) => {
      const whole = Buffer.concat(chunks);
      const sha256 = hashOf(whole);
      const known = (await blobs.stat(sha256)) !== undefined;
      const stored = await blobs.put(
        sha256,
        Readable.from(chunks.map((p) => Buffer.from(p))),
        plenty,
      );
      assert.deepEqual(stored, { sizeBytes: whole.length, created: !known });
      const content = await blobs.get(sha256);
      assert.ok(content);
      assert.equal(content.sizeBytes, whole.length);
      assert.deepEqual(await buffer(content.stream), whole);
    }),
    { numRuns: 30 },
  );
  assert.deepEqual(await incoming(), []);
});

test('a sparse file stays sparse wherever its holes are', async () => {
  const { blobs } = await setup();
  const chunkBytes = 64 << 10;
  const count = 64;
  const whole = Buffer.alloc(chunkBytes * count);
  for (let at = 5000; at < whole.length; at += chunkBytes) whole[at] = 1;
  const sha256 = hashOf(whole);
  // As on a network connection, the chunks are not aligned to blocks.
  const chunks = Array.from({ length: count + 1 }, (_, index) =>
    whole.subarray(Math.max(0, index * chunkBytes - 1000), (index + 1) * chunkBytes - 1000),
  );
  await blobs.put(sha256, Readable.from(chunks), plenty);
  const content = await blobs.get(sha256);
  assert.ok(content && whole.equals(await buffer(content.stream)));
  const [stored] = await blobs.list();
  assert.ok(stored && stored.diskBytes <= 2 * 4096 * count, `${stored?.diskBytes}`);
});

test('content with the wrong hash is rejected and leaves no file', async () => {
  const { blobs, incoming } = await setup();
  const sha256 = hashOf(Buffer.from('right'));
  await assert.rejects(blobs.put(sha256, Readable.from([Buffer.from('wrong')]), plenty), {
    code: 'INVALID_ARGUMENT',
  });
  assert.equal(await blobs.stat(sha256), undefined);
  assert.equal(await blobs.get(sha256), undefined);
  assert.deepEqual(await incoming(), []);
});

test('oversized content is rejected and leaves no file, even if the hash is already stored', async () => {
  const { blobs, incoming } = await setup();
  const bytes = Buffer.alloc(1000);
  const sha256 = hashOf(bytes);
  await assert.rejects(blobs.put(sha256, Readable.from([bytes]), 999), {
    code: 'PAYLOAD_TOO_LARGE',
  });
  assert.equal(await blobs.stat(sha256), undefined);
  assert.equal((await blobs.put(sha256, Readable.from([bytes]), 1000)).created, true);
  await assert.rejects(blobs.put(sha256, Readable.from([bytes, bytes]), 1000), {
    code: 'PAYLOAD_TOO_LARGE',
  });
  assert.equal(await blobs.stat(sha256), 1000);
  assert.deepEqual(await incoming(), []);
});

test('an interrupted upload leaves no file', async () => {
  const { blobs, incoming } = await setup();
  const content = new PassThrough();
  const put = blobs.put(hashOf(Buffer.from('ab')), content, plenty);
  content.write('a', () => content.destroy());
  await assert.rejects(put, { code: 'UNAVAILABLE' });
  assert.deepEqual(await incoming(), []);
});

test('concurrent puts of one hash leave one complete file', async () => {
  const { root, blobs, incoming } = await setup();
  const bytes = Buffer.alloc(200_000, 7);
  const sha256 = hashOf(bytes);
  const all = Array.from({ length: 20 }, () => blobs.put(sha256, Readable.from([bytes]), plenty));
  for (const stored of await Promise.all(all)) assert.equal(stored.sizeBytes, bytes.length);
  assert.deepEqual(await readdir(join(root, sha256.slice(0, 2))), [sha256]);
  assert.deepEqual(await incoming(), []);
});

test('a malformed hash is never used as a path', async () => {
  const { blobs } = await setup();
  for (const name of ['../../etc/passwd', '', 'A'.repeat(64), `${'a'.repeat(63)}/`, 'incoming']) {
    await assert.rejects(blobs.get(name), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(blobs.stat(name), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(blobs.remove(name), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(blobs.put(name, Readable.from([]), plenty), { code: 'INVALID_ARGUMENT' });
  }
});

test('partial files from a crash are deleted at the next start', async () => {
  const { root, blobs, incoming } = await setup();
  await writeFile(join(root, 'incoming', 'half'), 'x');
  await blobs.start();
  assert.deepEqual(await incoming(), []);
});

test('files and directories are private', async () => {
  const { root, blobs } = await setup();
  const sha256 = hashOf(Buffer.from('x'));
  await blobs.put(sha256, Readable.from([Buffer.from('x')]), plenty);
  const mode = async (path: string) => (await stat(join(root, path))).mode & 0o777;
  assert.equal(await mode(sha256.slice(0, 2)), 0o700);
  assert.equal(await mode(join(sha256.slice(0, 2), sha256)), 0o600);
});

test('a sweep deletes old blobs that are not kept, and stat refreshes a blob', async () => {
  const { root, blobs } = await setup();
  const put = async (text: string, ageMs: number) => {
    const sha256 = hashOf(Buffer.from(text));
    await blobs.put(sha256, Readable.from([Buffer.from(text)]), plenty);
    const at = new Date(Date.now() - ageMs);
    await utimes(join(root, sha256.slice(0, 2), sha256), at, at);
    return sha256;
  };
  const young = await put('young', 0);
  const old = await put('old', 90_000);
  const kept = await put('kept', 90_000);
  const used = await put('used', 90_000);
  await blobs.stat(used);
  const swept = await blobs.sweep(Date.now() - 60_000, (sha256) => sha256 === kept);
  assert.deepEqual(
    swept.map(({ sha256 }) => sha256),
    [old],
  );
  assert.equal(await blobs.stat(old), undefined);
  for (const sha256 of [young, kept, used]) assert.notEqual(await blobs.stat(sha256), undefined);
});

test('a linked blob needs no copy, and outlives its removal from the other store', async () => {
  const { blobs: stored } = await setup();
  const { blobs: cache } = await setup();
  const content = Buffer.from('shared');
  const sha256 = hashOf(content);
  assert.equal(await cache.linkFrom(stored, sha256), false);
  await stored.put(sha256, Readable.from([content]), plenty);
  assert.equal(await cache.linkFrom(stored, sha256), true);
  assert.equal((await stat(cache.pathOf(sha256))).nlink, 2);
  await stored.remove(sha256);
  assert.equal(await cache.stat(sha256), content.length);
});
