/** Tests what a restarted controller reports about a node that has not returned. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { testCluster } from '../../daemon/testing/cluster.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import { Removals } from '../../platform/removals/controller.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { nodeView } from './controller/operations.ts';
import { spareNode } from './inventory/testing/spare-node.ts';

/** Starts a controller with the worker `pi`, and waits until the store has its first contact. */
async function withWorker(t: TestContext) {
  const cluster = await testCluster();
  t.after(() => cluster.stop());
  const joined = await cluster.join('pi');
  const worker = new TestWorker(cluster, joined, { capabilities: ['camera'] });
  t.after(() => worker.http.close());
  const isStored = async () => (await cluster.store.documents('last_seen')).length > 0;
  await until('the first contact is stored', isStored);
  const record = cluster.nodeDirectory.record(joined.nodeId) ?? assert.fail('no record');
  return { cluster, worker, record, isStored };
}

/** Starts a controller that has this record of the last contact, and to which `pi` does not connect. */
async function restartedWith(t: TestContext, id: string, body: unknown) {
  const store = createMemoryStore();
  await store.open();
  await store.commit([{ kind: 'document.put', collection: 'last_seen', id, body }]);
  const restarted = await testCluster({ store });
  t.after(() => restarted.stop());
  return restarted;
}

test('an offline node keeps its capacity, version, tags and last contact after a crash of the controller', async (t) => {
  const { cluster, record } = await withWorker(t);
  const [stored] = await cluster.store.documents('last_seen');
  const { nodeDirectory } = await restartedWith(t, record.id, stored?.body);
  nodeDirectory.update(record);
  const pi = nodeView(nodeDirectory.find('pi'));
  assert.notEqual(pi.state, 'online');
  assert.deepEqual(
    [pi.cpus, pi.memory_bytes, pi.last_seen_at],
    [4, 2 ** 32, nodeView(cluster.nodeDirectory.find('pi')).last_seen_at],
  );
  const { version } = cluster.nodeDirectory.find('pi');
  assert.ok(version);
  assert.deepEqual([pi.version, pi.tags], [version, ['camera']]);
});

test('an offline node keeps its GPUs, without their load, after a restart of the controller', async (t) => {
  const { cluster, worker, record } = await withWorker(t);
  const card = { id: 0, model: 'RTX 4090', uuid: 'GPU-1' };
  const firstAt = cluster.modules.lastSeen.of(record.id)?.at;
  const pi = () => cluster.nodeDirectory.find('pi');
  await until('the node has been seen again', () => {
    worker.connect();
    return pi().lastSeenAt !== firstAt;
  });
  await until('the GPU is known', () => {
    worker.reportMetrics({ system_metrics: {}, gpus: [{ ...card, utilization: 97 }] });
    return pi().gpus.length === 1;
  });
  await cluster.modules.lastSeen.stop?.();
  const [stored] = await cluster.store.documents('last_seen');
  const { nodeDirectory } = await restartedWith(t, record.id, stored?.body);
  nodeDirectory.update(record);
  assert.deepEqual(nodeDirectory.find('pi').gpus, [card]);
});

test('the removal of an offline node names its shares and regions after a crash of the controller', async (t) => {
  const cluster = await testCluster();
  t.after(() => cluster.stop());
  const joined = await cluster.join('pi');
  const rules = { ...unrestrictedLending, directories: ['/srv/photos'] };
  const offer = {
    is_open: true,
    reasons: [],
    next_change_at: null,
    cpus: 4,
    memory_bytes: 2 ** 32,
  };
  const worker = new TestWorker(cluster, joined, { lending: { ...offer, rules } });
  t.after(() => worker.http.close());
  cluster.modules.memory.linkHandlers?.persistent_regions?.(
    { count: 2, names: ['cache (ann)'] },
    joined.nodeId,
  );
  const store = createMemoryStore();
  await store.open();
  for (const collection of ['last_seen', 'persistent_regions'] as const) {
    const { id, body } = await until(
      `${collection} is stored`,
      async () => (await cluster.store.documents(collection))[0],
    );
    await store.commit([{ kind: 'document.put', collection, id, body }]);
  }
  const restarted = await testCluster({ store });
  t.after(() => restarted.stop());
  restarted.nodeDirectory.update(cluster.nodeDirectory.record(joined.nodeId) ?? assert.fail());
  const removals = new Removals(() => [restarted.modules.memory, restarted.modules.shares]);
  const { loses } = await removals.preview([{ kind: 'node', id: joined.nodeId, name: 'pi' }]);
  assert.deepEqual(
    loses.map(({ kind }) => kind),
    ['region', 'share'],
  );
  assert.match(JSON.stringify(loses), /2 persistent memory regions: cache \(ann\), …/);
});

test('a node has an uptime only while it is online', async (t) => {
  const { cluster, worker, record } = await withWorker(t);
  const uptime = () => nodeView(cluster.nodeDirectory.find('pi')).uptime_s;
  worker.reportMetrics({ system_metrics: { uptime: 60 } });
  await until('the uptime is known', () => uptime() === 60);
  cluster.nodeDirectory.markAsleep(record.id);
  await until('the uptime is unknown', () => uptime() === null);
});

test('the metrics history corrects the time of a node that had long been idle at a crash', async (t) => {
  const node = spareNode(1);
  const seen = { at: 1000, capacity: { milliCpus: 1000, memoryBytes: 1 }, gpuCount: 0 };
  const { nodeDirectory, metrics } = await restartedWith(t, node.id, seen);
  metrics.record(node.id, { system_metrics: { cpu_usage: 1 } });
  await metrics.save();
  nodeDirectory.update(node);
  await until('the time is later', () => (nodeDirectory.find(node.id).lastSeenAt ?? 0) > seen.at);
});

test('later contacts are stored only when the controller stops', async (t) => {
  const { cluster, worker } = await withWorker(t);
  const seenAt = () => cluster.nodeDirectory.find('pi').lastSeenAt;
  const { id } = cluster.nodeDirectory.find('pi');
  const first = seenAt();
  await until('the node has been seen again', () => {
    worker.connect();
    return seenAt() !== first;
  });
  const { lastSeen } = cluster.modules;
  assert.equal(lastSeen.of(id)?.at, first);
  await lastSeen.stop?.();
  assert.equal(lastSeen.of(id)?.at, seenAt());
});

test('the removal of a node deletes its last contact', async (t) => {
  const { cluster, record, isStored } = await withWorker(t);
  cluster.modules.lastSeen.onNodeChanged?.({ ...record, state: 'removed' });
  await until('the record is deleted', async () => !(await isStored()));
});
