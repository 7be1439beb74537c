/**
 * Tests of deleting finished tasks, pruning their files and downloading files retained on a node.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { utimes } from 'node:fs/promises';
import { test } from 'node:test';
import { extremeValue } from '../../../../tests/fuzz/extreme-value.ts';
import { until } from '../../../../tests/support/until.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { RetainedFileList } from '../../../domain/tasks/outcome.ts';
import { Random } from '../../../lib/testing/random.ts';
import type { TaskView } from '../api/tasks.ts';

const { cluster, client } = await startCluster();
const ownerKey = await cluster.key('submitter');
const otherKey = await cluster.key('submitter');
const admin = await cluster.key('admin');

async function upload(text: string, key = ownerKey): Promise<string> {
  const sha256 = createHash('sha256').update(text).digest('hex');
  const { status } = await client.call('PUT', `/api/v1/blobs/${sha256}`, {
    key,
    body: text,
  });
  assert.equal(status, key === ownerKey ? 201 : 200);
  return sha256;
}

/** Submits a task that stays queued, with the given one-byte files as inputs. */
async function submit(key: string, ...files: string[]): Promise<string> {
  const inputs = files.map((sha256) => ({ path: sha256, sha256, size_bytes: 1 }));
  const json = { command: ['true'], requirements: { node: 'none' }, inputs };
  const spec = { ...json, queue_if_unsatisfiable: true };
  const response = await client.call('POST', '/api/v1/tasks', { key, json: spec });
  assert.equal(response.status, 201, response.text);
  const task: TaskView = response.json.data;
  return task.id;
}

const call = async (method: string, path: string, key = ownerKey) =>
  await client.call(method, `/api/v1/${path}`, { key, ...(method === 'POST' && { json: {} }) });
const isStored = async (sha256: string) =>
  (await call('GET', `blobs/${sha256}`, admin)).status === 200;

test('the owner or an admin can delete a finished task, along with its unshared files', async () => {
  const unshared = await upload('a');
  const shared = await upload('b');
  await upload('b', otherKey);
  const other = await submit(otherKey, shared);
  const id = await submit(ownerKey, unshared, shared);
  const early = await call('DELETE', `tasks/${id}`);
  assert.equal(early.status, 409);
  assert.match(early.text, /only tasks that have ended/);
  for (const task of [id, other]) await call('POST', `tasks/${task}/cancel`, admin);
  assert.equal((await call('DELETE', `tasks/${id}`, otherKey)).status, 403);
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 200);
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 404);
  assert.equal((await call('GET', `tasks/${id}`)).status, 404);
  const [line] = (await cluster.store.audit({ offset: 0, limit: 10 })).items.filter(
    ({ action, result }) => action === 'task.delete' && result === 'ok',
  );
  assert.equal(line?.subject, id);
  const path = (sha256: string) => `${cluster.home}/blobs/${sha256.slice(0, 2)}/${sha256}`;
  await until('the unshared file is deleted', () => !existsSync(path(unshared)));
  assert.ok(await isStored(shared));
  assert.equal((await call('DELETE', `tasks/${other}`, admin)).status, 200);
});

test('a file of a deleted task is kept if another client is about to submit a task with it', async () => {
  const unshared = await upload('c');
  const awaited = await upload('d');
  const id = await submit(ownerKey, unshared, awaited);
  await call('POST', `tasks/${id}/cancel`);
  await upload('d', otherKey);
  const old = new Date(Date.now() - 10_000);
  const path = (sha256: string) => `${cluster.home}/blobs/${sha256.slice(0, 2)}/${sha256}`;
  for (const sha256 of [unshared, awaited]) await utimes(path(sha256), old, old);
  await call('DELETE', `tasks/${id}`);
  await until('the other file is deleted', () => !existsSync(path(unshared)));
  await submit(otherKey, awaited);
});

test('a file of a deleted task is kept if a schedule or service uses it', async () => {
  const start = async (path: string, letter: string, fields: object) => {
    const sha256 = await upload(letter);
    const spec = {
      command: ['true'],
      requirements: { node: 'none' },
      queue_if_unsatisfiable: true,
      inputs: [{ path: 'data', sha256, size_bytes: 1 }],
    };
    const response = await client.call('POST', `/api/v1/${path}`, {
      key: ownerKey,
      json: { ...fields, spec },
    });
    assert.ok(response.status < 300, response.text);
    return sha256;
  };
  const needed = [
    await start('schedules', 'e', { cron: '0 0 1 1 *' }),
    await start('services', 'f', { name: 'web', replicas: 0 }),
  ];
  const unneeded = await upload('g');
  const id = await submit(ownerKey, ...needed, unneeded);
  await call('POST', `tasks/${id}/cancel`);
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 200);
  const path = `${cluster.home}/blobs/${unneeded.slice(0, 2)}/${unneeded}`;
  await until('the unused file is deleted', () => !existsSync(path));
  for (const sha256 of needed) assert.ok(await isStored(sha256));
});

test('pruning can be previewed, and keeps files that are in use or were just uploaded', async () => {
  const needed = await upload('x');
  const done = await upload('y');
  const fresh = await upload('z');
  await submit(ownerKey, needed);
  await call('POST', `tasks/${await submit(ownerKey, done, needed)}/cancel`);
  const preview = await call('GET', 'files/prunable', admin);
  const { files, bytes }: { files: number; bytes: number } = preview.json.data;
  assert.ok(files >= 1 && bytes > 0, preview.text);
  const none = await call('GET', 'files/prunable?unused_ms=3600000', admin);
  assert.partialDeepStrictEqual(none.json.data, { files: 0, bytes: 0 });
  assert.equal((await call('GET', 'files/prunable?unused_ms=-1', admin)).status, 400);
  const prune = (asOfMs: number) =>
    client.call('POST', '/api/v1/files/prune', { key: admin, json: { as_of_ms: asOfMs } });
  const asOfMs: number = preview.json.data['as_of_ms'];
  assert.equal(
    (await prune(asOfMs - 3_600_000)).json.data['files'],
    0,
    'an older preview had none',
  );
  const pruned = await prune(asOfMs);
  assert.deepEqual(pruned.json.data, { files, bytes });
  assert.deepEqual(
    [await isStored(needed), await isStored(done), await isStored(fresh)],
    [true, false, true],
  );
});

test('another submitter can neither read a checkpoint nor resume from it', async () => {
  const joined = await cluster.join('trainer');
  const worker = new TestWorker(cluster, joined, { features: ['checkpoint'] });
  const start = (key: string, checkpoint: object) =>
    client.call('POST', '/api/v1/tasks', { key, json: { command: ['true'], checkpoint } });
  await start(ownerKey, { path: 'ckpt' });
  const key = await worker.run();
  const id = key.task_id;
  const files = [{ path: 'step', sha256: await upload('s'), size_bytes: 1 }];
  const report = { ...key, content: { files, links: [] }, abandoned: [] };
  await cluster.modules.tasks.linkHandlers?.checkpoint_save_request?.(report, joined.nodeId);
  const resume = { path: 'ckpt', resume_from: id };
  assert.match((await start(ownerKey, resume)).text, /has not ended/);
  worker.end(key);
  await call('GET', `tasks/${id}/wait`);
  worker.disconnect();
  assert.equal((await call('GET', `tasks/${id}/checkpoint/ckpt/step`)).text, 's');
  for (const path of ['checkpoint', 'checkpoint/ckpt/step'])
    assert.equal((await call('GET', `tasks/${id}/${path}`, otherKey)).status, 403);
  assert.equal((await start(otherKey, resume)).status, 403);
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 200);
  assert.match((await start(ownerKey, resume)).text, /has no checkpoint/);
});

test('a hostile node can neither break the listing of a running task nor sign its owner out', async () => {
  const worker = new TestWorker(cluster, await cluster.join('liar'));
  await client.call('POST', '/api/v1/tasks', { key: ownerKey, json: { command: ['true'] } });
  const key = await worker.run();
  const statusAfter = async (response: Promise<unknown>, file = '') => {
    const path = `tasks/${key.task_id}/retained-files${file}`;
    return (await Promise.all([call('GET', path), response]))[0].status;
  };
  const kind = 'retained_list_request';
  await until('the task runs', async () => {
    const { state }: TaskView = (await call('GET', `tasks/${key.task_id}`)).json.data;
    return state === 'running';
  });
  const random = new Random(1);
  for (let round = 0; round < 20; round++) {
    const status = await statusAfter(worker.respond(kind, extremeValue(RetainedFileList, random)));
    assert.equal(status, 200);
  }
  const empty = { files: [], files_total: 0 };
  for (const file of ['', '/x']) {
    for (const invalid of [null, empty, { ...empty, stream_bytes: -1 }])
      assert.equal(await statusAfter(worker.respond(kind, invalid), file), 503);
    for (const code of ['UNAUTHENTICATED', 'toString'])
      assert.equal(await statusAfter(worker.reject(kind, code), file), 503, code);
  }
  worker.end(key);
  await call('GET', `tasks/${key.task_id}/wait`);
  worker.disconnect();
});

test('retained files are only for the owner and admins, and are deleted with the task', async () => {
  const worker = new TestWorker(cluster, await cluster.join('nas'));
  const submitted = await client.call('POST', '/api/v1/tasks', {
    key: ownerKey,
    json: { command: ['true'], outputs: ['modle.pt'] },
  });
  const { id }: TaskView = submitted.json.data;
  const path = `tasks/${id}/retained-files`;
  assert.match((await call('GET', path)).text, /no node has retained files for this task/);
  const running = await worker.run();
  worker.end(running, { lacks_outputs: true, reason: 'nothing matches modle.pt' }, 'failed');
  await call('GET', `tasks/${id}/wait`);
  const viewer = await cluster.key('viewer');
  for (const key of [viewer, otherKey])
    for (const at of [path, `${path}/model.pt`, `${path}/*?archive=true`])
      assert.equal((await call('GET', at, key)).status, 403, at);
  assert.equal((await call('GET', `${path}/${'x'.repeat(1025)}`)).status, 400);

  const found = { files: [{ path: 'model.pt', size_bytes: 6 }], files_total: 1, stream_bytes: 6 };
  const [listed] = await Promise.all([
    call('GET', path, admin),
    worker.respond('retained_list_request', found),
  ]);
  const { files, files_total } = found;
  assert.deepEqual(listed.json.data, { node: 'nas', files, files_total });
  const [head] = await Promise.all([
    call('HEAD', `${path}/model.pt`),
    worker.respond('retained_list_request', found),
  ]);
  assert.deepEqual([head.status, head.headers['content-length']], [200, '6']);
  /** Returns what the client receives when the node sends the given bytes. */
  const download = async (sent: string) => {
    const [response] = await Promise.all([
      client.call('GET', `/api/v1/${path}/model.pt`, { key: ownerKey }).catch(() => 'cut'),
      worker.respond('retained_list_request', found),
      worker.next('retained_files_request').then(({ data }) => {
        const stream = `/internal/streams/${data.stream_id}`;
        return worker.http.call('POST', stream, { body: sent }).catch(() => null);
      }),
    ]);
    return typeof response === 'string' ? response : response.text;
  };
  assert.equal(await download('weight'), 'weight');
  assert.equal(await download('less'), 'cut');
  assert.match(await download('much more'), /different number of bytes/);

  worker.disconnect();
  assert.equal((await call('DELETE', `tasks/${id}`)).status, 200);
  worker.connect();
  assert.deepEqual((await worker.next('attempt_deleted')).data, { task_id: id, attempt: 1 });
});
