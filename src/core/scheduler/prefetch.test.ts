/** Tests how the dispatcher overlaps the transfers of a job array's items with their commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { features } from './placement/demand.ts';
import { TestCluster } from './testing/cluster.ts';

const oneCpu = { resources: { cpus: 1 } };

/** Starts an array on nodes with one slot each, and ends its first task on the node `a`. */
function afterFirst({
  count = 100,
  spec = {},
  nodes = ['a'],
  runMs = 2000,
  transferMs = 2000,
  inputBytes = 1 << 20,
  diskBytes = 2 ** 40,
} = {}) {
  const cluster = new TestCluster();
  for (const node of nodes) cluster.join(node, { cpus: 1, diskBytes, features: [...features] });
  cluster.addArray(count, { ...oneCpu, ...spec }, {}, (index) => ({
    inputs: [{ path: 'in', sha256: String(index).padStart(64, '0'), size_bytes: inputBytes }],
  }));
  const assigned = () =>
    [...cluster.stored.values()]
      .filter(({ state, nodeId }) => state === 'assigned' && nodeId === 'a')
      .map(({ id }) => id);
  const endNext = (afterMs = runMs, ms = transferMs) => {
    const [id = ''] = assigned();
    for (const task of cluster.stored.values())
      if (task.state === 'assigned') cluster.accept(task.id);
    cluster.advanceWith(nodes, afterMs);
    cluster.end(id, 'completed', {
      exit_code: 0,
      execution_ms: runMs,
      transfers: { inputs: { ms } },
    });
  };
  endNext(runMs + transferMs);
  cluster.sent();
  return { cluster, assigned, endNext };
}

const recallsOf = (cluster: TestCluster) =>
  cluster.sent().filter((message) => message.includes('recall'));

test('a slot with slow transfers holds four tasks in one reservation, and is refilled as they end', () => {
  const { cluster, assigned, endNext } = afterFirst();
  const bundles = new Set<string | undefined>();
  for (let ended = 0; ended < 20; ended++) {
    assert.equal(assigned().length, 4);
    assert.equal(cluster.reserved('a'), 1000);
    for (const id of assigned()) bundles.add(cluster.task(id).bundle);
    endNext();
  }
  assert.equal(bundles.size, 1);
  assert.ok(!bundles.has(undefined));
});

test('a task stays alone if prefetching would gain little, or could cause harm', () => {
  for (const options of [
    { transferMs: 400 },
    { spec: { on_disconnect: 'exclusive' } as const },
    { spec: { restart: 'no' } as const },
    { inputBytes: 200 << 20, diskBytes: 1 << 30 },
    { count: 4, nodes: ['a', 'b', 'c'] },
  ])
    assert.equal(afterFirst(options).assigned().length, 1, JSON.stringify(options));
  assert.equal(afterFirst({ inputBytes: 200 << 20 }).assigned().length, 4, 'the disk has room');
});

test('the refilling ends when the transfers have become fast', () => {
  const { assigned, endNext } = afterFirst();
  const sizes = Array.from({ length: 5 }, () => {
    endNext(2000, 10);
    return assigned().length;
  });
  assert.deepEqual(sizes, [3, 2, 1, 1, 1]);
});

test('a prefetching slot returns to the queue after a minute', () => {
  const { cluster, assigned, endNext } = afterFirst();
  const bundleOf = () => cluster.task(assigned()[0] ?? '').bundle;
  const first = bundleOf();
  for (let ended = 0; ended < 34; ended++) endNext();
  assert.notEqual(bundleOf(), first);
  assert.equal(assigned().length, 4);
});

test('other work gets the slot after the running task, because the waiting ones are recalled', () => {
  const { cluster, assigned, endNext } = afterFirst();
  const [, ...waiting] = assigned();
  const other = cluster.add({ priority: 'high', ...oneCpu });
  const recalls = recallsOf(cluster);
  assert.equal(recalls.length, 3);
  for (const id of waiting) {
    assert.ok(recalls.some((message) => message.includes(id)));
    cluster.end(id, 'returned', { exit_code: null, execution_ms: 0, reason_code: 'given_back' });
    assert.equal(cluster.state(id), 'queued');
  }
  endNext();
  assert.deepEqual(assigned(), [other]);
  assert.deepEqual(recallsOf(cluster), []);
});

test('work that would not get the slot does not end the prefetching', () => {
  const { cluster, assigned, endNext } = afterFirst({ nodes: ['a', 'b'] });
  cluster.add({ priority: 'low', ...oneCpu });
  cluster.add({ ...oneCpu, requirements: { node: 'b' } });
  endNext();
  assert.deepEqual(recallsOf(cluster), []);
  assert.equal(assigned().length, 4);
});

test('a waiting task of equal priority also ends the prefetching', () => {
  const { cluster } = afterFirst();
  cluster.add(oneCpu);
  assert.equal(recallsOf(cluster).length, 3);
});
