/** Tests the resource usage and the dependency graph of tasks through the HTTP API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { admitted } from '../../../domain/testing.ts';
import type { ExplanationView } from '../api/tasks.ts';
import type { GraphView, UsageSampleView } from './api.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const nas = await cluster.join('nas');
const worker = new TestWorker(cluster, nas);

const get = async (path: string) => (await client.call('GET', `/api/v1${path}`, { key })).json.data;

async function submit(name: string, fields: object = {}): Promise<string> {
  const json = { name, command: ['true'], ...fields };
  const response = await client.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(response.status, 201, response.text);
  return (response.json.data as { id: string }).id;
}

const parked = { queue_if_unsatisfiable: true, requirements: { node: 'nowhere' } };

test('a task’s usage comes only from the node that ran it, and outlasts the task', async () => {
  const id = await submit('measured');
  const attempt = await worker.run();
  const sample = (cpu: number) => ({
    system_metrics: {},
    attempts: [{ task_id: id, attempt: 1, cpu_percent: cpu, memory_bytes: 4096 }],
  });
  const { metrics } = cluster;
  metrics.record((await cluster.join('other')).nodeId, sample(1));
  metrics.record(nas.nodeId, sample(150));
  worker.end(attempt);
  await get(`/tasks/${id}/wait`);
  const samples: UsageSampleView[] = await get(`/tasks/${id}/metrics`);
  assert.deepEqual(
    samples.map((one) => [one.attempt, one.cpu_percent, one.memory_bytes, one.gpu_memory_bytes]),
    [[1, 150, 4096, null]],
  );
});

test('every task of a pipeline has the same graph, also after the pipeline has ended', async () => {
  const fetch = await submit('fetch', parked);
  const left = await submit('left', { after: { [fetch]: 'ok' } });
  const right = await submit('right', { after: { [fetch]: 'ok' } });
  const report = await submit('report', { after: { [left]: 'ok', [right]: 'ok' } });
  const unrelated = await submit('unrelated', parked);
  const namesFrom = async (id: string) => {
    const { nodes }: GraphView = await get(`/tasks/${id}/graph`);
    return nodes.map(({ name }) => name);
  };
  assert.deepEqual(await namesFrom(unrelated), ['unrelated']);
  assert.deepEqual(await namesFrom(fetch), ['fetch', 'left', 'right', 'report']);
  await client.call('POST', `/api/v1/tasks/${fetch}/cancel`, { key, json: {} });
  await get(`/tasks/${report}/wait`);
  for (const id of [fetch, left, right, report])
    assert.deepEqual(await namesFrom(id), ['fetch', 'left', 'right', 'report']);
});

test('a large graph is truncated', async () => {
  const root = await submit('root', parked);
  const after = { [root]: 'any' };
  for (let at = 0; at < taskLimits.graphNodesMax; at++) await submit(`leaf-${at}`, { after });
  const graph: GraphView = await get(`/tasks/${root}/graph`);
  assert.deepEqual([graph.nodes.length, graph.is_truncated], [taskLimits.graphNodesMax, true]);
});

test('the graph finds the waiting tasks of other owners without scanning the queue', async (t) => {
  const root = await submit('shared', parked);
  await cluster.queue.submit('local', [
    admitted({ name: 'theirs', command: ['true'], after: { [root]: 'ok' } }),
  ]);
  const { dispatcher } = cluster.queue;
  dispatcher.activeTasks = () => [];
  t.after(() => Reflect.deleteProperty(dispatcher, 'activeTasks'));
  const { nodes }: GraphView = await get(`/tasks/${root}/graph`);
  assert.deepEqual(
    nodes.map(({ name }) => name),
    ['shared', 'theirs'],
  );
});

test('a limited explanation keeps the nodes that match best', async () => {
  const last = new TestWorker(cluster, await cluster.join('zeta'), { heartbeat_ms: 600_000 });
  const after = { [await submit('blocker', parked)]: 'ok' };
  const id = await submit('pinned', { after, requirements: { node: 'zeta' } });
  const { nodes }: ExplanationView = await get(`/tasks/${id}/why?limit=1`);
  assert.deepEqual(
    nodes.map(({ node }) => node),
    ['zeta'],
  );
  await last.http.close();
});
