/** Tests how the dispatcher assigns the short tasks of a job array ahead. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { features } from './placement/demand.ts';
import { lendingWith, TestCluster } from './testing/cluster.ts';

/** Starts an array on nodes with one slot each, and ends its first task. */
function afterFirst({ spec = {}, terms = {}, nodes = ['a'], runMs = 5, inputBytes = 0 } = {}) {
  const cluster = new TestCluster();
  const lending = lendingWith({ directories: ['/data'], writable_directories: ['/data'] });
  for (const node of nodes)
    cluster.join(node, { cpus: 1, lending: { ...lending, cpus: 1 }, features: [...features] });
  const inputOf = (index: number) => ({
    inputs: [{ path: 'in', sha256: String(index).padStart(64, '0'), size_bytes: inputBytes }],
  });
  const ownSpecOf = inputBytes > 0 ? inputOf : undefined;
  cluster.addArray(100, { resources: { cpus: 1 }, ...spec }, terms, ownSpecOf);
  const assigned = () =>
    [...cluster.stored.values()]
      .filter(({ state, nodeId }) => state === 'assigned' && nodeId === 'a')
      .map(({ id }) => id);
  cluster.advance(runMs);
  for (const id of assigned()) cluster.end(id);
  return { cluster, assigned };
}

test('bundles of short tasks grow, and each holds one reservation until its last task ends', () => {
  const { cluster, assigned } = afterFirst();
  for (const size of [4, 16, 64, 15]) {
    assert.equal(assigned().length, size);
    for (const id of assigned()) {
      assert.equal(cluster.reserved('a'), 1000);
      cluster.end(id);
    }
  }
  assert.equal(cluster.reserved('a'), 0);
});

test('a bundle has as many large inputs as a node may fetch ahead', () => {
  for (const [inputBytes, size] of [
    [3 << 20, 4],
    [12 << 20, 3],
    [33 << 20, 1],
  ])
    assert.equal(afterFirst({ inputBytes }).assigned().length, size);
});

test('a task with a higher priority gets the slot after the current bundle', () => {
  const { cluster, assigned } = afterFirst();
  const important = cluster.add({ priority: 'high', resources: { cpus: 1 } });
  for (const id of assigned()) cluster.end(id);
  assert.deepEqual(assigned(), [important]);
});

test('tasks are not bundled if they are long, or if waiting could harm them', () => {
  const tied = { on_disconnect: 'wait' } as const;
  for (const options of [
    { runMs: 300 },
    { terms: { failFast: true } },
    { terms: { hasUnsizedOutputs: () => true } },
    { spec: { restart: 'no' } as const },
    { spec: tied, nodes: ['a', 'b'] },
  ])
    assert.equal(afterFirst(options).assigned().length, 1, JSON.stringify(options));
  assert.equal(afterFirst({ spec: tied }).assigned().length, 4, 'no other node could run them');
});

test('a slow flush of their writable mounts does not keep short tasks out of bundles', () => {
  const spec = { mounts: [{ source: '/data', target: '/data', writable: true }] };
  const { cluster, assigned } = afterFirst({ spec, runMs: 900 });
  assert.equal(assigned().length, 4);
  cluster.advance(1200);
  for (const id of assigned()) cluster.end(id, 'completed', { exit_code: 0, execution_ms: 300 });
  assert.equal(assigned().length, 1, 'long tasks stay alone');
});

test('a task that is given back is neither retried nor lost, and the next bundle is small', () => {
  const { cluster, assigned } = afterFirst();
  const [first = '', ...rest] = assigned();
  for (const id of rest) {
    cluster.end(id, 'returned', { exit_code: null, execution_ms: 0, reason_code: 'given_back' });
    const { state, retries, losses, givenBack } = cluster.task(id);
    assert.deepEqual([state, retries, losses, givenBack], ['queued', 0, 0, 1]);
  }
  cluster.end(first);
  assert.equal(assigned().length, 1);
});
