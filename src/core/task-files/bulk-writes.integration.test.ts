/** Tests how the blob store writes large local files and batches of small ones. */
import assert from 'node:assert/strict';
import { openSync } from 'node:fs';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import { descriptor } from '../../lib/linux/mount-api.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { FileBlobs } from './blob-store.ts';
import { flushTogether } from './flushes.ts';
import { streamOf } from './read-descriptors.ts';
import { newFile, read } from './testing/blobs.ts';

const root = await mkdtemp(join(tmpdir(), 'muster-blobs-'));
after(() => rm(root, { recursive: true }));
const blobs = new FileBlobs(root, createSystemClock());
await blobs.start();
const large = newFile((16 << 20) + 1);
const path = join(root, 'source');
await writeFile(path, large.bytes);

function contentOf({ sizeBytes = large.bytes.length, isUnchanged = true } = {}) {
  const source = {
    open: async () => [descriptor(openSync(path, 'r'))],
    isUnchanged: () => isUnchanged,
  };
  return streamOf(source, [{ path, sizeBytes, mode: 0 }], false).body;
}

test('a failed copy of a local file leaves nothing behind', async () => {
  for (const change of [{ sizeBytes: 32 << 20 }, { isUnchanged: false }])
    await assert.rejects(blobs.add(contentOf(change), Infinity), { code: 'CONFLICT' });
  await assert.rejects(blobs.add(contentOf(), 1 << 20), { code: 'PAYLOAD_TOO_LARGE' });
  const overQuota = () => {
    throw new MusterError('STORAGE_FULL', 'over quota');
  };
  await assert.rejects(blobs.add(contentOf(), Infinity, overQuota), { code: 'STORAGE_FULL' });
  const aborted = contentOf();
  await assert.rejects(
    blobs.add(aborted, Infinity, () => void aborted.destroy()),
    { code: 'UNAVAILABLE' },
  );
  assert.deepEqual([await readdir(join(root, 'incoming')), await blobs.list()], [[], []]);
});

test('no byte of a large local file passes through the event loop', async () => {
  const content = contentOf();
  assert.equal((await blobs.add(content, Infinity)).sha256, large.sha256);
  assert.equal(content.readableDidRead, false);
  assert.ok((await read(blobs, large.sha256))?.equals(large.bytes));
});

test('a batch stores each new blob once, and nothing if a hash is wrong', async () => {
  const { sha256, bytes: content } = newFile();
  const blob = { sha256, content };
  await assert.rejects(blobs.putBatch(Readable.from([blob, { sha256: large.sha256, content }])), {
    code: 'INVALID_ARGUMENT',
  });
  assert.deepEqual(await readdir(join(root, 'incoming')), []);
  const added = { sha256, sizeBytes: content.length, created: true };
  assert.deepEqual(await blobs.putBatch(Readable.from([{ content }, blob])), [
    added,
    { ...added, created: false },
  ]);
  assert.deepEqual(await blobs.putBatch(Readable.from([blob])), [{ ...added, created: false }]);
  assert.deepEqual(await read(blobs, sha256), content);
});

test('many files take one flush, or one each if that fails', async () => {
  for (const [works, expected] of [
    [true, 1],
    [false, 101],
  ] as const) {
    let flushes = 0;
    await flushTogether(
      Array.from({ length: 100 }, (_, at) => `f${at}`),
      {
        flushAll: async () => ++flushes > 0 && works,
        flushOne: async () => void ++flushes,
      },
    );
    assert.equal(flushes, expected);
  }
});
