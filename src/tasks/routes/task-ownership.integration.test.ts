import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { JoinCodeView } from '../../cluster/enrolment/api.ts';
import type { NodeView } from '../../cluster/nodes/api.ts';
import { testForwardingServer } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import type { SecretView } from '../../services/secrets/api.ts';
import type { TaskView } from '../api/tasks.ts';

/** Who sits at a machine that was let in submits work, and handles what they have submitted. */

const { cluster, client } = await startCluster();
const admin = await cluster.key('admin');
const operator = await cluster.key('operator');
const ours = await cluster.key('submitter');
const theirs = await cluster.key('submitter');
const secret = Buffer.from('an input of theirs');
const sha256 = createHash('sha256').update(secret).digest('hex');

async function submit(key: string, spec: object = {}): Promise<string> {
  const json = { command: ['true'], queue_if_unsatisfiable: true, ...spec };
  const { status, text, json: answer } = await client.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(status, 201, text);
  const task: TaskView = answer.data;
  return task.id;
}

test('a submitter handles their own tasks, and those of others as a viewer does', async () => {
  const input = { path: 'a', sha256, size_bytes: secret.length };
  assert.equal(
    (await client.call('PUT', `/api/v1/blobs/${sha256}`, { key: theirs, body: secret })).status,
    201,
  );
  const spec = { stdin: 'stream', env: { TOKEN: 's3cret' }, inputs: [input] };
  for (const [id, key, status] of [
    [await submit(theirs, spec), ours, 403],
    [await submit(theirs, spec), operator, 200],
    [await submit(ours), ours, 200],
  ] as const) {
    const path = `/api/v1/tasks/${id}`;
    const seen = await client.call('GET', path, { key });
    assert.equal(seen.status, 200);
    assert.doesNotMatch(seen.text, new RegExp(`s3cret|${sha256}`));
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
  assert.equal((await client.call('GET', `/api/v1/blobs/${sha256}`, { key: ours })).status, 403);
});

test('below the sandbox, tasks are for operators', async () => {
  for (const isolation of ['none', 'limits']) {
    const json = { command: ['true'], queue_if_unsatisfiable: true, isolation };
    const schedule = { cron: '0 3 * * *', spec: { command: ['true'], isolation } };
    for (const [path, body] of [
      ['tasks', json],
      ['schedules', schedule],
    ] as const) {
      const refused = await client.call('POST', `/api/v1/${path}`, { key: ours, json: body });
      assert.equal(refused.status, 403, refused.text);
      assert.match(refused.text, /only operators.*use --isolation sandbox/);
    }
    await submit(operator, { isolation });
  }
  await submit(ours, { isolation: 'sandbox' });
});

test('the tasks of an account are handled by its keys, too', async () => {
  const local = new TestClient(`${cluster.home}/muster.sock`);
  const person = { name: 'alice', password: 'correct horse battery' };
  await local.call('POST', '/api/v1/users', { json: { ...person, role: 'admin' } });
  const { headers } = await client.call('POST', '/api/v1/session', { json: person });
  const alice = {
    cookie: String(headers['set-cookie']).split(';')[0] ?? '',
    headers: { origin: `https://127.0.0.1:${cluster.door.port}` },
  };
  const json = { command: ['true'], queue_if_unsatisfiable: true };
  const made = await client.call('POST', '/api/v1/tasks', { ...alice, json });
  const { id }: TaskView = made.json.data;
  const named = { name: 'script', role: 'submitter' };
  const key = (await client.call('POST', '/api/v1/keys', { ...alice, json: named })).json.data[
    'key'
  ];
  assert.equal(
    (await client.call('POST', `/api/v1/tasks/${id}/cancel`, { key, json: {} })).status,
    200,
  );
});

test('who gets the name of a removed key or account gets none of its tasks', async () => {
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

test('that is what people at a machine may do that joins, unless the invitation says more', async () => {
  const made = await client.call('POST', '/api/v1/join/codes', { key: admin, json: {} });
  const code: JoinCodeView = made.json.data;
  assert.equal(code.local_role, 'submitter');
  const theirTask = await submit(theirs);
  for (const [role, status] of [
    [undefined, 403],
    ['operator', 200],
  ] as const) {
    const member = await cluster.join(`laptop-${status}`, role);
    const { door, socketPath } = await testForwardingServer(cluster, member);
    const there = new TestClient(socketPath);
    const nodes: readonly NodeView[] = (await there.call('GET', '/api/v1/nodes')).json.data;
    assert.ok(nodes.length > 0);
    const answer = await there.call('POST', `/api/v1/tasks/${theirTask}/cancel`, { json: {} });
    assert.equal(answer.status, status, answer.text);
    const json = { command: ['true'], queue_if_unsatisfiable: true };
    const own: TaskView = (await there.call('POST', '/api/v1/tasks', { json })).json.data;
    assert.equal(
      (await there.call('POST', `/api/v1/tasks/${own.id}/cancel`, { json: {} })).status,
      200,
    );
    const path = `/api/v1/nodes/laptop-${status}/local-role`;
    const lower = { local_role: 'viewer' };
    assert.equal((await client.call('POST', path, { key: admin, json: lower })).status, 200);
    assert.equal((await there.call('POST', '/api/v1/tasks', { json })).status, 403);
    await there.close();
    await door.stop();
  }
});

test('a machine that calls itself as a removed one did has nothing of what people did there', async () => {
  const old = await cluster.join('elder');
  const gone = await cluster.join('desk');
  const at = async (member: typeof old, work: (there: TestClient) => Promise<void>) => {
    const { door, socketPath } = await testForwardingServer(cluster, member);
    const there = new TestClient(socketPath);
    await work(there);
    await there.close();
    await door.stop();
  };
  const spec = { command: ['true'], env: { TOKEN: 's3cret' }, queue_if_unsatisfiable: true };
  let path = '';
  await at(gone, async (there) => {
    const task: TaskView = (await there.call('POST', '/api/v1/tasks', { json: spec })).json.data;
    path = `/api/v1/tasks/${task.id}`;
    const kept = { name: 'OF_DESK', value: 'theirs' };
    assert.equal((await there.call('POST', '/api/v1/secrets', { json: kept })).status, 200);
  });
  assert.equal((await client.call('DELETE', '/api/v1/nodes/desk', { key: admin })).status, 200);
  await cluster.enrolment.nodeNamesItself(old.nodeId, 'desk');
  await at(old, async (there) => {
    assert.doesNotMatch((await there.call('GET', path)).text, /s3cret/);
    assert.equal((await there.call('POST', `${path}/cancel`, { json: {} })).status, 403);
    const json = { ...spec, secrets: { OF_DESK: 'A' } };
    assert.equal((await there.call('POST', '/api/v1/tasks', { json })).status, 403);
    const { id }: TaskView = (await there.call('POST', '/api/v1/tasks', { json: spec })).json.data;
    const cancelled = await there.call('POST', `/api/v1/tasks/${id}/cancel`, { json: {} });
    assert.equal(cancelled.status, 200);
  });
});

test('a task whose secret is removed while it is stored does not wait for that of somebody else', async (t) => {
  const set = { name: 'RACED', value: 'mine' };
  await client.call('POST', '/api/v1/secrets', { key: ours, json: set });
  const submitToQueue = cluster.queue.submit.bind(cluster.queue);
  t.after(() => Object.assign(cluster.queue, { submit: submitToQueue }));
  let removed = 0;
  const submitLate: typeof submitToQueue = async (...wanted) => {
    removed = (await client.call('DELETE', '/api/v1/secrets/RACED', { key: ours })).status;
    return await submitToQueue(...wanted);
  };
  Object.assign(cluster.queue, { submit: submitLate });
  const json = { command: ['env'], secrets: { RACED: 'A' }, queue_if_unsatisfiable: true };
  const answer = await client.call('POST', '/api/v1/tasks', { key: ours, json });
  assert.deepEqual([removed, answer.status], [200, 404]);
  const later = await client.call('POST', '/api/v1/secrets', { key: theirs, json: set });
  const made: SecretView = later.json.data;
  assert.deepEqual(made.used_by, []);
});
