/** Tests of tasks with `verify` and `reuse` in the dispatcher. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { features } from './placement/demand.ts';
import { failure, success, TestCluster } from './testing/cluster.ts';
import { openVotes } from './votes.ts';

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

function distrust(cluster: TestCluster, id: string): void {
  const member = { id, name: `name-${id}`, draining: false, isUntrusted: true };
  cluster.enrolledNodes.set(id, member);
  cluster.handle({ type: 'enrolled', node: member });
}

test('two nodes that agree complete the task', () => {
  const cluster = clusterOf('a', 'b', 'c');
  const id = cluster.add({ verify: 2 });
  const [first, second] = report(cluster, id, producing('1'), producing('1'));
  assert.notEqual(first, second);
  assert.equal(cluster.state(id), 'completed');
  assert.equal(cluster.task(id).reason, `verified by name-${first}, name-${second}`);
  assert.deepEqual(cluster.takeEvents('outvoted'), []);
});

test('the reason of an agreed failure starts with its exit code', () => {
  const cluster = clusterOf('a', 'b');
  const id = cluster.add({ verify: 2 });
  report(cluster, id, failure, failure);
  assert.match(cluster.task(id).reason ?? '', /^exit code \d+, verified by /);
});

for (const [kind, wrong] of Object.entries({ file: producing('2'), failure })) {
  test(`a third node outvotes a wrong ${kind}, and only the wrong node loses reliability`, () => {
    const cluster = clusterOf('a', 'b', 'c');
    const id = cluster.add({ verify: 2 });
    const nodes = report(cluster, id, wrong, producing('1'), producing('1'));
    assert.deepEqual(cluster.task(id).outcome, producing('1'));
    assert.deepEqual(
      nodes.map((node) => cluster.dispatcher.view.node(node)?.observations.reliability === 1),
      [false, true, true],
    );
    assert.deepEqual(
      cluster.takeEvents('outvoted').map(({ nodeId }) => nodeId),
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
    assert.deepEqual(cluster.takeEvents('outvoted'), []);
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

test('a node whose lost attempt is adopted again does not vote twice', () => {
  const cluster = clusterOf('a', 'b');
  cluster.drain('b', true);
  const id = cluster.add({ verify: 2 });
  cluster.start(id);
  cluster.advanceWith(['b'], 300_000);
  assert.equal(cluster.state(id), 'queued');
  cluster.end(id, 'completed', producing('1'));
  cluster.heartbeat('a');
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['queued', 1]);
  cluster.drain('b', false);
  cluster.commit();
  assert.deepEqual(report(cluster, id, producing('1')), ['b']);
  assert.equal(cluster.state(id), 'completed');
});

test('the last node cannot change the agreed list of files', () => {
  const file = { path: 'out', sha256: '1'.repeat(64), size_bytes: 1 };
  for (const outputs of [
    [{ ...file, sha256: '2'.repeat(64) }, file],
    [{ ...file, packed_files: 1 }],
    [{ ...file, size_bytes: 2 }],
    [{ ...file, mode: 0o755 }],
  ]) {
    const cluster = clusterOf('a', 'b', 'c');
    const id = cluster.add({ verify: 2 });
    report(cluster, id, producing('1'), { ...success, outputs }, producing('1'));
    assert.deepEqual(cluster.task(id).outcome?.outputs, [file]);
  }
});

for (const status of ['failed', 'timeout', 'cancelled'] as const) {
  test(`one node cannot end the task by reporting ${status} without an exit code`, () => {
    const cluster = clusterOf('a', 'b', 'c');
    const id = cluster.add({ verify: 2 });
    cluster.end(id, status, { ...producing('2'), exit_code: null });
    report(cluster, id, producing('1'), producing('1'));
    assert.equal(cluster.state(id), 'completed');
    assert.deepEqual(cluster.takeEvents('outvoted'), []);
  });
}

test('a task that ends without an agreed result has no outputs', () => {
  const forged = { ...producing('2'), stdout: { size_bytes: 1, tail_base64: 'eA==' } };
  const cluster = clusterOf('a', 'b');
  const [disagreed = '', timedOut = '', cancelled = ''] = [1, 2, 3].map(() =>
    cluster.add({ verify: 2 }),
  );
  report(cluster, disagreed, producing('1'), forged);
  cluster.end(timedOut, 'timeout', forged);
  cluster.end(timedOut, 'timeout', forged);
  cluster.cancel(cancelled);
  cluster.end(cancelled, 'completed', forged);
  const tasks = [disagreed, timedOut, cancelled].map((id) => cluster.task(id));
  assert.deepEqual(
    tasks.map(({ state }) => state),
    ['failed', 'timeout', 'cancelled'],
  );
  for (const { outcome } of tasks) assert.deepEqual(outcome, success);
});

test('a task that is cancelled before its retry keeps no receipt for the discarded outputs', () => {
  const cluster = clusterOf('a');
  const id = cluster.add({ max_retries: 1 });
  const receipt = { started_at: 0, ended_at: 1, stdout_sha256: '', salt: '', signature: '' };
  cluster.end(id, 'failed', { ...producing('1'), ...failure, receipt });
  cluster.cancel(id);
  assert.deepEqual(cluster.task(id).outcome, failure);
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

test('the vote of a node that was removed or is no longer trusted is discarded', () => {
  for (const change of ['remove', 'distrust', 'distrust and restart']) {
    const cluster = clusterOf('a', 'b', 'c');
    const id = cluster.add({ verify: 2 });
    const [nodeId = ''] = report(cluster, id, producing('1'));
    if (change === 'remove') cluster.handle({ type: 'remove', nodeId });
    else distrust(cluster, nodeId);
    const others = report(cluster, id, producing('1'));
    if (change === 'distrust and restart') cluster.restart();
    for (const node of ['a', 'b', 'c']) if (node !== nodeId) cluster.register(node, { features });
    while (cluster.state(id) === 'assigned') others.push(...report(cluster, id, producing('1')));
    assert.equal(cluster.state(id), 'completed', change);
    assert.equal(new Set(others).size, 2, change);
    assert.doesNotMatch(cluster.task(id).reason ?? '', new RegExp(`name-${nodeId}`));
  }
});

test('the vote of an untrusted node counts for a task that allows such nodes', () => {
  const cluster = clusterOf('a', 'b');
  const id = cluster.add({ verify: 2, allow_untrusted: true });
  distrust(cluster, report(cluster, id, success)[0] ?? '');
  report(cluster, id, success);
  assert.equal(cluster.state(id), 'completed');
});

test('a node that votes again after its vote was discarded has one vote after a restart', () => {
  const attempt = { nodeId: 'a', state: 'completed', outcome: success } as const;
  assert.equal(openVotes([attempt, attempt], 3).length, 1);
});

test('a task with reuse waits for its dependencies, then for its lookup, also after a restart', () => {
  const cluster = clusterOf('a');
  const earlier = cluster.add();
  const [hit, miss] = [1, 2].map(() => cluster.add({ reuse: true, after: { [earlier]: 'ok' } }));
  assert.ok(hit && miss);
  assert.deepEqual(cluster.lookups, []);
  cluster.end(earlier, 'completed', producing('1'));
  cluster.restart();
  cluster.register('a', { features });
  assert.deepEqual(
    cluster.lookups.map(({ id }) => id),
    [hit, miss],
  );
  assert.equal(cluster.state(miss), 'queued');
  cluster.handle({ type: 'lookup', taskId: hit, earlier: cluster.task(earlier) });
  cluster.handle({ type: 'lookup', taskId: miss, earlier: null });
  cluster.commit();
  assert.deepEqual([cluster.state(hit), cluster.state(miss)], ['completed', 'assigned']);
  assert.deepEqual(cluster.task(hit).outcome?.outputs, producing('1').outputs);
});

test('a reused result keeps the digest of its standard output', () => {
  const cluster = clusterOf('a');
  const earlier = cluster.add();
  const receipt = { started_at: 0, ended_at: 1, stdout_sha256: 'agreed', salt: '', signature: '' };
  cluster.end(earlier, 'completed', { ...success, receipt });
  const taskId = cluster.add({ reuse: true });
  cluster.handle({ type: 'lookup', taskId, earlier: cluster.task(earlier) });
  cluster.commit();
  assert.equal(cluster.task(taskId).outcome?.reused_from?.stdout_sha256, 'agreed');
});

test('a node cannot claim that its result was reused from another task', () => {
  const cluster = clusterOf('a');
  const id = cluster.add();
  cluster.end(id, 'completed', { ...success, reused_from: { task_id: 'other', attempt: 1 } });
  assert.deepEqual(cluster.task(id).outcome, success);
});
