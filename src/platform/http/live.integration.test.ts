/** Tests of the node list and its live stream. */
import assert from 'node:assert/strict';
import type { Readable } from 'node:stream';
import { test } from 'node:test';
import { constants, createGunzip } from 'node:zlib';
import { until } from '../../../tests/support/until.ts';
import { readSse } from '../../client/sse.ts';
import { TableMirror } from '../../client/table-mirror.ts';
import type { NodeView } from '../../core/nodes/api/nodes.ts';
import type { LiveGpuView } from '../../core/nodes/inventory/api.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { testForwardingServer } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { Gpu } from '../../domain/nodes/inventory.ts';
import { TestClient } from './testing/client.ts';

const gpu: Gpu = {
  id: 0,
  model: 'RTX',
  uuid: 'GPU-1',
  memory_total_bytes: 24 * 2 ** 30,
  memory_used_bytes: 2 ** 30 + 5,
  utilization: 41.6,
};

const { cluster, client } = await startCluster();
const key = await cluster.key('viewer');
const joined = await cluster.joinStandby('pi');
const worker = new TestWorker(cluster, joined);
worker.reportMetrics({ system_metrics: { cpu_usage: 12.3 }, gpus: [gpu] });

/** Opens the node stream. `next` returns its events one at a time. */
async function open(from = client, headers: Readonly<Record<string, string>> = {}) {
  const disconnect = new AbortController();
  const path = '/stream/nodes';
  const response = await from.open('GET', path, { key, headers, signal: disconnect.signal });
  assert.equal(response.statusCode, 200);
  const isGzip = response.headers['content-encoding'] === 'gzip';
  const body: Readable = isGzip
    ? response.body.pipe(createGunzip({ flush: constants.Z_SYNC_FLUSH }))
    : response.body;
  body.on('error', () => {});
  response.body.on('error', () => {});
  const events = readSse(body);
  const next = async () => {
    const { value, done } = await events.next();
    assert.ok(!done);
    return { ...value, json: JSON.parse(value.data) };
  };
  return { next, isPacked: isGzip, close: () => disconnect.abort() };
}

test('a stream starts with a snapshot of rounded values and continues with changes', async () => {
  const { next, close, isPacked: isGzip } = await open();
  assert.equal(isGzip, false);
  const first = await next();
  assert.equal(first.event, 'snapshot');
  const nodes = new TableMirror<NodeView>(first.json.tables.nodes);
  const gpus = new TableMirror<LiveGpuView>(first.json.tables.gpus);
  assert.deepEqual(nodes.rows.map(({ name }) => name).toSorted(), ['first', 'pi']);
  assert.equal(nodes.rows.find(({ name }) => name === 'pi')?.cpu_usage, 12);
  assert.deepEqual(gpus.rows, [
    {
      node_id: joined.nodeId,
      id: 0,
      model: 'RTX',
      uuid: 'GPU-1',
      state: 'ok',
      problem: null,
      is_offered: true,
      vendor: null,
      bottleneck: null,
      is_pcie_limited: false,
      memory_total_bytes: 24 * 2 ** 30,
      memory_used_bytes: 2 ** 30,
      utilization: 42,
      temperature: null,
      power_watts: null,
      tasks: 0,
      used_by: [],
    },
  ]);
  worker.reportMetrics({
    system_metrics: { cpu_usage: 12.4 },
    gpus: [{ ...gpu, utilization: 90 }],
  });
  for (;;) {
    const { event, json } = await next();
    assert.equal(event, 'device_update');
    if (json.tables.nodes) nodes.apply(json.tables.nodes);
    if (json.tables.gpus === undefined) continue;
    assert.deepEqual(json.tables.gpus, { changed: { utilization: { values: [90] } } });
    break;
  }
  close();
});

test('nodes report metrics every second while a stream is open', async () => {
  const { data } = await worker.next('metrics_request');
  assert.equal(data.interval_ms, 1000);
});

test('compressed streams deliver the same events to all readers', async () => {
  const [one, other] = await Promise.all([
    open(client, { 'accept-encoding': 'gzip, deflate, br' }),
    open(client, { 'accept-encoding': 'gzip' }),
  ]);
  assert.ok(one.isPacked && other.isPacked);
  const [first, same] = await Promise.all([one.next(), other.next()]);
  assert.deepEqual(first, same);
  await cluster.join('later');
  const names: unknown[] = [];
  for (const stream of [one, other]) {
    for (;;) {
      const { json } = await stream.next();
      if (json.tables.nodes?.added === undefined) continue;
      names.push(json.tables.nodes.added[0][1][1]);
      break;
    }
    stream.close();
  }
  assert.deepEqual(names, ['later', 'later']);
});

test('a stream resumes from Last-Event-ID, or reports a gap if it cannot', async () => {
  const first = await open();
  const { id } = await first.next();
  first.close();
  worker.reportMetrics({ system_metrics: { cpu_usage: 77 }, gpus: [gpu] });
  const again = await open(client, { 'last-event-id': id });
  assert.equal((await again.next()).event, 'device_update');
  again.close();
  const lost = await open(client, { 'last-event-id': 'fffff-3' });
  assert.deepEqual([(await lost.next()).event, (await lost.next()).event], ['gap', 'snapshot']);
  lost.close();
});

test('a stream ends after `limit` events', async () => {
  const { text } = await client.call('GET', '/stream/nodes?limit=1', { key });
  assert.equal(text.match(/^event: /gm)?.length, 1);
  assert.match(text, /^event: snapshot\nid: \w+-\d+\ndata: \{"at"/);
  assert.equal((await client.call('GET', '/stream/nodes')).status, 401);
  assert.equal((await client.call('GET', '/stream/nodes?limit=x', { key })).status, 400);
});

test('a non-controller node forwards the stream', async () => {
  const through = await testForwardingServer(cluster, joined);
  const remote = new TestClient(through.apiServer);
  const { next, close } = await open(remote, { 'accept-encoding': 'gzip' });
  assert.equal((await next()).event, 'snapshot');
  close();
  await remote.close();
  await through.apiServer.stop();
});

test('a GPU lists the tasks and other processes that use it', async () => {
  const rig = await cluster.join('rig');
  const free = { ...gpu, uuid: 'GPU-2', memory_free_bytes: 2 ** 34, memory_used_bytes: 0 };
  const gpus = [free, { ...free, id: 1, uuid: 'GPU-3' }];
  const specs = {
    cpu_cores: 4,
    memory_total: 2 ** 32,
    disk_space: 2 ** 40,
    network_interfaces: [],
  };
  const rigWorker = new TestWorker(cluster, rig, { hardware_specs: { ...specs, gpus } });
  const script = `python3 train.py ${'x'.repeat(500)}`;
  const body = { command: ['sh', '-c', script], resources: { gpus: 1 } };
  const submitterKey = await cluster.key('submitter');
  const submitted = await client.call('POST', '/api/v1/tasks', { key: submitterKey, json: body });
  const { id, owner } = submitted.json.data as TaskView; // The route returns this type.
  await rigWorker.run();
  const processes = ['blender', 'blender'].map((name, at) => ({ pid: 7 + at, name }));
  rigWorker.reportMetrics({
    system_metrics: {},
    gpus: gpus.map((each) => ({ ...each, processes })),
  });
  const { next, close } = await open();
  const { rows } = new TableMirror<LiveGpuView>((await next()).json.tables.gpus);
  close();
  const otherProcess = { task_id: null, name: 'blender', owner: null };
  const user = { task_id: id, name: 'python3', owner };
  const usedBy = rows
    .filter((each) => each.node_id === rig.nodeId)
    .map((each) => each.used_by)
    .toSorted((a, b) => a.length - b.length);
  assert.deepEqual(usedBy, [[otherProcess], [user, otherProcess]]);
});

test('a node that has gone shows no load', async () => {
  new TestWorker(cluster, await cluster.joinStandby('laptop')).shutDown();
  const laptop = await until('the laptop has left', async () => {
    const { next, close } = await open();
    const { rows } = new TableMirror<NodeView>((await next()).json.tables.nodes);
    close();
    return rows.find(({ name, state }) => name === 'laptop' && state === 'left');
  });
  assert.deepEqual([laptop.cpu_usage, laptop.memory_usage], [null, null]);
});
