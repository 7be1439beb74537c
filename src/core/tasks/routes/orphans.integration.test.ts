/** Tests of attempts that a node reports but that are not the current attempt of a task. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import type { OrphanView } from '../api/orphans.ts';
import type { TaskView } from '../api/tasks.ts';

const { cluster, client } = await startCluster();
const admin = await cluster.key('admin');
const submitter = await cluster.key('submitter');
const joined = await cluster.join('nas');
const worker = new TestWorker(cluster, joined);

const call = (method: 'GET' | 'POST', path: string, key = admin, json: object = {}) =>
  client.call(method, `/api/v1/${path}`, { key, ...(method === 'POST' && { json }) });
const orphans = async () => (await call('GET', 'orphans')).json.data as OrphanView[];
const task = async (id: string) => (await call('GET', `tasks/${id}`)).json.data as TaskView;
const reserved = () => cluster.queue.dispatcher.node(joined.nodeId)?.reserved.milliCpus;

test('unknown work is listed and keeps its resources until an admin stops it', async () => {
  const ref = { task_id: 'unknown1', attempt: 3 };
  const other = { task_id: 'unknown2', attempt: 1 };
  worker.connect([ref, other].map((each) => ({ ...each, state: 'running' })));
  const summary = { ...ref, title: 'train', milli_cpus: 1500, memory_bytes: 1024 };
  await worker.respond('attempt_list_request', { attempts: [summary] });
  await until('the orphan is described', () => reserved() === 1500);
  const listed = (await orphans()).map(({ title, node, state }) => [title, node, state]);
  assert.deepEqual(listed, [
    ['train', 'nas', 'running'],
    [null, 'nas', 'running'],
  ]);
  assert.equal(((await call('GET', 'status')).json.data as { orphans: number }).orphans, 2);

  assert.equal((await call('POST', 'orphans/unknown1/stop', submitter)).status, 403);
  assert.equal((await call('POST', 'orphans/missing/stop')).status, 404);
  assert.equal((await call('POST', 'orphans/unknown/stop')).status, 400);
  assert.equal((await call('POST', 'orphans/unknown1/stop')).status, 200);
  assert.deepEqual((await worker.next('task_cancel')).data, { ...ref, signal: 'SIGTERM' });
  worker.end(ref, {}, 'cancelled');
  await until('the orphan has ended', async () => (await orphans()).length === 1);
  assert.equal(reserved(), 0);

  worker.disconnect();
  assert.equal((await call('POST', 'orphans/unknown2/stop')).status, 409);
  worker.connect();
  assert.deepEqual(await orphans(), []);
});

test('an attempt of a task that the store knows to be cancelled is stopped', async () => {
  await call('POST', 'tasks', admin, { command: ['x'], replace_after_ms: 1000 });
  const ref = await worker.run();
  worker.disconnect();
  await call('POST', `tasks/${ref.task_id}/cancel`);
  await until('the task has ended', async () => (await task(ref.task_id)).state === 'cancelled');
  worker.connect([{ ...ref, state: 'running' }]);
  const { data } = await worker.next('task_cancel');
  assert.deepEqual([data, await orphans()], [{ ...ref, signal: 'SIGTERM', stale: true }, []]);
});

test('an attempt that is adopted again appears once in the history, and its log continues', async () => {
  await call('POST', 'tasks', admin, { command: ['x'], replace_after_ms: 1000 });
  const ref = await worker.run();
  const history = async () => (await task(ref.task_id)).attempts?.map(({ state }) => state).join();
  worker.disconnect();
  await until('the attempt is lost', async () => (await history()) === 'lost');
  const log = await client.open('GET', `/api/v1/tasks/${ref.task_id}/logs?follow=true`, {
    key: admin,
    headers: { accept: 'text/event-stream' },
  });
  worker.connect([{ ...ref, state: 'running' }]);
  assert.deepEqual([(await task(ref.task_id)).state, await history()], ['running', '']);
  assert.equal((await worker.next('log_request')).data.attempt, 1);
  log.body.destroy();
  worker.end(ref);
  await until('the task completes', async () => (await history()) === 'completed');
});
