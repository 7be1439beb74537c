/** Tests of `/stream/jobs`, the live list in which a job array or a program is one row. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import type { NodeView, StatusView } from '../../../client/client.ts';
import { TableMirror } from '../../../client/table-mirror.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../../daemon/testing/worker.ts';
import type { LiveJobTotals, LiveJobView } from '../api/tasks.ts';
import { groupedTasksMax } from '../controller/job-list.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const worker = new TestWorker(cluster, await cluster.join('rig'), {
  ...forServices,
  heartbeat_ms: 600_000,
});
const parked = { command: ['x'], requirements: { node: 'nowhere' }, queue_if_unsatisfiable: true };
const env = { MUSTER_PROGRAM: '0123456789abcdef' };

async function post(
  path: string,
  json: object,
  by = key,
): Promise<{ id: string; key: string; ids: string[] }> {
  const response = await client.call('POST', `/api/v1/${path}`, { key: by, json });
  assert.ok(response.status < 300, response.text);
  return response.json.data;
}

async function read(query = '') {
  const { text } = await client.call('GET', `/stream/jobs?limit=1&${query}`, { key });
  const { tables } = JSON.parse(/^data: (.*)$/m.exec(text)?.[1] ?? '');
  const jobs = new TableMirror<LiveJobView>(tables.jobs).rows.toSorted(
    (a, b) => a.position - b.position,
  );
  const lines = jobs.map(({ kind, name, state }) => `${kind} ${name} ${state}`);
  return { jobs, lines, ...new TableMirror<LiveJobTotals>(tables.totals).rows[0] };
}

const get = async <View>(path: string): Promise<View> =>
  (await client.call('GET', `/api/v1/${path}`, { key })).json.data;

test('a job array and a program are one row each, and replicas are listed and counted apart', async () => {
  await post('services', { name: 'web', spec: { command: ['serve'] } });
  await worker.run({ is_ready: true, ports: {} });
  for (const ends of [true, false, false]) {
    await post('tasks', { name: 'functions', command: ['x'], env });
    const attempt = await worker.run();
    if (ends) worker.end(attempt);
  }
  await post('arrays', { spec: { ...parked, name: 'sweep' }, array: { first: 1, last: 5000 } });
  await until(
    'the workers are stored as running',
    async () => (await get<StatusView>('status')).tasks.running === 3,
  );
  const { jobs, lines } = await read();
  assert.deepEqual(lines, ['program functions running', 'array sweep queued']);
  assert.deepEqual(
    jobs.map(({ counts }) => counts),
    [
      { total: 3, running: 2, waiting: 0, done: 1, failed: 0 },
      { total: 5000, running: 0, waiting: 5000, done: 0, failed: 0 },
    ],
  );
  assert.deepEqual(jobs[0]?.nodes, [{ name: 'rig', running: 2 }]);
  assert.deepEqual((await get<StatusView>('status')).jobs, {
    running: 2,
    waiting: 5000,
    replicas_running: 1,
  });
  assert.equal((await get<NodeView>('nodes/rig')).replicas_running, 1);
  assert.deepEqual((await read('kind=replica')).lines, ['replica web running']);
  assert.deepEqual((await read('state=queued')).lines, ['array sweep queued']);
  for (const state of ['running', 'completed'])
    assert.deepEqual((await read(`state=${state}`)).jobs, jobs.slice(0, 1), state);
  assert.deepEqual((await read('node=rig')).lines, ['program functions running']);
  assert.equal((await read(`program=${env.MUSTER_PROGRAM}`)).total_items, 3);
});

test('a task of another account does not join the row of a program', async () => {
  const { key: other } = await post('keys', { name: 'other', role: 'submitter' });
  await post('tasks', { ...parked, name: 'functions', env }, other);
  const { jobs } = await read('name=functions');
  assert.deepEqual(
    jobs.map(({ counts }) => counts?.total),
    [3, 1],
  );
});

test('pages continue without gaps beyond the tasks that are grouped', async () => {
  const tasks = Array.from({ length: groupedTasksMax + 30 }, () => ({ ...parked, name: 'many' }));
  const { ids } = await post('tasks/batch', { tasks });
  const array = await post('arrays', { spec: tasks[0], array: { first: 1, last: 2 } });
  const listed: string[] = [];
  for (let page = 1; page <= 7; page += 1) {
    const { jobs, total_items: total } = await read(`name=many&page_size=80&page=${page}`);
    assert.equal(total, tasks.length + 1);
    listed.push(...jobs.map(({ id }) => id));
  }
  assert.deepEqual(listed.toSorted(), [array.id, ...ids].toSorted());
});

test('a filter and a sort order apply to all pages, and the export has every match', async () => {
  const names = Array.from({ length: 1200 }, (_, at) => `train-${at}`);
  for (const part of [names.slice(0, 600), names.slice(600)])
    await post('tasks/batch', { tasks: part.map((name) => ({ ...parked, name })) });
  const unnamed = await post('tasks', { ...parked, command: ['python3', 'needle.py'] });
  const found = async (query: string) => (await read(query)).jobs.map((it) => it.name ?? it.id);
  assert.deepEqual(await found('filter=trai&sort=task&page_size=2&page=2'), names.slice(2, 4));
  assert.deepEqual(await found('filter=name:train-&sort=-task&page_size=1'), ['train-1199']);
  for (const word of ['needle', unnamed.id.slice(0, 12)])
    assert.deepEqual(await found(`filter=${word}`), [unnamed.id]);
  assert.equal((await read('filter=train+-name:-1')).total_items, 889);
  assert.deepEqual((await read('filter=node:ri')).jobs, (await read('node=rig')).jobs);
  const all = await get<{ items: LiveJobView[] }>('jobs?filter=train&sort=task');
  assert.deepEqual(
    all.items.map(({ name }) => name),
    names,
  );
  const { status, text } = await client.call('GET', '/api/v1/jobs?filter=tmep:1', { key });
  assert.equal(status, 400);
  assert.match(text, /unknown field tmep/);
});

test('a filter does not reveal a command that the reader may not see', async () => {
  const viewer = await cluster.key('viewer');
  const { json } = await client.call('GET', '/api/v1/jobs?filter=needle', { key: viewer });
  assert.equal(json.data['total'], 0);
});
