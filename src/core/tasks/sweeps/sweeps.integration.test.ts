/** Tests who may read a sweep's table and a run's inputs, and that the table follows the history. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { after, test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { outputTail, TestWorker } from '../../../daemon/testing/worker.ts';
import type { SweepTableView } from './api.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('submitter');
const colleague = await cluster.key('submitter');
const worker = new TestWorker(cluster, await cluster.join('nas'));
after(() => worker.http.close());

const call = (method: string, path: string, options = {}) =>
  client.call(method, `/api/v1/${path}`, { key, ...options });

async function upload(body: string) {
  const sha256 = hash('sha256', body);
  await call('PUT', `blobs/${sha256}`, { body });
  return { path: 'train.sh', sha256, size_bytes: body.length };
}

async function sweep(
  code: string | undefined,
  scores: Record<string, number | null>,
  options = {},
) {
  const spec = {
    name: 'trees',
    command: ['train', '--lr', '{}'],
    ...(code && { inputs: [await upload(code)] }),
  };
  const json = { spec, items: Object.keys(scores).map((text) => ({ text })), max_running: 1 };
  const { id } = (await call('POST', 'arrays', { json, ...options })).json.data;
  for (const auc of Object.values(scores))
    if (auc === null) worker.end(await worker.run(), { exit_code: 1 }, 'failed');
    else worker.end(await worker.run(), { stdout: outputTail(`{"auc": ${auc}}\n`) });
  await call('GET', `arrays/${id}/wait`);
  return id;
}

async function cells(query: string, ...names: string[]) {
  const { columns, rows }: SweepTableView = (await call('GET', `arrays/${query}`)).json.data;
  return rows.map((row) => names.map((name) => row[columns.findIndex((it) => it.name === name)]));
}

const first = await sweep('v1', { 0.1: 0.7, 0.2: null });
const second = await sweep('v2', { 0.3: 0.9 });
await sweep(undefined, { 0.4: 1 }, { key: colleague });

test('a name selects the sweeps of its owner, and follows retries and removals', async () => {
  assert.deepEqual(await cells('trees/table?sort=-auc', 'lr', 'auc', 'state'), [
    [0.3, 0.9, 'completed'],
    [0.1, 0.7, 'completed'],
    [0.2, null, 'failed'],
  ]);
  assert.equal(new Set((await cells('trees/table', 'code')).flat()).size, 2);
  assert.deepEqual(await cells(`${second}/table`, 'id'), [[`${second}.1`]]);
  await call('POST', `arrays/${first}/retry`, { json: {} });
  const attempt = await worker.run();
  assert.notDeepEqual(await cells('trees/table?filter=lr=0.2', 'state'), [['failed']]);
  worker.end(attempt, { stdout: outputTail('{"auc": 0.8}') });
  await call('GET', `arrays/${first}/wait`);
  await cluster.store.commit([]);
  assert.deepEqual(await cells('trees/table?offset=1&limit=1', 'auc'), [[0.8]]);
  assert.equal((await call('DELETE', `tasks/${first}.1?accept_loss=true`)).status, 200);
  assert.deepEqual(await cells('trees/table', 'lr'), [[0.2], [0.3]]);
});

test('figures are as private as the log, and inputs as the spec', async () => {
  const input = `tasks/${second}.1/inputs/${hash('sha256', 'v2')}`;
  assert.equal((await call('GET', input)).status, 200);
  assert.equal((await call('GET', `tasks/${second}.1/inputs/${hash('sha256', 'v1')}`)).status, 404);
  const asColleague = { key: colleague };
  for (const path of [`arrays/${second}/table`, input])
    assert.equal((await call('GET', path, asColleague)).status, 403);
  const json = { command: ['cat', 'train.sh'] };
  const admin = await cluster.key('admin');
  assert.equal((await call('POST', `tasks/${second}.1/retry`, { key: admin, json })).status, 403);
});
