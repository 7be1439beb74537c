/** Tests the blob store in S3 against Garage. */
import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, before, describe, type TestContext, test } from 'node:test';
import {
  garageSkipReason,
  startGarage,
  type TestGarage,
} from '../../../../tests/support/garage.ts';
import { until } from '../../../../tests/support/until.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { loadConfig } from '../../../platform/config/model/config.ts';
import { FileBlobs } from '../blob-store.ts';
import { newFile, read } from '../testing/blobs.ts';
import { Bucket, type BucketOptions, bucketOptions } from './bucket.ts';
import { S3Blobs, type S3BlobsDeps } from './s3-blobs.ts';

const clock = createSystemClock();
const log = { debug() {}, info() {}, warn() {}, error() {} };

test('the S3 settings are validated, and errors do not show credentials', () => {
  const load = (env: Record<string, string>) => loadConfig({ flags: {}, env, file: null });
  for (const url of ['bucket', 's3://', 's3://key:hunter2@bucket', 's3://bucket/../x'])
    assert.throws(() => load({ MUSTER_FILES_S3: url }), {
      message: /s3:\/\/BUCKET/,
      details: 'MUSTER_FILES_S3',
    });
  assert.throws(() => load({ MUSTER_FILES_S3_ENDPOINT: 'http://key:hunter2@nas' }), {
    details: 'MUSTER_FILES_S3_ENDPOINT',
  });
  const config = load({ MUSTER_FILES_S3: 's3://bucket/prefix' });
  for (const credentials of [null, 'hunter2'])
    assert.throws(() => bucketOptions(config, credentials), { code: 'INVALID_CONFIG' });
  assert.equal(bucketOptions(config, 'id:secret').endpoint, 'https://s3.us-east-1.amazonaws.com');
});

describe('task files in S3', { skip: garageSkipReason }, () => {
  let garage: TestGarage;
  before(async () => {
    garage = await startGarage();
  });
  after(() => garage.stop());

  function newBucket(overrides: Partial<BucketOptions> = {}): Bucket {
    return new Bucket({ ...garage, url: `s3://files/${randomUUID()}`, ...overrides }, clock);
  }

  /** Returns the store of a new leader, with its own directory. */
  async function lead(
    context: TestContext,
    bucket: Bucket,
    {
      localFiles = [],
      ...overrides
    }: Partial<S3BlobsDeps> & { localFiles?: ReturnType<typeof newFile>[] } = {},
  ) {
    const directory = await mkdtemp(join(tmpdir(), 's3-blobs-'));
    const previous = new FileBlobs(directory, clock);
    await previous.start();
    for (const file of localFiles) await file.putIn(previous);
    const blobs = new S3Blobs({
      bucket,
      previous,
      directory,
      clock,
      log,
      holdsLease: () => true,
      ...overrides,
    });
    await blobs.start();
    context.after(async () => {
      blobs.stop();
      await rm(directory, { recursive: true, force: true });
    });
    return { blobs, previous, directory };
  }

  test('another leader serves the files, and no copy stays on disk', async (context) => {
    const bucket = newBucket();
    const { blobs: first, directory } = await lead(context, bucket);
    const { blobs: second } = await lead(context, bucket);
    for (const file of [newFile(0), newFile(11 << 20)]) {
      assert.equal(await first.stat(file.sha256), undefined);
      const stored = await Promise.all([file.putIn(first), file.putIn(first), file.addTo(first)]);
      assert.equal(stored.filter(({ created }) => created).length, 1);
      assert.equal(await second.stat(file.sha256), file.bytes.length);
      assert.ok((await read(second, file.sha256))?.equals(file.bytes));
    }
    assert.deepEqual([second.usage.files, second.usage.bytes], [2, 11 << 20]);
    assert.deepEqual(await new FileBlobs(join(directory, 'incoming', 's3'), clock).list(), []);
  });

  test('content is verified when it is written and when it is read', async (context) => {
    const bucket = newBucket();
    const file = newFile();
    const { blobs, directory } = await lead(context, bucket);
    await assert.rejects(blobs.put(file.sha256, Readable.from([Buffer.from('x')]), 9), {
      code: 'INVALID_ARGUMENT',
    });
    assert.equal(await blobs.get(file.sha256), undefined);
    await writeFile(join(directory, 'other'), randomBytes(1000));
    await bucket.upload(`files/${file.sha256}`, join(directory, 'other'));
    await assert.rejects(read(blobs, file.sha256), /corrupt/);
  });

  test('local files stay readable, even while S3 is down, and are moved', async (context) => {
    const bucket = newBucket();
    const file = newFile();
    const cutOff = await lead(context, newBucket({ endpoint: 'http://127.0.0.1:1' }), {
      localFiles: [file],
    });
    assert.deepEqual(await read(cutOff.blobs, file.sha256), file.bytes);
    const { blobs, previous } = await lead(context, bucket, { localFiles: [file] });
    await until('the local copy is deleted', async () => (await previous.list()).length === 0);
    assert.deepEqual(await read(blobs, file.sha256), file.bytes);
  });

  test('only the leader deletes files, and a use is recorded for the next leader', async (context) => {
    const bucket = newBucket();
    const old = newFile();
    const used = newFile();
    let aheadMs = 0;
    const { blobs } = await lead(context, bucket, {
      clock: { ...clock, wallNow: () => Date.now() + aheadMs },
    });
    for (const file of [old, used]) await file.putIn(blobs);
    aheadMs = 3_600_000;
    await blobs.stat(used.sha256);
    assert.deepEqual([...(await bucket.list('used/')).keys()], [used.sha256]);
    const former = await lead(context, bucket, { holdsLease: () => false });
    await assert.rejects(
      former.blobs.sweep(Infinity, () => false),
      /not the leader/,
    );
    await blobs.sweep(Date.now() + 60_000, () => false);
    assert.deepEqual([...(await bucket.list('files/')).keys()], [used.sha256]);
  });

  const mistakes: readonly (readonly [Partial<BucketOptions>, RegExp])[] = [
    [{ secretAccessKey: 'wrong' }, /rejected the credentials/],
    [{ url: 's3://absent' }, /bucket does not exist/],
    [{ region: 'elsewhere' }, /another region/],
    [{ endpoint: 'http://127.0.0.1:1' }, /unreachable/],
  ];
  for (const [mistake, message] of mistakes) {
    test(`a wrong ${Object.keys(mistake).join()} gives a clear error`, async (context) => {
      const { blobs } = await lead(context, newBucket(mistake));
      const file = newFile();
      const rejection = { code: 'UNAVAILABLE', message, suggestion: /files\.s3/ };
      await assert.rejects(file.putIn(blobs), rejection);
      await assert.rejects(blobs.stat(file.sha256), rejection);
      await assert.rejects(blobs.get(file.sha256), rejection);
    });
  }
});
