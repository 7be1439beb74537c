/** Tests of job array results, archives and limits through the HTTP API. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { rm, truncate } from 'node:fs/promises';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { outputTail, TestWorker } from '../../../daemon/testing/worker.ts';
import { readBlobBatch } from '../../../domain/tasks/blob-batch.ts';
import { unzipped } from '../../../lib/testing/unzip.ts';
import type {
  JobArrayActivityView,
  JobArrayElementView,
  JobArrayResultView,
  JobArrayView,
} from './api.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('submitter');
const worker = new TestWorker(cluster, await cluster.join('nas'));
after(() => worker.http.close());
const blobPath = (sha256: string) => `${cluster.home}/blobs/${sha256.slice(0, 2)}/${sha256}`;

test('the results of a finished job array include the last task, even while it is being stored', async () => {
  const json = { spec: { command: ['echo', 'hi'] }, array: { first: 1, last: 1 } };
  const { json: created } = await client.call('POST', '/api/v1/arrays', { key, json });
  const { id }: JobArrayView = created.data;
  const attempt = await worker.run();
  const { store } = cluster;
  const commit = store.commit.bind(store);
  const stored = Promise.withResolvers<void>();
  let commitQueue: Promise<void> = stored.promise;
  // Simulate a slow disk.
  store.commit = (writes) => {
    commitQueue = commitQueue.then(() => commit(writes));
    return commitQueue;
  };
  worker.end(attempt, { stdout: outputTail('hi\n') });
  const path = `/api/v1/arrays/${id}`;
  await until('the job array has ended', async () => {
    const { json: now } = await client.call('GET', path, { key });
    return (now.data as JobArrayView).ended_at !== null;
  });
  const pending = client.call('GET', `${path}/results`, { key });
  await client.call('GET', path, { key });
  stored.resolve();
  const { json: response } = await pending;
  const { array, results }: { array: JobArrayView; results: JobArrayResultView[] } = response.data;
  assert.deepEqual([array.state, results.length], ['completed', 1]);
});

test('a batch has the small results of the named tasks, and no other blob', async () => {
  const outputs = [];
  for (const [path, body] of [
    ['small', 'one'],
    ['large', 'x'.repeat(2 << 20)],
  ] as const) {
    const sha256 = createHash('sha256').update(body).digest('hex');
    await client.call('PUT', `/api/v1/blobs/${sha256}`, { key, body });
    outputs.push({ path, sha256, size_bytes: body.length });
  }
  const json = { spec: { command: ['x'], outputs: ['*'] }, array: { first: 1, last: 1 } };
  const { id }: JobArrayView = (await client.call('POST', '/api/v1/arrays', { key, json })).json
    .data;
  worker.end(await worker.run(), { outputs });
  const resultOf = async (query: string) => {
    const path = `/api/v1/arrays/${id}/results?timeout_ms=10000${query}`;
    const page: { results: JobArrayResultView[] } = (await client.call('GET', path, { key })).json
      .data;
    assert.ok(page.results[0]);
    return page.results[0];
  };
  const { task, declared_outputs: declared } = await resultOf('&files=true');
  const foreign = createHash('sha256').update('other').digest('hex');
  await client.call('PUT', `/api/v1/blobs/${foreign}`, { key, body: 'other' });
  const hashes = [foreign, ...outputs.map(({ sha256 }) => sha256)];
  const download = async (tasks: readonly string[]) => {
    const { body } = await client.open('POST', '/api/v1/blobs/download', {
      key,
      json: { hashes, tasks },
    });
    return (await Array.fromAsync(readBlobBatch(body))).map(({ content }) => String(content));
  };
  assert.deepEqual([await download([task.id]), await download([])], [['one'], []]);
  assert.deepEqual(declared, ['*']);
});

test('the elements, the timeline and the failures follow a retry, and are private with the array', async () => {
  const items = Array.from({ length: 10_000 }, (_, at) => ({ values: [`file-${at}`] }));
  const json = { spec: { command: ['x', '{}'], private: true }, items, max_running: 1 };
  const { id }: JobArrayView = (await client.call('POST', '/api/v1/arrays', { key, json })).json
    .data;
  const get = async (path: string) =>
    (await client.call('GET', `/api/v1/arrays/${id}/${path}`, { key })).json.data;
  const activity = (): Promise<JobArrayActivityView> => get('activity');
  worker.end(await worker.run(), { exit_code: 3, stderr: outputTail('no file-0\n') }, 'failed');
  const second = await worker.run();
  await until('the failure is listed', async () => (await activity()).failures.length === 1);
  assert.equal((await activity()).failures[0]?.last_error, 'no file-0');
  await client.call('POST', `/api/v1/arrays/${id}/retry`, { key, json: {} });
  await until('the failure is retried', async () => (await activity()).failures.length === 0);
  worker.end(second, { stdout: outputTail('done\n') });
  const repeated = await worker.run();
  await until('the retry runs', async () => (await activity()).attempts.length === 3);
  const { attempts, is_partial: isPartial } = await activity();
  assert.deepEqual(
    [
      isPartial,
      ...attempts.map((it) => `${it.index} ${it.node} ${it.state} ${it.is_retry}`).sort(),
    ],
    [false, '1 nas failed false', '1 nas running true', '2 nas completed false'],
  );
  const summaries = async (query: string) => {
    const elements: JobArrayElementView[] = await get(`elements?${query}`);
    return elements.map((it) => [it.index, ...it.values, it.task?.state, it.stdout]);
  };
  assert.deepEqual(await summaries('page_size=3'), [
    [1, 'file-0', 'running', ''],
    [2, 'file-1', 'completed', 'done\n'],
    [3, 'file-2', undefined, ''],
  ]);
  assert.deepEqual(await summaries('page_size=3&page=3334'), [
    [10_000, 'file-9999', undefined, ''],
  ]);
  const viewer = await cluster.key('viewer');
  for (const path of ['activity', 'elements']) {
    const { status } = await client.call('GET', `/api/v1/arrays/${id}/${path}`, { key: viewer });
    assert.equal(status, 403);
  }
  await client.call('POST', `/api/v1/arrays/${id}/cancel`, { key, json: {} });
  worker.end(repeated, {});
  await get('wait');
});

async function sendLog(body: string): Promise<void> {
  const { data } = await worker.next('log_request');
  await worker.http.call('POST', `/internal/streams/${data.stream_id}`, { body });
}

test('the archive contains all results and lists the missing ones in MISSING.txt', async () => {
  const files = { 'out/A.txt': 'one', 'out/a.txt': 'two', gone: 'three', '../../x': 'four' };
  const outputs = Object.entries(files).map(([path, text]) => ({
    path,
    sha256: createHash('sha256').update(text).digest('hex'),
    size_bytes: text.length,
  }));
  for (const [at, { sha256 }] of outputs.entries()) {
    const body = Object.values(files)[at] ?? '';
    await client.call('PUT', `/api/v1/blobs/${sha256}`, { key, body });
  }
  await rm(blobPath(outputs[2]?.sha256 ?? ''));
  const json = { spec: { command: ['x'] }, array: { first: 5, last: 25, step: 5 }, max_running: 2 };
  const { json: created } = await client.call('POST', '/api/v1/arrays', { key, json });
  const { id }: JobArrayView = created.data;
  const path = `/api/v1/arrays/${id}/archive`;
  worker.end(await worker.run(), { stdout: outputTail('hi\n'), outputs });
  const end = { exit_code: 3, stderr: outputTail('end', 10_000) };
  worker.end(await worker.run(), end, 'failed');
  const rest = [await worker.run(), await worker.run()];
  await until('two have ended', async () => {
    const { json: now } = await client.call('GET', `/api/v1/arrays/${id}`, { key });
    const { done, failed }: JobArrayView = now.data;
    return done + failed === 2;
  });
  const opening = client.open('GET', path, { key });
  await sendLog('only a part');
  const { headers, body } = await opening;
  assert.equal(headers['content-disposition'], `attachment; filename="${id}.zip"`);
  const found = unzipped(Buffer.from(await body.arrayBuffer()));
  const { [`${id}/MISSING.txt`]: missing = '', ...others } = found;
  assert.deepEqual(others, {
    [`${id}/5/stdout.txt`]: 'hi\n',
    [`${id}/5/out/A.txt`]: 'one',
    [`${id}/5/out/a (2).txt`]: 'two',
    [`${id}/5/_/_/x`]: 'four',
    [`${id}/10/stderr-end.txt`]: 'end',
  });
  assert.match(
    missing,
    /^5\/gone: no longer stored\n10: failed: exit code 3\n10\/stderr\.txt: its node is unreachable or no longer has all of it.*\n15: still running\n20: still running\n25: not started\n$/,
  );
  for (const attempt of rest) worker.end(attempt);
  worker.end(await worker.run());
  assert.equal((await client.call('HEAD', path, { key })).status, 200);
  assert.equal((await client.call('GET', '/api/v1/arrays/g999/archive', { key })).status, 404);
});

test('a job array is archived with its values and whole logs, read for editing, and removed', async () => {
  const call = (method: string, path: string, json?: object) =>
    client.call(method, `/api/v1/arrays${path}`, { key, ...(json && { json }) });
  const items = [{ values: ['-0.5'] }, { values: ['=a,b'] }];
  const spec = { command: ['sh', '-c', 'x {}'] };
  const { id }: JobArrayView = (await call('POST', '', { spec, items, shell: true })).json.data;
  const first = await worker.run();
  const second = await worker.run();
  assert.match((await call('DELETE', `/${id}`)).text, /has not ended/);
  const log = `${'line\n'.repeat(100_000)}end`;
  const sha256 = createHash('sha256').update('result').digest('hex');
  await client.call('PUT', `/api/v1/blobs/${sha256}`, { key, body: 'result' });
  worker.end(first, { stdout: outputTail('end', log.length) });
  worker.end(second, { outputs: [{ path: 'r', sha256, size_bytes: 6 }] });
  await call('GET', `/${id}/wait`);

  const reading = client
    .open('GET', `/api/v1/arrays/${id}/archive`, { key })
    .then(({ body }) => body.arrayBuffer());
  // The checksum takes one read, and the content another.
  await sendLog(log);
  await sendLog(log);
  assert.deepEqual(unzipped(Buffer.from(await reading)), {
    [`${id}/1/stdout.txt`]: log,
    [`${id}/2/r`]: 'result',
    [`${id}/items.csv`]: `directory,state,value\r\n1,completed,-0.5\r\n2,completed,"'=a,b"\r\n`,
  });

  const definition = async (query = '') =>
    (await call('GET', `/${id}/definition${query}`)).json.data;
  assert.partialDeepStrictEqual(await definition(), { spec, items, shell: true });
  assert.deepEqual((await definition('?index=2'))['items'], items.slice(1));
  assert.equal((await call('GET', `/${id}/definition?index=3`)).status, 404);
  const other = { key: await cluster.key('submitter') };
  for (const [method, path] of [
    ['GET', '/definition'],
    ['GET', '/removal'],
    ['DELETE', ''],
  ] as const)
    assert.equal((await client.call(method, `/api/v1/arrays/${id}${path}`, other)).status, 403);

  assert.match((await call('DELETE', `/${id}`)).text, /unconfirmed_loss/);
  const { loses, loss_id: lossId } = Object((await call('GET', `/${id}/removal`)).json.data);
  assert.equal(loses.length, 1);
  assert.equal((await call('DELETE', `/${id}?accept_loss=true&loss_id=${lossId}`)).status, 200);
  assert.equal((await call('GET', `/${id}`)).status, 404);
  assert.equal(await cluster.store.task(second.task_id), undefined);
});

test('an archive that fails midway is aborted, so that it does not look complete', async () => {
  const json = { spec: { command: ['x'] }, array: { first: 1, last: 1 } };
  const { json: created } = await client.call('POST', '/api/v1/arrays', { key, json });
  const { id }: JobArrayView = created.data;
  const bytes = Buffer.alloc(32 << 20, 'a');
  const sha256 = createHash('sha256').update(bytes).digest('hex');
  await client.call('PUT', `/api/v1/blobs/${sha256}`, { key, body: bytes });
  worker.end(await worker.run(), { outputs: [{ path: 'a', sha256, size_bytes: bytes.length }] });
  await client.call('GET', `/api/v1/arrays/${id}/wait`, { key });
  const { statusCode, body } = await client.open('GET', `/api/v1/arrays/${id}/archive`, { key });
  assert.equal(statusCode, 200);
  // Socket buffers hold far less than the whole file, so the server is still reading it.
  await truncate(blobPath(sha256), 1000);
  await assert.rejects(body.arrayBuffer());
});

test('malformed items, and values that expand beyond the size limit, are rejected', async () => {
  const spec = { command: ['sh', '-c', 'echo {}'] };
  const values = Array.from({ length: 1000 }, String);
  for (const [json, message] of [
    [{ spec, items: [{}] }, /either text or values/],
    [{ spec, items: [{ text: 'a', values: ['a'] }] }, /either text or values/],
    [{ spec, shell: true, items: [{ text: 'a' }] }, /shell requires/],
    [{ spec, shell: true, array: { first: 1, last: 1 } }, /shell requires/],
    [{ spec: { command: ['echo'] }, shell: true, items: [{ values }] }, /shell requires/],
    [{ spec: { command: ['echo', '{}'.repeat(1000)] }, items: [{ values }] }, /too large/],
    [{ spec: { ...spec, outputs: [`{}${'/a'.repeat(400)}`] }, items: [{ values }] }, /too large/],
  ] as const) {
    const { status, json: error } = await client.call('POST', '/api/v1/arrays', { key, json });
    assert.equal(status, 400);
    assert.match(String(error.message), message);
  }
});

test('placeholder expansion is bounded, and large arrays do not block other requests', async () => {
  const submit = (json: object) => client.call('POST', '/api/v1/arrays', { key, json });
  const template = '{}'.repeat(60_000);
  const large = await submit({
    spec: { command: ['true', template] },
    items: [{ text: 'a'.repeat(100_000) }],
  });
  assert.deepEqual([large.status, large.json.error_code], [400, 'INVALID_ARGUMENT']);
  const items = Array.from({ length: 100_000 }, () => ({ text: 'a' }));
  const command = ['true', 'x'.repeat(100_000)];
  const many = submit({ spec: { command, outputs: ['{}'] }, items });
  const order: string[] = [];
  const others = Array.from({ length: 20 }, async () => {
    await client.call('GET', '/api/v1/arrays', { key });
    order.push('other');
  });
  await Promise.all([many.then(() => order.push('many')), ...others]);
  assert.equal((await many).status, 201);
  assert.equal(order.at(-1), 'many', 'other requests are served in the meantime');
  const outputs = Array.from({ length: 11 }, (_, at) => `{}${at}`);
  assert.equal((await submit({ spec: { command: ['true'], outputs }, items })).status, 400);
});

test('the status counts the elements that have no task yet as queued', async () => {
  const queued = async () => (await cluster.modules.cluster.status()).tasks.queued;
  const json = { spec: { command: ['true'] }, array: { first: 1, last: 50_000 } };
  const before = await queued();
  const { id } = (await client.call('POST', '/api/v1/arrays', { key, json })).json.data;
  assert.ok((await queued()) > before + 40_000);
  await client.call('POST', `/api/v1/arrays/${id}/cancel`, { key, json: {} });
  assert.ok((await queued()) < before + 10_000);
});

test('a name refers to the caller’s own job array and to its elements', async () => {
  const spec = { name: 'sweep', command: ['true'] };
  const json = { spec, array: { first: 3, last: 3 } };
  const { id }: JobArrayView = (await client.call('POST', '/api/v1/arrays', { key, json })).json
    .data;
  const readElement = () => client.call('GET', `/api/v1/tasks/${id}.3`, { key });
  await until('the element has a task', async () => (await readElement()).status === 200);
  const element: { id: string } = (await readElement()).json.data;
  const idsFor = (caller: string) =>
    Promise.all(
      ['arrays/sweep', 'tasks/sweep.3', 'tasks/sweep.4'].map(async (path) => {
        const response = await client.call('GET', `/api/v1/${path}`, { key: caller });
        return response.status === 200
          ? (response.json.data as { id: string }).id
          : response.status;
      }),
    );
  assert.deepEqual(await idsFor(key), [id, element.id, 404]);
  assert.deepEqual(await idsFor(await cluster.key('viewer')), [404, 404, 404]);
});
