/** Tests that submitters can manage only their own tasks. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { SecretView } from '../../../apps/secrets/api.ts';
import type { SigninLinkView } from '../../../cluster/accounts/api/sessions.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';
import type { TaskView } from '../api/tasks.ts';

const { cluster, client } = await startCluster();
const admin = await cluster.key('admin');
const ownKey = await cluster.key('submitter');
const otherKey = await cluster.key('submitter');
const secret = Buffer.from('an input of theirs');
const sha256 = createHash('sha256').update(secret).digest('hex');

async function submit(key: string, spec: object = {}): Promise<string> {
  const json = { command: ['true'], queue_if_unsatisfiable: true, ...spec };
  const {
    status,
    text,
    json: response,
  } = await client.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(status, 201, text);
  const task: TaskView = response.data;
  return task.id;
}

test('a submitter manages their own tasks and has read-only access to others', async () => {
  const input = { path: 'a', sha256, size_bytes: secret.length };
  assert.equal(
    (await client.call('PUT', `/api/v1/blobs/${sha256}`, { key: otherKey, body: secret })).status,
    201,
  );
  const spec = { stdin: 'stream', env: { TOKEN: 's3cret' }, inputs: [input] };
  for (const [id, key, status] of [
    [await submit(otherKey, spec), ownKey, 403],
    [await submit(otherKey, spec), admin, 200],
    [await submit(ownKey), ownKey, 200],
  ] as const) {
    const path = `/api/v1/tasks/${id}`;
    const seen = await client.call('GET', path, { key });
    assert.equal(seen.status, 200);
    assert.equal(new RegExp(`s3cret|${sha256}`).test(seen.text), key === admin);
    const cancelled = await client.call('POST', `${path}/cancel`, { key, json: {} });
    assert.equal(cancelled.status, status, cancelled.text);
    if (status !== 403) continue;
    for (const [method, endpoint] of [
      ['PUT', 'stdin'],
      ['POST', 'retry'],
    ] as const) {
      assert.equal((await client.call(method, `${path}/${endpoint}`, { key })).status, 403);
    }
  }
  assert.equal((await client.call('GET', `/api/v1/blobs/${sha256}`, { key: ownKey })).status, 403);
});

test('isolation weaker than the sandbox requires the admin role', async () => {
  for (const isolation of ['none', 'limits']) {
    const json = { command: ['true'], queue_if_unsatisfiable: true, isolation };
    const schedule = { cron: '0 3 * * *', spec: { command: ['true'], isolation } };
    for (const [path, body] of [
      ['tasks', json],
      ['schedules', schedule],
    ] as const) {
      const rejected = await client.call('POST', `/api/v1/${path}`, { key: ownKey, json: body });
      assert.equal(rejected.status, 403, rejected.text);
      assert.match(rejected.text, /only admins.*use --isolation sandbox/);
    }
    await submit(admin, { isolation });
  }
  await submit(ownKey, { isolation: 'sandbox' });
});

test('a new key with the name of a removed key does not own its tasks', async () => {
  const local = new TestClient(`${cluster.home}/muster.sock`);
  const json = { name: 'again', role: 'submitter' };
  const newKey = async (): Promise<string> =>
    (await local.call('POST', '/api/v1/keys', { json })).json.data['key'];
  const first = await newKey();
  const spec = { env: { TOKEN: 's3cret' } };
  const id = await submit(first, spec);
  const once = { 'idempotency-key': 'nightly' };
  const nightly = { command: ['true'], queue_if_unsatisfiable: true };
  const submitOnce = async (key: string): Promise<TaskView> =>
    (await client.call('POST', '/api/v1/tasks', { key, json: nightly, headers: once })).json.data;
  const done = await submitOnce(first);
  assert.equal((await submitOnce(first)).id, done.id);
  for (const one of [id, done.id])
    await local.call('POST', `/api/v1/tasks/${one}/cancel`, { json: {} });
  await local.call('DELETE', '/api/v1/keys/again');
  const second = await newKey();
  assert.notEqual((await submitOnce(second)).id, done.id);
  const path = `/api/v1/tasks/${id}`;
  assert.doesNotMatch((await client.call('GET', path, { key: second })).text, /s3cret/);
  for (const [method, to] of [
    ['POST', `${path}/cancel`],
    ['DELETE', path],
  ] as const) {
    const call = { key: second, ...(method === 'POST' && { json: {} }) };
    assert.equal((await client.call(method, to, call)).status, 403);
  }
  const own = await submit(second, spec);
  const cancelled = await client.call('POST', `/api/v1/tasks/${own}/cancel`, {
    key: second,
    json: {},
  });
  assert.equal(cancelled.status, 200);
  await local.close();
});

test('a submission fails if its secret is removed while the task is being stored', async (t) => {
  const set = { name: 'RACED', value: 'mine' };
  await client.call('POST', '/api/v1/secrets', { key: ownKey, json: set });
  const submitToQueue = cluster.queue.submit.bind(cluster.queue);
  t.after(() => Object.assign(cluster.queue, { submit: submitToQueue }));
  let removed = 0;
  const submitLate: typeof submitToQueue = async (...args) => {
    removed = (await client.call('DELETE', '/api/v1/secrets/RACED', { key: ownKey })).status;
    return await submitToQueue(...args);
  };
  Object.assign(cluster.queue, { submit: submitLate });
  const json = { command: ['env'], secrets: { RACED: 'A' }, queue_if_unsatisfiable: true };
  const response = await client.call('POST', '/api/v1/tasks', { key: ownKey, json });
  assert.deepEqual([removed, response.status], [200, 404]);
  const later = await client.call('POST', '/api/v1/secrets', { key: otherKey, json: set });
  const created: SecretView = later.json.data;
  assert.deepEqual(created.used_by, []);
});

test("a sign-in link's tasks are placed with the link's role, not its creator's", async (t) => {
  const policy = {
    min_role: 'admin' as const,
    host_network: 'permitted' as const,
    allow_unisolated: false,
    network_features: [],
  };
  const worker = new TestWorker(cluster, await cluster.join('strict'), { policy });
  t.after(() => worker.http.close());
  const headers = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };
  const json = { command: ['true'], requirements: { node: 'strict' } };
  for (const [role, expected] of [
    ['admin', /"state"/],
    ['submitter', /worker\.min_role/],
  ] as const) {
    const link = await client.call('POST', '/api/v1/signin-links', {
      key: await cluster.login(role, role),
    });
    const { url }: SigninLinkView = link.json.data;
    const session = await client.call('GET', url.slice(url.indexOf('/signin')));
    const cookie = String(session.headers['set-cookie']).split(';')[0] ?? '';
    assert.match(
      (await client.call('POST', '/api/v1/tasks', { cookie, headers, json })).text,
      expected,
    );
  }
});
