import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failure, TestCluster } from '../../testing/cluster.ts';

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

test('a task that backs off is cancelled at once and does not come back', () => {
  const { cluster, id } = placed();
  cluster.end(id, 'failed');
  cluster.cancel(id);
  assert.equal(cluster.state(id), 'cancelled');
  assert.equal(cluster.task(id).notBefore, null);
  cluster.advance(3_600_000);
  assert.equal(cluster.state(id), 'cancelled');
});

test('an assigned or running attempt is told to end, and its result decides', () => {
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

test('that a running task is to be cancelled is stored, and told once it is', () => {
  const { cluster, id } = placed();
  cluster.start(id);
  cluster.handle({ type: 'cancel', taskId: id, reason: 'by a test' });
  const { updates, changed } = cluster.commit();
  assert.deepEqual([updates.length, changed], [1, []]);
});

test('an attempt that succeeded before the cancel reached it has completed', () => {
  const { cluster, id } = placed();
  cluster.cancel(id);
  cluster.end(id, 'completed');
  assert.equal(cluster.state(id), 'completed');
});

test('a cancelled attempt that fails, times out, is lost or rejected is not tried again', () => {
  for (const status of ['failed', 'timeout', 'lost', 'rejected'] as const) {
    const { cluster, id } = placed();
    cluster.cancel(id);
    if (status === 'rejected') cluster.reject(id);
    else cluster.end(id, status);
    assert.equal(cluster.state(id), 'cancelled', status);
    assert.equal(cluster.dispatcher.activeCount, 0);
  }
});

test('the first who cancels is named, every cancel is sent', () => {
  const { cluster, id } = placed();
  cluster.cancel(id);
  cluster.handle({ type: 'cancel', taskId: id, reason: 'another', signal: 'SIGKILL' });
  assert.deepEqual(cluster.sent(), [`a: SIGTERM ${id}/1`, `a: SIGKILL ${id}/1`]);
  assert.equal(cluster.task(id).cancelReason, 'by a test');
});

test('a cancel that its node could not hear is sent when the node comes back', () => {
  const { cluster, id } = placed();
  cluster.disconnect('a');
  cluster.cancel(id);
  assert.deepEqual(cluster.sent(), []);
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), [`a: SIGTERM ${id}/1`]);
});

test('a cancel outlives a restart of the controller', () => {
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
