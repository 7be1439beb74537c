/** Tests of tasks with `verify` and `reuse` in the dispatcher. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failure, success, TestCluster } from '../../testing/cluster.ts';
import type { AttemptOutcome } from '../outcome.ts';
import { features } from '../placement/demand.ts';

const producing = (digit: string): AttemptOutcome => ({
  ...success,
  outputs: [{ path: 'out', sha256: digit.repeat(64), size_bytes: 1 }],
});

function clusterOf(...nodes: readonly string[]): TestCluster {
  const cluster = new TestCluster();
  for (const node of nodes) cluster.join(node, { features });
  return cluster;
}

/** Ends one attempt with each outcome, and returns the nodes on which they ran. */
function report(cluster: TestCluster, id: string, ...outcomes: readonly AttemptOutcome[]) {
  return outcomes.map((outcome) => {
    assert.equal(cluster.state(id), 'assigned');
    const { nodeId } = cluster.task(id);
    cluster.end(id, outcome.exit_code === 0 ? 'completed' : 'failed', outcome);
    return nodeId ?? '';
  });
}

test('two nodes that agree complete the task', () => {
  const cluster = clusterOf('a', 'b', 'c');
  const id = cluster.add({ verify: 2 });
  const [first, second] = report(cluster, id, producing('1'), producing('1'));
  assert.notEqual(first, second);
  assert.equal(cluster.state(id), 'completed');
  assert.equal(cluster.task(id).reason, `verified by name-${first}, name-${second}`);
  assert.deepEqual(cluster.dispatcher.takeWrongResults(), []);
});

for (const [kind, wrong] of Object.entries({ file: producing('2'), failure })) {
  test(`a third node outvotes a wrong ${kind}, and only the wrong node loses reliability`, () => {
    const cluster = clusterOf('a', 'b', 'c');
    const id = cluster.add({ verify: 2 });
    const nodes = report(cluster, id, wrong, producing('1'), producing('1'));
    assert.deepEqual(cluster.task(id).outcome, producing('1'));
    assert.deepEqual(
      nodes.map((node) => cluster.dispatcher.node(node)?.observations.reliability === 1),
      [false, true, true],
    );
    assert.deepEqual(
      cluster.dispatcher.takeWrongResults().map(({ nodeId }) => nodeId),
      nodes.slice(0, 1),
    );
  });
}

test('a task without a majority fails, and no node is blamed', () => {
  for (const nodes of [
    ['a', 'b'],
    ['a', 'b', 'c'],
  ]) {
    const cluster = clusterOf(...nodes);
    const id = cluster.add({ verify: 2 });
    report(cluster, id, ...nodes.map((_, at) => producing(String(at))));
    assert.equal(cluster.state(id), 'failed');
    assert.match(cluster.task(id).reason ?? '', /^not verified: .* differ \(out\)/);
    assert.deepEqual(cluster.dispatcher.takeWrongResults(), []);
  }
});

test('an agreed failure is retried, with a new vote', () => {
  const cluster = clusterOf('a', 'b');
  const id = cluster.add({ verify: 2, max_retries: 1 });
  report(cluster, id, failure, failure);
  cluster.advance(1000);
  report(cluster, id, success, success);
  assert.equal(cluster.state(id), 'completed');
});

test('a node cannot complete the task alone with a result that is not counted', () => {
  for (const outcome of [
    failure,
    { ...success, exit_code: null },
    { ...success, lacks_outputs: true },
  ]) {
    const cluster = clusterOf('a', 'b');
    const id = cluster.add({ verify: 2 });
    cluster.end(id, 'completed', outcome);
    assert.notEqual(cluster.state(id), 'completed');
  }
});

test('votes survive a controller restart', () => {
  const cluster = clusterOf('a', 'b');
  cluster.drain('b', true);
  const id = cluster.add({ verify: 2 });
  report(cluster, id, success);
  cluster.restart();
  for (const node of ['a', 'b']) cluster.register(node, { features });
  assert.equal(cluster.state(id), 'queued', 'the first node ran the task again');
  cluster.drain('b', false);
  cluster.commit();
  assert.deepEqual(report(cluster, id, success), ['b']);
  assert.equal(cluster.state(id), 'completed');
});

test('a task with reuse waits for its dependencies, then for its lookup, also after a restart', () => {
  const cluster = clusterOf('a');
  const earlier = cluster.add();
  const [hit, miss] = [1, 2].map(() => cluster.add({ reuse: true, after: { [earlier]: 'ok' } }));
  assert.ok(hit && miss);
  assert.deepEqual(cluster.dispatcher.takeLookups(), []);
  cluster.end(earlier, 'completed', producing('1'));
  cluster.restart();
  cluster.register('a', { features });
  assert.deepEqual(
    cluster.dispatcher.takeLookups().map(({ id }) => id),
    [hit, miss],
  );
  assert.equal(cluster.state(miss), 'queued');
  cluster.handle({ type: 'lookup', taskId: hit, earlier: cluster.task(earlier) });
  cluster.handle({ type: 'lookup', taskId: miss, earlier: null });
  cluster.commit();
  assert.deepEqual([cluster.state(hit), cluster.state(miss)], ['completed', 'assigned']);
  assert.deepEqual(cluster.task(hit).outcome?.outputs, producing('1').outputs);
});

test('a node cannot claim that its result was reused from another task', () => {
  const cluster = clusterOf('a');
  const id = cluster.add();
  cluster.end(id, 'completed', { ...success, reused_from: { task_id: 'other', attempt: 1 } });
  assert.deepEqual(cluster.task(id).outcome, success);
});
