/** Tests job arrays whose items arrive in pages, through the HTTP API. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { ItemPages } from './controller/item-pages.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('submitter');
const worker = new TestWorker(cluster, await cluster.join('nas'), { heartbeat_ms: 600_000 });
after(() => worker.http.close());
const { streams } = cluster.modules.arrays.arrays;

const send = (path: string, json: object = {}, by = key) =>
  client.call('POST', `/api/v1/arrays${path}`, { key: by, json });
async function post(path: string, json: object = {}, by = key) {
  const response = await send(path, json, by);
  assert.ok(response.status < 300, response.text);
  return Object(response.json.data);
}
const get = async (path: string) =>
  Object((await client.call('GET', `/api/v1/arrays${path}`, { key })).json.data);
const spec = { command: ['cat', '{}'], max_retries: 0 };

async function itemOf(text: string) {
  const sha256 = hash('sha256', text);
  await client.call('PUT', `/api/v1/blobs/${sha256}`, { key, body: text });
  return { text, inputs: [{ path: text, sha256, size_bytes: text.length }] };
}

test('the first of a million items runs before the second is sent', async () => {
  const first = await itemOf('first');
  const second = await itemOf('second');
  const count = taskLimits.arrayElementsMax;
  const { id } = await post('', { spec, items: [first], item_count: count });
  worker.end(await worker.run());
  const starved = await until('the first item has ended', async () => {
    const array = await get(`/${id}`);
    return array.done === 1 && array;
  });
  assert.deepEqual(starved.awaited_items, { count: count - 1, first_index: 2, last_index: count });
  assert.match(starved.reason, /^items 2 to 1000000 wait for their files; .* fetch g\d+ --follow$/);

  const add = (offset: number, item: object) => send(`/${id}/items`, { offset, items: [item] });
  assert.equal((await add(2, second)).status, 409);
  const absent = { text: 'a', inputs: [{ path: 'a', sha256: 'a'.repeat(64), size_bytes: 1 }] };
  assert.ok((await add(1, absent)).status >= 400);
  const stored = [await add(1, second), await add(1, second), await add(1, first)];
  assert.deepEqual(
    stored.map(({ json }) => Object(json.data).is_stored),
    [true, true, false],
  );
  const attempt = await worker.run();
  assert.deepEqual(cluster.queue.dispatcher.task(attempt.task_id)?.spec.command, ['cat', 'second']);
  worker.end(attempt, { exit_code: 1 }, 'failed');
  const { results } = await get(`/${id}/results?after=1&timeout_ms=60000`);
  assert.deepEqual(results[0].values, ['second']);

  // The input of the failed item is held for a retry, until further items need the space.
  assert.equal((await post('/room', { id })).held_bytes, 'second'.length);
  assert.deepEqual(streams.neededFiles(), [hash('sha256', 'second')]);
  assert.equal((await post('/room', { id, wanted_bytes: 2 ** 50 })).held_bytes, 0);
  await post(`/${id}/cancel`);
  assert.equal((await get(`/${id}/wait`)).state, 'cancelled');
  assert.equal(Object((await add(2, first)).json.data).is_stored, false);
});

test('only a credential that could have submitted the job array sends its items', async () => {
  const admin = await cluster.key('admin');
  const { keys } = cluster.modules.accounts;
  const other = await keys.create(
    { name: 'other', role: 'admin', expiresInMs: null },
    commitWith(),
  );
  const waiting = { ...spec, requirements: { node: 'absent' }, queue_if_unsatisfiable: true };
  const { id } = await post('', { spec: waiting, items: [{ text: 'a' }], item_count: 2 }, admin);
  const page = { offset: 1, items: [{ text: 'b' }] };
  const memoryTicket = admin.slice(0, 72);
  for (const by of [key, other.key, memoryTicket])
    assert.equal((await send(`/${id}/items`, page, by)).status, 403);
  assert.equal((await post(`/${id}/items`, page, admin)).array.awaited_items, undefined);
  await post(`/${id}/cancel`, {}, admin);
});

test('a list that exceeds a request is stored in pages, which a new leader reads on demand', async () => {
  const waiting = { ...spec, requirements: { node: 'absent' }, queue_if_unsatisfiable: true };
  const pageAt = (offset: number) =>
    Array.from({ length: 20 }, (_, at) => ({ text: `${offset + at} `.padEnd(100_000, 'x') }));
  const request = { spec: waiting, items: pageAt(0), item_count: 100, max_running: 1 };
  const { id } = await post('', request);
  for (const offset of [20, 40, 60, 80])
    await post(`/${id}/items`, { offset, items: pageAt(offset) });
  const [last] = await get(`/${id}/elements?page=100&page_size=1`);
  assert.match(last.values[0], /^99 x/);
  await post(`/${id}/cancel`);

  const loaded = Promise.withResolvers<string>();
  const pages = new ItemPages(cluster.store, loaded.resolve);
  await pages.start();
  assert.deepEqual([pages.countOf(id), pages.cachedItem(id, 45)], [100, undefined]);
  assert.equal(await loaded.promise, id);
  assert.match(pages.cachedItem(id, 45)?.text ?? '', /^45 x/);
  assert.equal(pages.cachedItem(id, 60), undefined);
});
