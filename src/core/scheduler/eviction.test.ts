/** Tests how the dispatcher stops an exclusive attempt whose node loses trust. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultTiming } from '../../domain/tasks/timing.ts';
import { TestCluster } from './testing/cluster.ts';

function runExclusiveTask() {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add({ on_disconnect: 'exclusive' });
  cluster.start(id);
  const setTrust = (isTrusted: boolean) => {
    const node = { id: 'a', name: 'a', draining: false, isUntrusted: !isTrusted };
    cluster.handle({ type: 'enrolled', node });
  };
  return { cluster, id, setTrust };
}

test('an evicted attempt is replaced even if its node is trusted again before the lease expires', () => {
  const { cluster, id, setTrust } = runExclusiveTask();
  setTrust(false);
  cluster.commit();
  setTrust(true);
  cluster.advanceWith(['a'], defaultTiming.leaseMs + defaultTiming.exclusiveMarginMs + 5000);
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['assigned', 2]);
  cluster.end(id);
  assert.equal(cluster.state(id), 'completed');
});

test('an evicted attempt is killed without waiting for a commit', () => {
  const { cluster, id, setTrust } = runExclusiveTask();
  setTrust(false);
  const data = { task_id: id, attempt: 1, signal: 'SIGKILL', stale: true };
  assert.deepEqual(
    cluster.commit().immediateSends.map(({ draft }) => draft),
    [{ message_type: 'task_cancel', data }],
  );
});
