/** Tests of how the dispatcher handles disconnected, silent, removed and crashing nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { registration, TestCluster } from './testing/cluster.ts';

/** A running task on node a, with node b ready to replace it. */
function running(spec: Parameters<TestCluster['add']>[0] = {}) {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add(spec);
  cluster.accept(id);
  cluster.start(id);
  cluster.join('b');
  cluster.sent();
  return { cluster, id, where: () => [cluster.state(id), cluster.task(id).nodeId] };
}

test('reschedule: an attempt on a disconnected node is replaced after the 30 s lease', () => {
  const { cluster, id, where } = running();
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 29_999);
  assert.deepEqual(where(), ['running', 'a']);
  cluster.advance(1);
  assert.deepEqual(where(), ['assigned', 'b']);
  assert.equal(cluster.task(id).attempt, 2);
  assert.match(cluster.attempts[0]?.reason ?? '', /name-a stopped responding/);
  assert.equal(cluster.reserved('a'), 0);
});

test('reschedule: an attempt on a silent node with an open link is replaced after the lease', () => {
  const { cluster, id, where } = running();
  cluster.advanceWith(['b'], 30_000);
  assert.deepEqual(where(), ['assigned', 'b']);
  cluster.heartbeat('a');
  assert.ok(cluster.sent().includes(`a: stale SIGTERM ${id}/1`));
});

test('a node that sends a heartbeat in time keeps its attempts', () => {
  const { cluster, where } = running();
  cluster.advanceWith(['b'], 29_000);
  cluster.heartbeat('a');
  cluster.advanceWith(['b'], 29_000);
  assert.deepEqual(where(), ['running', 'a']);
});

test('replace_after counts from the disconnect and is capped by the lease', () => {
  const quick = running({ replace_after_ms: 1000 });
  quick.cluster.disconnect('a');
  quick.cluster.advance(999);
  assert.deepEqual(quick.where(), ['running', 'a']);
  quick.cluster.advance(1);
  assert.deepEqual(quick.where(), ['assigned', 'b']);

  const slow = running({ replace_after_ms: 3_600_000 });
  slow.cluster.disconnect('a');
  slow.cluster.advanceWith(['b'], 30_000);
  assert.deepEqual(slow.where(), ['assigned', 'b']);
});

test('replace_after does not apply while the link is open', () => {
  const { cluster, where } = running({ replace_after_ms: 1000 });
  cluster.advanceWith(['b'], 29_000);
  assert.deepEqual(where(), ['running', 'a']);
});

test('exclusive: an attempt is replaced only after the lease and its margin', () => {
  const { cluster, where } = running({ on_disconnect: 'exclusive' });
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 39_999);
  assert.deepEqual(where(), ['running', 'a']);
  cluster.advance(1);
  assert.deepEqual(where(), ['assigned', 'b']);
});

test('exclusive: replace_after_ms postpones the replacement', () => {
  const { cluster, where } = running({ on_disconnect: 'exclusive', replace_after_ms: 60_000 });
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 99_999);
  assert.deepEqual(where(), ['running', 'a']);
  cluster.advance(1);
  assert.deepEqual(where(), ['assigned', 'b']);
});

test('wait: an attempt is never replaced, and continues when its node reconnects', () => {
  const { cluster, id, where } = running({ on_disconnect: 'wait' });
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 24 * 3_600_000);
  assert.deepEqual(where(), ['running', 'a']);
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  cluster.end(id);
  assert.deepEqual(where(), ['completed', 'a']);
});

test('wait: a cancelled attempt ends when the lease expires', () => {
  const { cluster, id, where } = running({ on_disconnect: 'wait' });
  cluster.disconnect('a');
  cluster.cancel(id);
  cluster.advanceWith(['b'], 29_000);
  assert.deepEqual(where(), ['running', 'a']);
  cluster.advance(1000);
  assert.deepEqual(where(), ['cancelled', 'a']);
  const late = running({ on_disconnect: 'wait' });
  late.cluster.disconnect('a');
  late.cluster.advanceWith(['b'], 3_600_000);
  late.cluster.cancel(late.id);
  late.cluster.advance(0);
  assert.deepEqual(late.where(), ['cancelled', 'a']);
});

test('attempts are kept for five minutes after a clean daemon shutdown', () => {
  const { cluster, where } = running({ replace_after_ms: 1000 });
  cluster.heartbeat('a', 'stopping');
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 299_999);
  assert.deepEqual(where(), ['running', 'a']);
  cluster.advance(1);
  assert.deepEqual(where(), ['assigned', 'b']);
});

test('a daemon that is stopping gets no new work until it registers again', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.heartbeat('a', 'stopping');
  const id = cluster.add();
  assert.equal(cluster.state(id), 'queued');
  cluster.heartbeat('a');
  assert.equal(cluster.state(id), 'queued');
  cluster.register('a');
  assert.equal(cluster.state(id), 'assigned');
});

test('a removed node loses its work at once, but exclusive work only after lease and margin', () => {
  const { cluster, id, where } = running();
  const exclusive = cluster.add({ on_disconnect: 'exclusive', requirements: { node: 'a' } });
  cluster.handle({ type: 'remove', nodeId: 'a' });
  cluster.commit();
  assert.deepEqual(where(), ['assigned', 'b']);
  assert.match(cluster.attempts[0]?.reason ?? '', /name-a was removed/);
  assert.equal(cluster.state(exclusive), 'assigned');
  cluster.advanceWith(['b'], 39_999);
  assert.equal(cluster.state(exclusive), 'assigned');
  cluster.advance(1);
  assert.equal(cluster.state(exclusive), 'queued');
  assert.equal(cluster.dispatcher.view.node('a'), undefined);
  assert.notEqual(cluster.task(id).nodeId, 'a');
});

test('messages and registrations from a removed node are ignored', () => {
  const { cluster, id } = running({ on_disconnect: 'exclusive' });
  cluster.handle({ type: 'remove', nodeId: 'a' });
  cluster.sent();
  cluster.heartbeat('a');
  cluster.end(id);
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), []);
  assert.equal(cluster.state(id), 'running');
});

test('a removed node that is readmitted keeps its attempts', () => {
  const { cluster, id, where } = running({ on_disconnect: 'exclusive' });
  cluster.handle({ type: 'remove', nodeId: 'a' });
  cluster.handle({ type: 'enrolled', node: { id: 'a', name: 'new-name', draining: false } });
  assert.equal(cluster.reserved('a'), 1000);
  assert.equal(cluster.dispatcher.view.node('a')?.name, 'new-name');
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  cluster.end(id);
  assert.deepEqual(where(), ['completed', 'a']);
  assert.equal(cluster.reserved('a'), 0);
});

test('a silent node is suspect after three heartbeats, and offline after its lease', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.advance(15_000);
  assert.equal(cluster.dispatcher.view.node('a')?.online, true);
  cluster.advance(1);
  assert.equal(cluster.dispatcher.view.node('a')?.online, false);
  const id = cluster.add();
  assert.equal(cluster.state(id), 'queued');
  cluster.heartbeat('a');
  assert.equal(cluster.state(id), 'assigned');
});

test('a first loss is replaced at once, a second one backs off', () => {
  const { cluster, id } = running();
  cluster.end(id, 'lost');
  assert.equal(cluster.state(id), 'assigned');
  cluster.end(id, 'lost');
  assert.equal(cluster.state(id), 'pending');
  cluster.advance(1000);
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['assigned', 3]);
});

test('a node that reports a lost attempt is avoided until it reports another result', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.join('b');
  const id = cluster.add();
  assert.equal(cluster.task(id).nodeId, 'a');
  cluster.end(id, 'lost');
  assert.equal(cluster.task(id).nodeId, 'b');
  cluster.end(id);
  const pinned = cluster.add({ requirements: { node: 'a' } });
  assert.equal(cluster.task(pinned).nodeId, 'a');
  cluster.end(pinned);
  assert.equal(cluster.task(cluster.add()).nodeId, 'a');
});

test('a gossip failure replaces an attempt on a disconnected node immediately, only with reschedule', () => {
  for (const [on_disconnect, isReplaced] of [
    ['reschedule', true],
    ['exclusive', false],
    ['wait', false],
  ] as const) {
    const { cluster, where } = running({ on_disconnect });
    cluster.disconnect('a');
    cluster.advanceWith(['b'], 6700);
    cluster.handle({ type: 'gossip', verdicts: new Map([['a', 'failed']]) });
    cluster.commit();
    assert.deepEqual(where(), isReplaced ? ['assigned', 'b'] : ['running', 'a'], on_disconnect);
  }
});

test('a gossip failure replaces an attempt on a silent link early, unless gossip is unsure', () => {
  for (const [verdict, isReplaced] of [
    ['failed', true],
    ['unsure', false],
  ] as const) {
    const { cluster, where } = running();
    cluster.handle({ type: 'gossip', verdicts: new Map([['a', verdict]]) });
    cluster.advanceWith(['b'], 15_000);
    assert.deepEqual(where(), ['running', 'a']);
    cluster.advance(1);
    assert.deepEqual(where(), isReplaced ? ['assigned', 'b'] : ['running', 'a'], verdict);
  }
});

test('gossip does not shorten the wait after a clean shutdown', () => {
  const { cluster, where } = running();
  cluster.heartbeat('a', 'stopping');
  cluster.disconnect('a');
  cluster.handle({ type: 'gossip', verdicts: new Map([['a', 'failed']]) });
  cluster.advanceWith(['b'], 60_000);
  assert.deepEqual(where(), ['running', 'a']);
});

test('a controller stall does not cause attempts to be lost', () => {
  const { cluster, where } = running();
  cluster.nowMs += 60_000;
  cluster.handle({ type: 'stalled', ms: 60_000 });
  cluster.handle({ type: 'tick' });
  cluster.commit();
  assert.deepEqual(where(), ['running', 'a']);
  cluster.advanceWith(['b'], 30_000);
  assert.deepEqual(where(), ['assigned', 'b']);
});

test('a node with a long heartbeat interval is assigned a longer lease', () => {
  const cluster = new TestCluster();
  cluster.enrolledNodes.set('a', { id: 'a', name: 'name-a', draining: false });
  cluster.handle({ type: 'enrolled', node: { id: 'a', name: 'name-a', draining: false } });
  const data = { ...registration(), heartbeat_ms: 60_000 };
  cluster.handle({ type: 'register', nodeId: 'a', session: 1, data });
  cluster.submit();
  const [send] = cluster.dispatcher.drain(cluster.at).sends;
  assert.equal(
    send?.draft.message_type === 'task_assign' && send.draft.data.task.lease_ms,
    360_000,
  );
});

test('each node state change emits one event with its cause', () => {
  const { cluster } = running();
  cluster.takeEvents('node_changed');
  cluster.disconnect('a');
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 30_000);
  const events = cluster.takeEvents('node_changed').map(({ change: { name, from, to, cause } }) => {
    return `${name}: ${from} to ${to}: ${cause}`;
  });
  assert.deepEqual(events, [
    'name-a: online to suspect: control link closed',
    'name-a: suspect to offline: no contact before the lease expired',
  ]);
});

/** Starts the task, then silences its node until the attempt is lost. Returns the node's id. */
function crashNode(
  cluster: TestCluster,
  id: string,
  others: readonly string[],
  lastsMs = 4000,
): string {
  const nodeId = cluster.task(id).nodeId ?? '';
  const alive = others.filter((other) => other !== nodeId);
  cluster.accept(id);
  cluster.start(id);
  cluster.advanceWith(alive, lastsMs);
  cluster.heartbeat(nodeId);
  cluster.advanceWith(alive, 40_000);
  return nodeId;
}

test('a task fails after two nodes stop responding right after it starts', () => {
  const cluster = new TestCluster();
  const nodes = ['a', 'b', 'c', 'd'];
  for (const node of nodes) cluster.join(node);
  const id = cluster.add();
  const crashed: string[] = [];
  while (crashed.length < 2) {
    crashed.push(
      crashNode(
        cluster,
        id,
        nodes.filter((node) => !crashed.includes(node)),
      ),
    );
  }
  const names = crashed.map((node) => `name-${node}`).join(', ');
  assert.equal(cluster.state(id), 'failed');
  assert.equal(
    cluster.task(id).reason,
    `not retried: ${names} stopped responding right after the task started there`,
  );
});

test('a task that crashes its node twice fails, however quickly the node restarts', () => {
  for (const awayMs of [5000, 60_000]) {
    const cluster = new TestCluster();
    cluster.join('a', { boot: '0' });
    const id = cluster.add();
    for (const boot of ['1', '2']) {
      cluster.advanceWith(['a'], 10_000);
      assert.equal(cluster.state(id), 'assigned');
      cluster.start(id);
      cluster.advance(awayMs);
      cluster.register('a', { boot });
    }
    assert.equal(cluster.state(id), 'failed');
    const reason = 'not retried: name-a stopped responding right after the task started there';
    assert.equal(cluster.task(id).reason, reason);
  }
});

test('repeated node crashes do not fail tasks that started together or long before', () => {
  for (const why of ['others', 'lasted'] as const) {
    const cluster = new TestCluster();
    cluster.join('a', { boot: '0' });
    const ids = why === 'others' ? [cluster.add(), cluster.add()] : [cluster.add()];
    for (const boot of ['1', '2']) {
      cluster.advanceWith(['a'], 10_000);
      for (const id of ids) cluster.start(id);
      if (why === 'lasted') cluster.advanceWith(['a'], 20_000);
      cluster.advance(5000);
      cluster.register('a', { boot });
    }
    for (const id of ids) assert.notEqual(cluster.state(id), 'failed', why);
  }
});

test('a task with a short replace_after is rescheduled after any number of disconnects', () => {
  const cluster = new TestCluster();
  for (const node of ['a', 'b', 'c', 'd']) cluster.join(node);
  const id = cluster.add({ replace_after_ms: 1000 });
  for (const _ of [1, 2, 3]) {
    cluster.start(id);
    cluster.disconnect(cluster.task(id).nodeId ?? '');
    cluster.advanceWith(['a', 'b', 'c', 'd'], 5000);
    assert.equal(cluster.state(id), 'assigned');
  }
});

test('a task is not blamed if its nodes reconnect, ran it for a while or also started other tasks', () => {
  for (const why of ['back', 'lasted', 'others'] as const) {
    const cluster = new TestCluster();
    const nodes = ['a', 'b', 'c', 'd'];
    for (const node of nodes) cluster.join(node);
    const id = cluster.add();
    const crashed: string[] = [];
    while (crashed.length < 3) {
      if (why === 'others') {
        const node = cluster.task(id).nodeId ?? '';
        cluster.start(cluster.add({ requirements: { node } }));
      }
      const alive = nodes.filter((node) => why === 'back' || !crashed.includes(node));
      const node = crashNode(cluster, id, alive, why === 'lasted' ? 20_000 : 4000);
      crashed.push(node);
      if (why === 'back') cluster.register(node);
    }
    assert.notEqual(cluster.state(id), 'failed', why);
  }
});

test('the delayed end of a link after an outage is not taken for a crash', () => {
  const { cluster, where } = running();
  cluster.advance(60_000);
  cluster.handle({ type: 'gossip', verdicts: new Map([['a', 'failed']]) });
  cluster.heartbeat('a');
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 40_000);
  assert.deepEqual(where(), ['running', 'a']);
  cluster.advanceWith(['b'], 10_000);
  assert.deepEqual(where(), ['assigned', 'b']);
});
