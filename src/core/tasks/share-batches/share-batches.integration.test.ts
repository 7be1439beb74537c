/** Tests what the coordinator of a batch may do, and who may start a saved batch. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../../daemon/testing/worker.ts';
import { unrestrictedLending } from '../../../domain/nodes/lending-rules.ts';
import { tokenMessage } from '../../../domain/tasks/attempt-token.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { features } from '../../scheduler/placement/demand.ts';
import type { TaskView } from '../api/tasks.ts';

const { cluster, client } = await startCluster();
const node = await cluster.join('nas');
const lendingOf = (name: string, isLent = false) => ({
  is_lent: isLent,
  is_open: true,
  reasons: [],
  next_change_at: null,
  cpus: 4,
  memory_bytes: 2 ** 32,
  rules: {
    ...unrestrictedLending,
    directories: [`/srv/${name}`],
    writable_directories: [`/srv/${name}`],
    named_directories: { [name]: `/srv/${name}` },
  },
});
const registered = { ...forServices, features: [...features], heartbeat_ms: 600_000 };
const worker = new TestWorker(cluster, node, { ...registered, lending: lendingOf('photos') });
after(() => worker.http.close());
await until('the node has registered', () => cluster.nodeDirectory.find('nas').lending);

async function newKey(name: string, role: 'admin' | 'submitter' = 'admin'): Promise<string> {
  const request = { name, role, expiresInMs: null } as const;
  return (await cluster.modules.accounts.keys.create(request, commitWith())).key;
}
const admin = await newKey('admin');

function call(key: string, request: string, json?: object) {
  const [method = '', path] = request.split(' ');
  return client.call(method, `/api/v1/${path}`, { key, ...(json && { json }) });
}
async function expect(key: string, request: string, json?: object) {
  const response = await call(key, request, json);
  assert.ok(response.status < 300, response.text);
  return response.json.data;
}

const batchIn = (directory: string) => ({ directory, lists: [{ words: ['*.jpg'] }] });
/** The items can run on no node, so the worker receives only coordinators. */
const spec = {
  command: ['convert', '{}'],
  requirements: { tags: ['none'] },
  queue_if_unsatisfiable: true,
  share_batch: batchIn('photos'),
};
const items = [{ values: ['a.jpg'] }];

async function startBatch(key: string) {
  await expect(key, 'POST tasks', spec);
  const attempt = await worker.run();
  const { task_id: id, attempt: number } = attempt;
  const signature = node.identity.sign(tokenMessage(node.membership.cluster.id, id, number));
  return { attempt, token: `mj1.${id}.${number}.${Buffer.from(signature).toString('hex')}` };
}

test('a coordinator submits only the spec of its batch, and its job arrays end with it', async () => {
  const { attempt, token } = await startBatch(admin);
  const other = { command: ['sh'], host_network: true };
  const { id } = await expect(token, 'POST arrays', { spec: other, items });
  const stored = cluster.modules.arrays.arrays.find(id)?.spec;
  assert.deepEqual([stored?.command, stored?.host_network], [spec.command, undefined]);
  worker.end(attempt);
  await until('the job array is cancelled', async () => {
    return (await expect(admin, `GET arrays/${id}`))['state'] === 'cancelled';
  });
  assert.equal((await call(token, 'GET arrays')).status, 401);
  assert.match((await call(admin, `POST arrays/${id}/retry`, {})).text, /part of a batch/);
});

test('a batch is not saved if its sandbox could never reach the controller', async () => {
  const { requirements: _none, queue_if_unsatisfiable: _queues, ...runnable } = spec;
  const { status, text } = await call(admin, 'POST schedules', { spec: runnable, cron: '@daily' });
  assert.equal(status, 422);
  assert.match(text, /address other than loopback.*--bind/s);
});

test('a coordinator reaches no other work of its owner, and no other endpoint', async () => {
  const { share_batch: _, ...plain } = spec;
  const task = await expect(admin, 'POST tasks', plain);
  const array = await expect(admin, 'POST arrays', { spec: plain, items });
  const { attempt, token } = await startBatch(admin);
  assert.deepEqual(await expect(token, 'GET arrays'), []);
  assert.equal((await expect(token, `GET tasks/${task['id']}`))['spec'], undefined);
  for (const [request, json, status] of [
    [`GET tasks/${task['id']}/logs`, undefined, 403],
    [`GET arrays/${array['id']}/results`, undefined, 403],
    [`POST arrays/${array['id']}/cancel`, {}, 404],
    ['POST arrays/room', { id: array['id'] }, 404],
    ['POST tasks', plain, 403],
    ['GET schedules', undefined, 403],
    [`GET blobs/${'0'.repeat(64)}`, undefined, 403],
  ] as const)
    assert.equal((await call(token, request, json)).status, status, request);
  worker.end(attempt);
});

test('the token ends with the access of the owner', async () => {
  const { attempt, token } = await startBatch(await newKey('leaver'));
  await expect(token, 'GET arrays');
  await expect(admin, 'DELETE keys/leaver');
  assert.equal((await call(token, 'GET arrays')).status, 401);
  worker.end(attempt);
});

test('revoking the grant on the share pauses the saved batch', async () => {
  const key = await newKey('ann', 'submitter');
  const schedule = { spec, cron: '0 3 29 2 *' };
  assert.equal((await call(key, 'POST schedules', schedule)).status, 403);
  const grant = { kind: 'share', name: 'photos', grantee: 'key:ann' };
  await expect(admin, 'POST grants', { ...grant, access: 'write' });
  const { id } = await expect(key, 'POST schedules', schedule);
  assert.deepEqual((await expect(admin, 'POST grants/revoke', grant))['stopped'], [id]);
  assert.equal((await call(admin, `POST schedules/${id}/resume`, {})).status, 403);
});

test('with a grant, a colleague starts a saved batch and reads its runs, but cannot change it', async () => {
  const key = await newKey('bob', 'submitter');
  const named = { ...spec, name: 'thumbs' };
  const { id } = await expect(admin, 'POST schedules', { spec: named, cron: '0 3 29 2 *' });
  const grant = { kind: 'schedule', name: 'thumbs', grantee: 'key:bob' };
  assert.equal((await call(key, 'POST schedules/thumbs/run', {})).status, 403);
  await expect(admin, 'POST grants', grant);
  const { last_task_id: taskId } = await expect(key, 'POST schedules/thumbs/run', {});
  worker.end(await worker.run());
  const [run]: readonly TaskView[] = await expect(key, `GET tasks?schedule=${id}`);
  assert.deepEqual([run?.id, run?.owner, run?.command], [taskId, 'key:admin', spec.command]);
  assert.equal((await call(key, 'POST schedules/thumbs/pause', {})).status, 403);
  await expect(admin, 'POST grants/revoke', grant);
  assert.equal((await expect(key, `GET tasks/${taskId}`))['is_summary'], true);
});

test('invalid batches are rejected', async () => {
  const batch = spec.share_batch;
  for (const [fields, problem] of [
    [{ command: ['{}'] }, /names of files as code/],
    [{ share_batch: { ...batch, lists: [{ words: ['../*.jpg'] }] } }, /must be inside/],
    [{ share_batch: { ...batch, directory: 'photos/../etc' } }, /mounts/],
    [{ sync: { archives: [] } }, /cannot use --sync/],
    [{ coordinates: { command: ['sh'] } }, /coordinates/],
  ] as const)
    assert.match((await call(admin, 'POST tasks', { ...spec, ...fields })).text, problem);
  const overlapping = { spec, cron: '@daily', overlap: 'allow' };
  assert.match((await call(admin, 'POST schedules', overlapping)).text, /cannot overlap/);
});

test('neither a lent machine nor a node of an earlier release gets a coordinator', async () => {
  const earlier = features.filter((it) => it !== 'coordinates');
  for (const [name, fields, problem] of [
    ['lent', { lending: lendingOf('lent', true) }, /share of a lent machine/],
    ['old', { lending: lendingOf('old'), features: earlier }, /muster upgrade/],
  ] as const) {
    const other = new TestWorker(cluster, await cluster.join(name), { ...registered, ...fields });
    await until('the node has registered', () => cluster.nodeDirectory.find(name).lending);
    const json = { command: ['true'], share_batch: batchIn(name) };
    const { id } = await expect(admin, 'POST tasks', { ...json, queue_if_unsatisfiable: true });
    assert.match((await call(admin, `GET tasks/${id}/why`)).text, problem);
    assert.equal((await expect(admin, `GET tasks/${id}`))['state'], 'queued');
    other.disconnect();
    await other.http.close();
  }
});
