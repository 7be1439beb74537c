import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { utimes } from 'node:fs/promises';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { TaskView } from '../api/tasks.ts';

/** What stays of ended tasks, and how it is deleted. */

const { cluster, client } = await startCluster();
const ours = await cluster.key('submitter');
const theirs = await cluster.key('submitter');
const operator = await cluster.key('operator');

async function upload(text: string): Promise<string> {
  const sha256 = createHash('sha256').update(text).digest('hex');
  const { status } = await client.call('PUT', `/api/v1/blobs/${sha256}`, { key: ours, body: text });
  assert.equal(status, 201);
  return sha256;
}

/** A task that waits, with these inputs; each has one letter. */
async function submit(key: string, ...files: string[]): Promise<string> {
  const inputs = files.map((sha256) => ({ path: sha256, sha256, size_bytes: 1 }));
  const json = { command: ['true'], requirements: { node: 'none' }, inputs };
  const spec = { ...json, queue_if_unsatisfiable: true };
  const answer = await client.call('POST', '/api/v1/tasks', { key, json: spec });
  assert.equal(answer.status, 201, answer.text);
  const task: TaskView = answer.json.data;
  return task.id;
}

const call = async (method: string, path: string, key = ours) =>
  await client.call(method, `/api/v1/${path}`, { key, ...(method === 'POST' && { json: {} }) });
const isKept = async (sha256: string) =>
  (await call('GET', `blobs/${sha256}`, operator)).status === 200;

test('an ended task is deleted by its owner or an operator, with the files that no other names', async () => {
  const own = await upload('a');
  const shared = await upload('b');
  const other = await submit(theirs, shared);
  const id = await submit(ours, own, shared);
  const early = await call('DELETE', `tasks/${id}`);
  assert.equal(early.status, 409);
  assert.match(early.text, /only tasks that have ended/);
  for (const task of [id, other]) await call('POST', `tasks/${task}/cancel`, operator);
  assert.equal((await call('DELETE', `tasks/${id}`, theirs)).status, 403);
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 200);
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 404);
  assert.equal((await call('GET', `tasks/${id}`)).status, 404);
  const [line] = (await cluster.store.audit({ offset: 0, limit: 10 })).items.filter(
    ({ action, result }) => action === 'task.delete' && result === 'ok',
  );
  assert.equal(line?.subject, id);
  const path = (sha256: string) => `${cluster.home}/blobs/${sha256.slice(0, 2)}/${sha256}`;
  await until('its own file is gone', () => !existsSync(path(own)));
  assert.ok(await isKept(shared));
  assert.equal((await call('DELETE', `tasks/${other}`, operator)).status, 200);
});

test('a file of a deleted task stays when somebody is about to submit another with it', async () => {
  const own = await upload('c');
  const awaited = await upload('d');
  const id = await submit(ours, own, awaited);
  await call('POST', `tasks/${id}/cancel`);
  assert.equal((await call('HEAD', `blobs/${awaited}`, theirs)).status, 200);
  const old = new Date(Date.now() - 10_000);
  const path = (sha256: string) => `${cluster.home}/blobs/${sha256.slice(0, 2)}/${sha256}`;
  for (const sha256 of [own, awaited]) await utimes(path(sha256), old, old);
  await call('DELETE', `tasks/${id}`);
  await until('the other file is gone', () => !existsSync(path(own)));
  await submit(theirs, awaited);
});

test('a file of a deleted task stays for what starts tasks with it later', async () => {
  const start = async (path: string, letter: string, about: object) => {
    const sha256 = await upload(letter);
    const spec = {
      command: ['true'],
      requirements: { node: 'none' },
      queue_if_unsatisfiable: true,
      inputs: [{ path: 'data', sha256, size_bytes: 1 }],
    };
    const answer = await client.call('POST', `/api/v1/${path}`, {
      key: ours,
      json: { ...about, spec },
    });
    assert.ok(answer.status < 300, answer.text);
    return sha256;
  };
  const needed = [
    await start('schedules', 'e', { cron: '0 0 1 1 *' }),
    await start('services', 'f', { name: 'web', replicas: 0 }),
  ];
  const unneeded = await upload('g');
  const id = await submit(ours, ...needed, unneeded);
  await call('POST', `tasks/${id}/cancel`);
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 200);
  const path = `${cluster.home}/blobs/${unneeded.slice(0, 2)}/${unneeded}`;
  await until('the one that nobody needs is gone', () => !existsSync(path));
  for (const sha256 of needed) assert.ok(await isKept(sha256));
});

test('pruning says what it would delete, and leaves what a waiting task needs or is about to', async () => {
  const needed = await upload('x');
  const done = await upload('y');
  const fresh = await upload('z');
  await submit(ours, needed);
  await call('POST', `tasks/${await submit(ours, done, needed)}/cancel`);
  const would = await call('GET', 'files/prunable', operator);
  const { files, bytes }: { files: number; bytes: number } = would.json.data;
  assert.ok(files >= 1 && bytes > 0, would.text);
  const none = await call('GET', 'files/prunable?unused_ms=3600000', operator);
  assert.deepEqual(none.json.data, { files: 0, bytes: 0 });
  assert.equal((await call('GET', 'files/prunable?unused_ms=-1', operator)).status, 400);
  const pruned = await call('POST', 'files/prune', operator);
  assert.deepEqual(pruned.json.data, { files, bytes });
  assert.deepEqual(
    [await isKept(needed), await isKept(done), await isKept(fresh)],
    [true, false, true],
  );
});

test('what a task left on its node is for its owner and operators, and goes with the task', async () => {
  const worker = new TestWorker(cluster, await cluster.join('nas'));
  const submitted = await client.call('POST', '/api/v1/tasks', {
    key: ours,
    json: { command: ['true'], outputs: ['modle.pt'] },
  });
  const { id }: TaskView = submitted.json.data;
  const path = `tasks/${id}/retained-files`;
  const running = await worker.run();
  assert.match((await call('GET', path)).text, /no node has retained files for this task/);
  worker.end(running, { lacks_outputs: true, reason: 'nothing matches modle.pt' }, 'failed');
  await call('GET', `tasks/${id}/wait`);
  const viewer = await cluster.key('viewer');
  for (const key of [viewer, theirs])
    for (const at of [path, `${path}/model.pt`, `${path}/*?archive=true`])
      assert.equal((await call('GET', at, key)).status, 403, at);
  assert.equal((await call('GET', `${path}/${'x'.repeat(1025)}`)).status, 400);

  const found = { files: [{ path: 'model.pt', size_bytes: 6 }], files_total: 1, stream_bytes: 6 };
  const [listed] = await Promise.all([
    call('GET', path, operator),
    worker.answer('retained_list_request', found),
  ]);
  const { files, files_total } = found;
  assert.deepEqual(listed.json.data, { node: 'nas', files, files_total });
  const [head] = await Promise.all([
    call('HEAD', `${path}/model.pt`),
    worker.answer('retained_list_request', found),
  ]);
  assert.deepEqual([head.status, head.headers['content-length']], [200, '6']);
  /** What who downloads it gets of a node that sends this. */
  const download = async (sent: string) => {
    const [answer] = await Promise.all([
      client.call('GET', `/api/v1/${path}/model.pt`, { key: ours }).catch(() => 'cut'),
      worker.answer('retained_list_request', found),
      worker.next('retained_files_request').then(({ data }) => {
        const stream = `/internal/streams/${data.stream_id}`;
        return worker.http.call('POST', stream, { body: sent }).catch(() => null);
      }),
    ]);
    return typeof answer === 'string' ? answer : answer.text;
  };
  assert.equal(await download('weight'), 'weight');
  assert.equal(await download('less'), 'cut');
  assert.match(await download('much more'), /different number of bytes/);

  worker.disconnect();
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 200);
  worker.connect();
  assert.deepEqual((await worker.next('attempt_deleted')).data, { task_id: id, attempt: 1 });
});
