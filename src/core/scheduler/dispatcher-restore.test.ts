/** Tests of the dispatcher after a controller restart or a failed commit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord, TestCluster } from './testing/cluster.ts';

function runningOn(nodes: readonly string[], spec: Parameters<TestCluster['add']>[0] = {}) {
  const cluster = new TestCluster();
  for (const node of nodes) cluster.join(node);
  const id = cluster.add(spec);
  cluster.start(id);
  return { cluster, id, where: () => [cluster.state(id), cluster.task(id).attempt] };
}

test('a restarted controller waits 45 s for its workers before it marks attempts lost', () => {
  for (const spec of [{}, { replace_after_ms: 1000 }]) {
    const { cluster, where } = runningOn(['a'], spec);
    cluster.restart(3_600_000);
    cluster.join('witness', { cpus: 0 });
    cluster.advanceWith(['witness'], 44_999);
    assert.deepEqual(where(), ['running', 1]);
    cluster.advance(1);
    assert.deepEqual(where(), ['queued', 1]);
  }
});

test('a restarted controller waits 55 s for exclusive attempts, and indefinitely with wait', () => {
  const exclusive = runningOn(['a'], { on_disconnect: 'exclusive' });
  exclusive.cluster.restart();
  exclusive.cluster.advance(54_999);
  assert.deepEqual(exclusive.where(), ['running', 1]);
  exclusive.cluster.advance(1);
  assert.deepEqual(exclusive.where(), ['queued', 1]);
  const wait = runningOn(['a'], { on_disconnect: 'wait' });
  wait.cluster.restart();
  wait.cluster.advance(3_600_000);
  assert.deepEqual(wait.where(), ['running', 1]);
});

test('the stored role of an attempt decides whether it has the rights of an admin', () => {
  const cluster = new TestCluster();
  cluster.join('a', { features: ['image'], isolationLevels: ['sandbox', 'container'] });
  const id = cluster.add({ image: 'app' });
  cluster.start(id);
  const { assignedRole, ...record } = cluster.task(id);
  assert.equal(assignedRole, 'submitter');
  const verdicts = ([{ assignedRole }, { assignedRole: 'admin' }] as const).map((stored) => {
    cluster.stored.set(id, { ...record, ...stored });
    cluster.restart();
    return cluster.dispatcher.view.rightsOf(id).isAdmin;
  });
  assert.deepEqual(verdicts, [false, true]);
});

test('running and queued tasks continue after a restart', () => {
  const { cluster, id, where } = runningOn(['a']);
  const second = cluster.add({ resources: { cpus: 4 } });
  cluster.restart(10_000);
  assert.equal(cluster.reserved('a'), 1000);
  assert.equal(cluster.state(second), 'queued');
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(where(), ['running', 1]);
  cluster.end(id);
  assert.deepEqual(where(), ['completed', 1]);
  assert.equal(cluster.state(second), 'assigned');
});

test('the assignment time of an attempt survives a restart', () => {
  const cluster = new TestCluster();
  const id = cluster.add();
  cluster.advance(60_000);
  cluster.join('a');
  const assignedAt = cluster.at.wallMs;
  assert.equal(cluster.state(id), 'assigned');
  cluster.restart(10_000);
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  cluster.end(id);
  assert.equal(cluster.attempts.at(-1)?.assignedAt, assignedAt);
});

test('a backoff continues after a restart', () => {
  const { cluster, id } = runningOn(['a'], { max_retries: 2, retry_delay_ms: 100_000 });
  cluster.end(id, 'failed');
  cluster.restart(30_000);
  cluster.register('a');
  cluster.advanceWith(['a'], 69_999);
  assert.equal(cluster.state(id), 'pending');
  cluster.advance(1);
  assert.equal(cluster.state(id), 'assigned');
});

test('a backoff stored while the clock was ahead is capped after a restart', () => {
  const kinds = [
    [{ max_retries: 2, retry_delay_ms: 5000 }, ['failed'], 5000],
    [{}, ['lost', 'lost'], 2000],
    [{ lifetime: 'service' }, ['failed'], 1000],
  ] as const;
  for (const [spec, ends, waitMs] of kinds) {
    const { cluster, id } = runningOn(['a'], spec);
    for (const end of ends) cluster.end(id, end);
    cluster.stored.set(id, { ...cluster.task(id), notBefore: cluster.at.wallMs + 86_400_000 });
    cluster.restart();
    cluster.register('a');
    cluster.advanceWith(['a'], waitMs - 1);
    assert.equal(cluster.state(id), 'pending');
    cluster.advance(1);
    assert.equal(cluster.state(id), 'assigned');
  }
});

test('attempts on a removed node are lost at the restart, and exclusive ones after 55 s', () => {
  for (const spec of [{}, { on_disconnect: 'exclusive' } as const]) {
    const { cluster, where } = runningOn(['a', 'b'], spec);
    cluster.enrolledNodes.delete('a');
    cluster.restart();
    cluster.advance(spec.on_disconnect ? 54_999 : 0);
    assert.deepEqual(where(), [spec.on_disconnect ? 'running' : 'queued', 1]);
    cluster.advance(1);
    assert.deepEqual(where(), ['queued', 1]);
    assert.equal(cluster.dispatcher.view.node('a'), undefined);
  }
});

test('an attempt assigned before a restart has its assignment time in the history', () => {
  const { cluster, id } = runningOn(['a']);
  const startedAt = cluster.task(id).startedAt;
  cluster.restart(5000);
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  cluster.end(id);
  assert.equal(cluster.attempts[0]?.assignedAt, startedAt);
});

test('the submissions of a failed commit are discarded', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.submit();
  cluster.failCommit();
  assert.equal(cluster.dispatcher.view.task(id), undefined);
  assert.equal(cluster.dispatcher.view.activeCount, 0);
  assert.equal(cluster.reserved('a'), 0);
  assert.deepEqual(cluster.sent(), []);
  assert.equal(cluster.stored.size, 0);
  const next = cluster.add({ resources: { cpus: 4 } });
  assert.equal(cluster.state(next), 'assigned');
});

test('the other changes of a failed commit are included once in the next batch', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const done = cluster.add();
  const cancelled = cluster.add({ requirements: { tags: ['none'] } });
  cluster.sent();
  const data = { task_id: done, attempt: 1, status: 'completed', execution_time: 0 } as const;
  const result = { exit_code: 0, execution_ms: 0 };
  const batches = [];
  cluster.handle({ type: 'cancel', taskId: cancelled, reason: 'x' });
  cluster.handle({
    type: 'message',
    nodeId: 'a',
    session: 1,
    message: {
      message_type: 'task_result',
      sender_id: 'a',
      target_id: 'c',
      message_id: 'r',
      timestamp: '',
      data: { ...data, result },
    },
  });
  for (let round = 0; round < 3; round++) {
    const batch = cluster.dispatcher.drain(cluster.at);
    batches.push(batch);
    cluster.dispatcher.requeueBatch(batch);
  }
  assert.deepEqual(batches[0], batches[1]);
  assert.deepEqual(batches[1], batches[2]);
  assert.deepEqual(cluster.sent(), ['a: ack r']);
  assert.deepEqual([cluster.state(done), cluster.state(cancelled)], ['completed', 'cancelled']);
  assert.equal(cluster.attempts.length, 1);
  assert.deepEqual(cluster.sent(), []);
});

test('changes to a submission during a failed commit leave no trace', () => {
  const changes: readonly ((cluster: TestCluster, id: string) => void)[] = [
    (cluster, id) => cluster.handle({ type: 'cancel', taskId: id, reason: 'x' }),
    (cluster) => cluster.handle({ type: 'remove', nodeId: 'a' }),
    (cluster) => cluster.handle({ type: 'disconnect', nodeId: 'a', session: 1 }),
    (cluster) => cluster.advance(0),
  ];
  for (const change of changes) {
    const cluster = new TestCluster();
    cluster.join('a');
    const id = cluster.submit();
    const batch = cluster.dispatcher.drain(cluster.at);
    change(cluster, id);
    cluster.dispatcher.requeueBatch(batch);
    assert.deepEqual(
      cluster.sent().filter((sent) => sent.includes('assign')),
      [],
    );
    assert.equal(cluster.stored.size, 0);
    assert.deepEqual(cluster.attempts, []);
    assert.equal(cluster.dispatcher.view.activeCount, 0);
    assert.equal(cluster.reserved('a') ?? 0, 0);
  }
});

test('an assignment that is abandoned during its commit is not sent', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.submit();
  const { sends } = cluster.dispatcher.drain(cluster.at);
  assert.deepEqual(
    sends.map((send) => cluster.dispatcher.isCurrent(send)),
    [true],
  );
  cluster.handle({ type: 'remove', nodeId: 'a' });
  assert.deepEqual(
    sends.map((send) => cluster.dispatcher.isCurrent(send)),
    [false],
  );
});

test('a discarded record is not modified after a failed commit', () => {
  const cluster = new TestCluster();
  const record = newRecord('01aaaaaaaaaaaaaaaaaa');
  cluster.handle({ type: 'submit', tasks: [record] });
  cluster.failCommit();
  cluster.join('a');
  assert.equal(record.attempt, 0);
  assert.equal(record.nodeId, null);
});

test('a node that has not reconnected since a restart is explained only as offline', () => {
  const cluster = new TestCluster();
  for (const id of ['a', 'b']) cluster.join(id);
  cluster.restart();
  const why = (node?: string) => {
    const spec = { command: ['x'], ...(node !== undefined && { requirements: { node } }) };
    return cluster.dispatcher.view.explain(cluster.at.wallMs, spec).summary;
  };
  assert.equal(why(), 'name-a, name-b are offline');
  assert.equal(why('name-a'), 'name-a is offline');
  cluster.register('b');
  cluster.add({ resources: { cpus: 4 } });
  assert.match(why(), /^name-a is offline; all 4 CPUs of name-b are reserved/);
});
