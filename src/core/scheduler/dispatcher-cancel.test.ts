/** Tests of task cancellation in the dispatcher. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failure, TestCluster } from './testing/cluster.ts';

function placed() {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add({ max_retries: 3 });
  cluster.sent();
  return { cluster, id };
}

test('a queued task is cancelled at once and never placed', () => {
  const cluster = new TestCluster();
  const id = cluster.add();
  cluster.cancel(id);
  assert.deepEqual([cluster.state(id), cluster.task(id).reason], ['cancelled', 'by a test']);
  cluster.join('a');
  assert.deepEqual(cluster.sent(), []);
});

test('a task in backoff is cancelled immediately and not requeued', () => {
  const { cluster, id } = placed();
  cluster.end(id, 'failed');
  cluster.cancel(id);
  assert.equal(cluster.state(id), 'cancelled');
  assert.equal(cluster.task(id).notBefore, null);
  cluster.advance(3_600_000);
  assert.equal(cluster.state(id), 'cancelled');
});

test('cancelling a placed task signals the attempt and waits for its result', () => {
  for (const isStarted of [false, true]) {
    const { cluster, id } = placed();
    if (isStarted) cluster.start(id);
    cluster.cancel(id);
    assert.deepEqual(cluster.sent(), [`a: SIGTERM ${id}/1`]);
    assert.equal(cluster.task(id).cancelReason, 'by a test');
    assert.equal(cluster.state(id), isStarted ? 'running' : 'assigned');
    cluster.end(id, 'cancelled', { ...failure, reason: 'cancelled' });
    assert.deepEqual([cluster.state(id), cluster.task(id).reason], ['cancelled', 'by a test']);
  }
});

test('a cancel request is stored without notifying watchers', () => {
  const { cluster, id } = placed();
  cluster.start(id);
  cluster.handle({ type: 'cancel', taskId: id, reason: 'by a test' });
  const { updates, changed } = cluster.commit();
  assert.deepEqual([updates.length, changed], [1, []]);
});

test('an attempt that succeeds before the cancel arrives completes the task', () => {
  const { cluster, id } = placed();
  cluster.cancel(id);
  cluster.end(id, 'completed');
  assert.equal(cluster.state(id), 'completed');
});

test('a cancelled task is not retried after a failure, timeout, loss or rejection', () => {
  for (const status of ['failed', 'timeout', 'lost', 'rejected'] as const) {
    const { cluster, id } = placed();
    cluster.cancel(id);
    if (status === 'rejected') cluster.reject(id);
    else cluster.end(id, status);
    assert.equal(cluster.state(id), 'cancelled', status);
    assert.equal(cluster.dispatcher.view.activeCount, 0);
  }
});

test('every cancel is sent, and the first reason is kept', () => {
  const { cluster, id } = placed();
  cluster.cancel(id);
  cluster.handle({ type: 'cancel', taskId: id, reason: 'another', signal: 'SIGKILL' });
  assert.deepEqual(cluster.sent(), [`a: SIGTERM ${id}/1`, `a: SIGKILL ${id}/1`]);
  assert.equal(cluster.task(id).cancelReason, 'by a test');
});

test('a cancel for a disconnected node is sent when it reconnects', () => {
  const { cluster, id } = placed();
  cluster.disconnect('a');
  cluster.cancel(id);
  assert.deepEqual(cluster.sent(), []);
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), [`a: SIGTERM ${id}/1`]);
});

test('a cancel survives a controller restart', () => {
  const { cluster, id } = placed();
  cluster.disconnect('a');
  cluster.cancel(id);
  cluster.restart();
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.ok(cluster.sent().includes(`a: SIGTERM ${id}/1`));
  cluster.end(id, 'cancelled');
  assert.equal(cluster.task(id).reason, 'by a test');
});

test('a finished or unknown task cannot be cancelled', () => {
  const { cluster, id } = placed();
  cluster.end(id);
  cluster.cancel(id);
  cluster.cancel('unknown');
  assert.equal(cluster.state(id), 'completed');
});
