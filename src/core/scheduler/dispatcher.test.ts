/** Tests of the basic task life cycle in the dispatcher: assignment, results and retries. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failure, newRecord, success, TestCluster } from './testing/cluster.ts';

test('a task is stored, assigned, runs and completes', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.submit();
  assert.equal(cluster.dispatcher.view.task(id)?.state, 'queued');
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/1`]);
  assert.equal(cluster.state(id), 'assigned');
  cluster.accept(id);
  assert.equal(cluster.state(id), 'assigned');
  cluster.start(id);
  assert.equal(cluster.state(id), 'running');
  assert.equal(cluster.task(id).startedAt, cluster.at.wallMs);
  cluster.nowMs += 500;
  const stdout = { size_bytes: 2, tail_base64: 'aGk=' };
  cluster.end(id, 'completed', { ...success, execution_ms: 500, stdout });
  assert.deepEqual(cluster.sent(), [`a: ack ${id}/1/result`]);
  const task = cluster.task(id);
  assert.deepEqual([task.state, task.nodeId, task.attempt], ['completed', 'a', 1]);
  assert.equal(task.endedAt, cluster.at.wallMs);
  assert.equal(task.outcome?.stdout?.tail_base64, 'aGk=');
  assert.equal(cluster.dispatcher.view.activeCount, 0);
  assert.equal(cluster.reserved('a'), 0);
});

test('the output of the final attempt is stored in the task, not in the attempt history', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add({ max_retries: 1 });
  const outputs = [{ path: 'out', sha256: 'a'.repeat(64), size_bytes: 1 }];
  const outcome = { ...failure, stdout: { size_bytes: 2, tail_base64: 'aGk=' }, outputs };
  cluster.end(id, 'failed', outcome);
  // The output is dropped, because hundreds of thousands of tasks may wait in memory for a retry.
  assert.deepEqual([cluster.state(id), cluster.task(id).outcome], ['pending', failure]);
  cluster.advance(1000);
  cluster.end(id, 'failed', outcome);
  const [first, last] = cluster.attempts;
  assert.equal(first?.outcome?.stdout?.tail_base64, 'aGk=');
  assert.equal(last?.outcome?.exit_code, 1);
  assert.equal(last?.outcome?.stdout, undefined);
  assert.equal(cluster.task(id).outcome?.stdout?.tail_base64, 'aGk=');
});

test('a result may arrive before the start report', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.nowMs += 1000;
  cluster.end(id, 'completed', { ...success, execution_ms: 400.7 });
  assert.equal(cluster.state(id), 'completed');
  assert.equal(cluster.task(id).startedAt, cluster.at.wallMs - 401);
});

test('the end time of a task is when its attempt ended, not when the result arrived', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.start(id);
  const startedAt = cluster.at.wallMs;
  cluster.disconnect('a');
  cluster.restart(20_000);
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'ended' }] });
  cluster.end(id, 'completed', { ...success, execution_ms: 3000 });
  assert.equal(cluster.task(id).endedAt, startedAt + 3000);
  assert.equal(cluster.attempts.at(-1)?.endedAt, startedAt + 3000);
});

test('a task keeps its outcome until the next attempt', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add({ max_retries: 1 });
  cluster.end(id, 'failed');
  assert.equal(cluster.task(id).outcome?.exit_code, 1);
  cluster.advance(1000);
  assert.deepEqual([cluster.state(id), cluster.task(id).outcome], ['assigned', null]);
});

test('previousAttemptEnd describes how the previous attempt ended', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = 'web-1';
  const task = {
    ...newRecord(id, { lifetime: 'service' }),
    group: { kind: 'service', id: 'web', generation: 1 } as const,
  };
  cluster.handle({ type: 'submit', tasks: [task] });
  cluster.commit();
  const previousAttemptEnd = () =>
    [...cluster.dispatcher.view.tasksInGroup('web')][0]?.previousAttemptEnd;
  assert.equal(previousAttemptEnd(), null);
  const stderr = { size_bytes: 8, tail_base64: Buffer.from('a\nno db\n').toString('base64') };
  cluster.end(id, 'failed', { ...failure, stderr });
  cluster.advance(1000);
  assert.deepEqual([cluster.state(id), cluster.task(id).reason], ['assigned', null]);
  assert.equal(previousAttemptEnd(), 'the process exited with status 1: no db');
  cluster.reject(id, 'there is no such image');
  cluster.advance(10_000);
  assert.equal(previousAttemptEnd(), 'there is no such image');
});

test('a false execution time cannot put the start before the assignment', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  const assignedAt = cluster.at.wallMs;
  cluster.nowMs += 50;
  cluster.end(id, 'completed', { ...success, execution_ms: 1e300 });
  assert.equal(cluster.task(id).startedAt, assignedAt);
});

test('a duplicate result is acknowledged and ignored', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.end(id);
  cluster.sent();
  cluster.end(id, 'failed');
  assert.deepEqual(cluster.sent(), [`a: ack ${id}/1/result`]);
  assert.equal(cluster.state(id), 'completed');
  assert.equal(cluster.attempts.length, 1);
});

test('a result for an older attempt or from another node is ignored', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.join('b');
  const id = cluster.add({ max_retries: 1 });
  cluster.end(id, 'failed');
  cluster.advance(1000);
  assert.equal(cluster.task(id).attempt, 2);
  const data = { task_id: id, status: 'completed', execution_time: 1, result: success } as const;
  cluster.receiveFrom('a', { message_type: 'task_result', data: { ...data, attempt: 1 } });
  const other = cluster.task(id).nodeId === 'a' ? 'b' : 'a';
  cluster.receiveFrom(other, { message_type: 'task_result', data: { ...data, attempt: 2 } });
  assert.equal(cluster.state(id), 'assigned');
  cluster.receiveFrom(other, {
    message_type: 'task_progress',
    data: { task_id: id, attempt: 2, started_at: 1 },
  });
  assert.equal(cluster.state(id), 'assigned');
  assert.ok(cluster.sent().includes(`${other}: stale SIGTERM ${id}/2`));
});

test('a failed attempt is retried with exponential backoff up to max_retries', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add({ max_retries: 3, retry_delay_ms: 2000 });
  for (const waitMs of [2000, 4000, 8000]) {
    cluster.end(id, 'failed');
    assert.equal(cluster.state(id), 'pending');
    assert.equal(cluster.task(id).notBefore, cluster.at.wallMs + waitMs);
    assert.equal(cluster.reserved('a'), 0);
    cluster.advance(waitMs - 1);
    assert.equal(cluster.state(id), 'pending');
    cluster.advance(1);
    assert.equal(cluster.state(id), 'assigned');
    assert.equal(cluster.task(id).notBefore, null);
    cluster.heartbeat('a');
  }
  cluster.end(id, 'failed');
  const task = cluster.task(id);
  assert.deepEqual([task.state, task.attempt, task.retries], ['failed', 4, 3]);
  assert.deepEqual(
    cluster.attempts.map(({ attempt, state }) => [attempt, state]),
    [
      [1, 'failed'],
      [2, 'failed'],
      [3, 'failed'],
      [4, 'failed'],
    ],
  );
});

test('a rejected attempt backs off, does not count as a retry, and is placed again', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add({ retry_delay_ms: 0 });
  cluster.reject(id, 'not enough free CPUs');
  const task = cluster.task(id);
  assert.deepEqual([task.state, task.retries, task.losses], ['pending', 0, 1]);
  assert.equal(task.reason, 'not enough free CPUs');
  cluster.advance(1000);
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['assigned', 2]);
});

test('an assignment that the node could not parse counts as rejected', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  const data = {
    original_message_id: `${id}/1/assign`,
    code: 'BAD_MESSAGE',
    message: 'unreadable',
  };
  cluster.receiveFrom('a', { message_type: 'error', data: { ...data, original_message_id: 'x' } });
  cluster.receiveFrom('a', { message_type: 'error', data: { code: 'X', message: '' } });
  assert.equal(cluster.state(id), 'assigned');
  cluster.receiveFrom('a', { message_type: 'error', data });
  assert.equal(cluster.state(id), 'pending');
  assert.equal(cluster.attempts[0]?.state, 'rejected');
});

test('the 21st lost or rejected attempt fails the task with a reason', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  for (let losses = 1; losses <= 20; losses++) {
    cluster.reject(id, 'never');
    assert.equal(cluster.task(id).losses, losses);
    cluster.advanceWith(['a'], 3_600_000);
  }
  assert.equal(cluster.task(id).attempt, 21);
  cluster.reject(id, 'never');
  assert.equal(cluster.state(id), 'failed');
  assert.equal(cluster.task(id).reason, 'not retried after 21 lost or rejected attempts: never');
});

test('an assignment that was not accepted is sent again every ten seconds', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.sent();
  cluster.advanceWith(['a'], 9000);
  assert.ok(!cluster.sent().includes(`a: assign ${id}/1`));
  cluster.advanceWith(['a'], 1000);
  assert.ok(cluster.sent().includes(`a: assign ${id}/1`));
  cluster.accept(id);
  cluster.advanceWith(['a'], 30_000);
  assert.ok(!cluster.sent().includes(`a: assign ${id}/1`));
});

test('heartbeats are acknowledged without waiting for a commit', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.handle({
    type: 'message',
    nodeId: 'a',
    session: 1,
    message: {
      message_type: 'heartbeat',
      sender_id: 'a',
      target_id: 'c',
      message_id: 'beat-1',
      timestamp: '',
      data: { system_metrics: {}, status: 'online', active_tasks: 0, last_activity: null },
    },
  });
  const { immediateSends, sends } = cluster.dispatcher.drain(cluster.at);
  assert.deepEqual(sends, []);
  assert.deepEqual(
    immediateSends.map(({ draft }) => draft.reply_to),
    ['beat-1'],
  );
});

test('the current record is readable while the task is active', () => {
  const cluster = new TestCluster();
  const id = cluster.submit({ name: 'x' });
  assert.deepEqual(
    [...cluster.dispatcher.view.activeTasks()].map((task) => task.id),
    [id],
  );
  assert.equal(cluster.dispatcher.view.activeCount, 1);
  assert.equal(cluster.dispatcher.wakeAt(), null);
});
