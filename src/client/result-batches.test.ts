/** Tests the grouping of downloads, and the cases in which a result must be requested alone. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { until } from '../../tests/support/until.ts';
import { writeBlobBatch } from '../domain/tasks/blob-batch.ts';
import { ResultBatches } from './result-batches.ts';

function setup(sizes: readonly number[], damage = (archive: Buffer) => archive) {
  const blobs = sizes
    .map((size) => randomBytes(size))
    .map((content) => ({ sha256: hash('sha256', content), content }));
  const requests: number[] = [];
  const client = {
    async readBlobBatch(hashes: readonly string[]) {
      requests.push(hashes.length);
      return Readable.from([
        damage(writeBlobBatch(blobs.filter((it) => hashes.includes(it.sha256)))),
      ]);
    },
  };
  const expected = blobs.map(({ sha256, content }, at) => ({
    taskId: `t${at}`,
    sha256,
    size_bytes: content.length,
  }));
  return { client, expected, requests, contents: blobs.map(({ content }) => content) };
}

test('small results share requests, of which one runs ahead', async () => {
  const { client, expected, requests, contents } = setup([
    0,
    ...Array.from({ length: 9 }, () => 1 << 20),
  ]);
  const batches = new ResultBatches(client, expected);
  assert.deepEqual(requests, []);
  await batches.take('t0');
  assert.deepEqual(requests, [4]);
  await until('the next batch is requested', () => requests.length === 2);
  for (const [at, content] of contents.entries())
    assert.ok((await batches.take(`t${at}`))?.equals(content));
  assert.deepEqual(requests, [4, 3, 3]);
});

test('a result that is large, misreported or cut off is not returned', async () => {
  const { client, expected, contents } = setup([10, 2 << 20, 10, 5000], (it) =>
    it.subarray(0, -3000),
  );
  const batches = new ResultBatches(
    client,
    expected.map((it) => (it.taskId === 't2' ? { ...it, size_bytes: 1 } : it)),
  );
  const taken = await Promise.all(expected.map(({ taskId }) => batches.take(taskId)));
  assert.deepEqual(taken, [contents[0], undefined, undefined, undefined]);
});
