/** Tests that outages do not stop work which is still running. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { TestCluster } from './testing/cluster.ts';

/** A running task on node a. Node b stays in contact, but has no CPUs unless `cpusOfB` is set. */
function running(spec: Partial<TaskSpec> = {}, cpusOfB = 0) {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add(spec);
  cluster.start(id);
  cluster.join('b', { cpus: cpusOfB });
  cluster.sent();
  return {
    cluster,
    id,
    where: () => [cluster.state(id), cluster.task(id).nodeId, cluster.task(id).attempt],
    attempts: [{ task_id: id, attempt: 1, state: 'running' as const }],
    cancels: () => cluster.sent().filter((line) => line.includes('SIG')),
  };
}

test('a lost attempt whose successor is only queued is adopted again, also after a restart', () => {
  for (const isRestarted of [false, true]) {
    const { cluster, id, where, attempts, cancels } = running();
    const { startedAt } = cluster.task(id);
    cluster.disconnect('a');
    cluster.advanceWith(['b'], 60_000);
    assert.deepEqual(where(), ['queued', 'a', 1]);
    if (isRestarted) cluster.restart();
    cluster.register('a', { attempts });
    assert.deepEqual(where(), ['running', 'a', 1]);
    const { losses, reason, startedAt: startedAtNow } = cluster.task(id);
    assert.deepEqual([losses, reason, startedAtNow], [0, null, startedAt]);
    assert.deepEqual([cluster.reserved('a'), cancels()], [1000, []]);
    cluster.end(id);
    assert.deepEqual(where(), ['completed', 'a', 1]);
  }
});

test('a lost attempt is adopted again when its silent link becomes active', () => {
  const { cluster, where, cancels } = running();
  cluster.advanceWith(['b'], 60_000);
  assert.deepEqual(where(), ['queued', 'a', 1]);
  cluster.advanceWith(['a', 'b'], 60_000);
  assert.deepEqual([where(), cancels()], [['running', 'a', 1], []]);
});

test('an attempt that was replaced or cancelled during an outage gets SIGTERM', () => {
  for (const isCancelled of [false, true]) {
    const { cluster, id, cancels } = running({}, isCancelled ? 0 : 4);
    cluster.advanceWith(['b'], 60_000);
    if (isCancelled) cluster.cancel(id);
    cluster.heartbeat('a');
    assert.deepEqual(cancels(), [`a: stale SIGTERM ${id}/1`]);
  }
});

test('a lost exclusive attempt is adopted again only to accept its result', () => {
  for (const state of ['running', 'ended'] as const) {
    const { cluster, id, where } = running({ on_disconnect: 'exclusive' });
    cluster.disconnect('a');
    cluster.advanceWith(['b'], 60_000);
    cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state }] });
    assert.deepEqual(where(), state === 'ended' ? ['running', 'a', 1] : ['assigned', 'a', 2]);
  }
});

test('another node cannot claim a lost attempt', () => {
  const { cluster, id, where, attempts, cancels } = running();
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 60_000);
  cluster.register('b', { cpus: 0, attempts });
  assert.deepEqual([where(), cancels()], [['queued', 'a', 1], [`b: stale SIGTERM ${id}/1`]]);
});

test('a task that names its node waits until the node returns, is removed or it is cancelled', () => {
  for (const end of ['returns', 'removed', 'cancelled'] as const) {
    const { cluster, id, attempts } = running({ requirements: { node: 'name-a' } }, 4);
    cluster.disconnect('a');
    cluster.advanceWith(['b'], 3_600_000);
    const status = () => [cluster.state(id), cluster.task(id).reason];
    assert.deepEqual(status(), ['running', 'node name-a is not responding']);
    if (end === 'returns') cluster.register('a', { attempts });
    else if (end === 'removed') cluster.handle({ type: 'remove', nodeId: 'a' });
    else cluster.cancel(id);
    cluster.advance(0);
    cluster.commit();
    const expected = {
      returns: ['running', null],
      removed: ['queued', 'node name-a was removed from the cluster'],
      cancelled: ['cancelled', 'by a test'],
    };
    assert.deepEqual(status(), expected[end]);
  }
});

test('a controller without contact waits two minutes before it marks attempts lost', () => {
  const { cluster, where } = running();
  cluster.advance(119_999);
  assert.deepEqual(where(), ['running', 'a', 1]);
  cluster.advance(1);
  assert.deepEqual(where(), ['queued', 'a', 1]);
});

test('when contact returns, the other nodes get 45 s to reconnect', () => {
  const { cluster, where } = running({}, 4);
  cluster.advance(60_000);
  cluster.heartbeat('b');
  cluster.advanceWith(['b'], 44_999);
  assert.deepEqual(where(), ['running', 'a', 1]);
  cluster.advance(1);
  assert.deepEqual(where(), ['assigned', 'b', 2]);
});

test('an attempt that is newer than the store keeps running, unless it is exclusive', () => {
  for (const policy of ['reschedule', 'exclusive'] as const) {
    const { cluster, id, cancels } = running({ on_disconnect: policy });
    cluster.register('b', { attempts: [{ task_id: id, attempt: 2, state: 'running' }] });
    assert.deepEqual(cancels(), policy === 'exclusive' ? [`b: stale SIGTERM ${id}/2`] : []);
  }
});

test('of two machines, the controller’s takes over a young job as soon as the lease expires', () => {
  const isMoved = (spec: Partial<TaskSpec>, { ranMs = 0, cpus = 4, hasThird = false } = {}) => {
    const cluster = new TestCluster('own');
    const features = ['restart'];
    cluster.join('laptop', { features });
    const id = cluster.add(spec);
    cluster.start(id);
    cluster.advanceWith(['laptop'], ranMs);
    cluster.join('own', { cpus, features });
    if (hasThird) cluster.join('pi');
    cluster.advanceWith(['own'], 35_000);
    return cluster.state(id) !== 'running';
  };
  assert.ok(isMoved({}));
  assert.ok(!isMoved({}, { ranMs: 600_000 }));
  assert.ok(!isMoved({}, { cpus: 0 }));
  assert.ok(!isMoved({}, { hasThird: true }));
  assert.ok(!isMoved({ restart: 'no' }));
  assert.ok(!isMoved({ lifetime: 'service' }));
});
