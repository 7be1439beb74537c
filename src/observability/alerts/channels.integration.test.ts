/** Tests adding and removing notification channels through the HTTP API, with real receivers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { testWebhook } from './testing/webhook.ts';

const store = createMemoryStore();
const { cluster, client } = await startCluster({ store });
const key = await cluster.key('admin');

/** Fails if the response contains the secret of a test webhook. */
async function call(status: number, method: string, path: string, json?: object) {
  const response = await client.call(method, `/api/v1${path}`, { key, ...(json && { json }) });
  assert.equal(response.status, status, response.text);
  assert.doesNotMatch(response.text, /t0p/);
  return response.json.data;
}
const add = (status: number, json: object) =>
  call(status, 'POST', '/alerts/channels', { kind: 'webhook', ...json });

test('a channel is added only if its test succeeds, and its credentials are never readable', async (t) => {
  const hook = await testWebhook(t);
  const settings = { url: hook.url, secret: 't0p' };
  hook.respondWith(404);
  await add(400, settings);
  await add(400, { ...settings, secret: 't0p'.repeat(500) });
  hook.respondWith(204);
  assert.partialDeepStrictEqual(await add(201, settings), { state: 'ok' });
  await add(409, settings);
  for (const path of ['/alerts/channels', '/audit']) await call(200, 'GET', path);
  const stored = await store.documents('alert_channels');
  assert.equal(stored.length, 1);
  assert.doesNotMatch(JSON.stringify([stored, cluster.log]), /t0p/);
  await call(200, 'DELETE', '/alerts/channels/webhook');
  await call(404, 'POST', '/alerts/test', { channel: 'webhook' });
});

test('a task notifies the channel that it names, whose removal drops its backlog', async (t) => {
  const ann = await testWebhook(t);
  const bob = await testWebhook(t);
  await add(201, { name: 'ann', url: ann.url, test: false });
  await add(201, { name: 'bob', url: bob.url, test: false });
  bob.respondWith(500);
  const spec = { command: ['x'], queue_if_unsatisfiable: true, notify: ['bob'] };
  const { id } = await call(201, 'POST', '/tasks', spec);
  await call(200, 'POST', `/tasks/${id}/cancel`, {});
  await bob.waitForPosts(1);
  await call(200, 'DELETE', '/alerts/channels/bob');
  await until(
    'the backlog is deleted',
    async () => (await store.documents('notices')).length === 0,
  );
  assert.deepEqual(ann.posts, []);
  assert.deepEqual(
    cluster.alerts.channels.map(({ name }) => name),
    ['ann'],
  );
});

test('a key with scopes cannot run a program on the controller', async () => {
  const scoped = { name: 'scoped', role: 'admin', scopes: ['cluster'] };
  const created = await client.call('POST', '/api/v1/keys', { key, json: scoped });
  const { text } = await client.call('POST', '/api/v1/alerts/channels', {
    key: created.json.data['key'],
    json: { kind: 'command', command: ['/bin/true'] },
  });
  assert.match(text, /cannot add a command/);
});

test("only a test shows a command's error output", async () => {
  const command = ['/bin/sh', '-c', 'echo t0p >&2; exit 3'];
  await add(201, { name: 'printer', kind: 'command', command, test: false });
  const json = { channel: 'printer' };
  assert.match((await client.call('POST', '/api/v1/alerts/test', { key, json })).text, /3: t0p/);
  assert.match(JSON.stringify(await call(200, 'GET', '/alerts/channels')), /exit code 3/);
});
