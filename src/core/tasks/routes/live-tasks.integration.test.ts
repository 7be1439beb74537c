/** Tests of `/stream/tasks`, the live task list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readSse } from '../../../client/sse.ts';
import { TableMirror } from '../../../client/table-mirror.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { LiveTaskTotals, LiveTaskView, TaskView } from '../api/tasks.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');

async function submit(name: string, command: readonly string[] = ['x']): Promise<TaskView> {
  const json = { command, name, queue_if_unsatisfiable: true };
  return (await client.call('POST', '/api/v1/tasks', { key, json })).json.data;
}

/** Opens a stream. `next` applies one event and returns the resulting page. */
async function open(query: string) {
  const disconnect = new AbortController();
  const path = `/stream/tasks${query}`;
  const response = await client.open('GET', path, { key, signal: disconnect.signal });
  response.body.on('error', () => {});
  const events = readSse(response.body);
  let tasks: TableMirror<LiveTaskView> | undefined;
  let totals: TableMirror<LiveTaskTotals> | undefined;
  const next = async () => {
    const { value, done } = await events.next();
    assert.ok(!done);
    const { tables } = JSON.parse(value.data);
    if (value.event === 'snapshot') {
      tasks = new TableMirror<LiveTaskView>(tables.tasks);
      totals = new TableMirror<LiveTaskTotals>(tables.totals);
    } else {
      assert.equal(value.event, 'task_update');
      if (tables.tasks) tasks?.apply(tables.tasks);
      if (tables.totals) totals?.apply(tables.totals);
    }
    const rows = tasks?.rows.toSorted((a, b) => a.position - b.position) ?? [];
    return {
      lines: rows.map(({ name, state }) => `${name} ${state}`),
      rows,
      total: totals?.rows[0]?.total_items,
    };
  };
  return { next, close: () => disconnect.abort() };
}

test('a streamed page reflects new tasks and their state changes', async () => {
  await submit('one');
  const { next, close } = await open('?page_size=2');
  assert.deepEqual((await next()).lines, ['one queued']);
  await submit('two');
  const { lines, total } = await next();
  assert.deepEqual([lines, total], [['two queued', 'one queued'], 2]);
  await submit('three');
  const third = await next();
  assert.deepEqual([third.lines, third.total], [['three queued', 'two queued'], 3]);
  const worker = new TestWorker(cluster, await cluster.join('pi'));
  const running = await worker.run();
  worker.end(running);
  for (;;) {
    const { rows } = await next();
    if (rows.some(({ node }) => node === 'pi')) break;
  }
  await worker.http.close();
  close();
});

test('running tasks come before waiting and finished tasks, across pages', async () => {
  const worker = new TestWorker(cluster, await cluster.join('rig'), { heartbeat_ms: 600_000 });
  const submitTo = async (node: string): Promise<string> => {
    const json = {
      command: ['x'],
      name: 'ordered',
      requirements: { node },
      queue_if_unsatisfiable: true,
    };
    const task: TaskView = (await client.call('POST', '/api/v1/tasks', { key, json })).json.data;
    return task.id;
  };
  const running = await submitTo('rig');
  await worker.run();
  const older = await submitTo('nowhere');
  const newer = await submitTo('nowhere');
  const cancelled = await submitTo('nowhere');
  await client.call('POST', `/api/v1/tasks/${cancelled}/cancel`, { key, json: {} });
  const read = async (query: string) => {
    const { next, close } = await open(`?name=ordered&page_size=2&${query}`);
    const { rows, total } = await next();
    close();
    return [total, ...rows.map(({ id }) => id)];
  };
  assert.deepEqual(await read('page=1'), [4, running, newer]);
  assert.deepEqual(await read('page=2'), [4, older, cancelled]);
  assert.deepEqual(await read('state=cancelled'), [1, cancelled]);
  await worker.http.close();
});

test('the stream takes the same filters as the list, and rejects invalid ones', async () => {
  const { next, close } = await open('?name=two');
  assert.equal((await next()).total, 1);
  close();
  const rejected = await client.call('GET', '/stream/tasks?state=sleepy', { key });
  assert.equal(rejected.status, 400);
});

test('long commands are truncated', async () => {
  await submit('long', ['echo', 'x'.repeat(100_000), 'y']);
  const { next, close } = await open('?name=long');
  const { rows } = await next();
  assert.ok(JSON.stringify(rows).length < 2000);
  assert.equal(rows[0]?.command.at(-1), '…');
  close();
});

test('at the limit, pages without followers are evicted, and followed pages are not', async () => {
  for (let at = 0; at < taskLimits.liveListsMax; at += 1) {
    await client.call('GET', `/stream/tasks?limit=1&name=other${at}`, { key });
  }
  const opening = Array.from({ length: taskLimits.liveListsMax }, (_, at) => open(`?name=f${at}`));
  const followed = await Promise.all(opening);
  for (const { next } of followed) await next();
  const response = await client.call('GET', '/stream/tasks?name=more', { key });
  assert.deepEqual([response.status, response.json['error_code']], [429, 'RESOURCE_EXHAUSTED']);
  // However, the caller with the most pages loses one to a caller who has none.
  const other = await cluster.key('viewer');
  const admitted = await client.call('GET', '/stream/tasks?name=more&limit=1', { key: other });
  assert.equal(admitted.status, 200, admitted.text);
  const [first, ...others] = followed;
  await assert.rejects(async () => first?.next(), 'the evicted stream is still open');
  for (const { close } of others) close();
});
