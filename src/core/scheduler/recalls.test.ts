/** Tests the recall of attempts that a node is still preparing. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { networkFeatures } from '../../domain/runtimes/network-mode.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { defaultPolicy } from './placement/node-policy.ts';
import { type Registration, TestCluster } from './testing/cluster.ts';
import { desktop, givenBack, Household, pi, repeated } from './testing/household.ts';

const onWifi = { id: 'laptop', cpus: 2, downloadSeconds: 42 };
const film: Partial<TaskSpec> = {
  inputs: [{ path: 'film.mov', sha256: '0'.repeat(64), size_bytes: 2 ** 27 }],
};

/** A task on node `far`, which prepares it while the controller's node `own` is idle. */
function preparing(spec: Partial<TaskSpec>, far: Registration = {}, own: Registration = {}) {
  const cluster = new TestCluster('own');
  const features = ['setup', 'restart'];
  const policy = { ...defaultPolicy, network_features: [...networkFeatures] };
  cluster.join('far', { features, policy, speed: 1, ...far });
  const id = cluster.add(spec);
  assert.equal(cluster.state(id), 'assigned');
  cluster.accept(id);
  cluster.join('own', { features, policy, speed: 1, ...own });
  const isRecalled = (taskId = id) => {
    cluster.sent();
    cluster.advanceWith(['far', 'own'], 10_000);
    return cluster.sent().some((line) => line.includes(`recall ${taskId}`));
  };
  return { cluster, id, isRecalled };
}

test('a node with a slow link delays no batch, and each item moves at most once', () => {
  for (const count of [5, 8, 100]) {
    const household = new Household([desktop, onWifi, { ...onWifi, id: 'tablet' }]);
    const { seconds, failed, ids } = household.runBatch(repeated(count, 2));
    const alone = 2 * Math.ceil(count / 4);
    assert.ok(failed === 0 && seconds <= alone + 4, `${count} items took ${seconds} s`);
    assert.ok(ids.every((id) => household.task(id).attempt <= 2));
  }
});

test('nodes with similar links keep their attempts, and so does a much faster node', () => {
  for (const machines of [
    [
      { ...desktop, downloadSeconds: 30 },
      { ...onWifi, downloadSeconds: 42 },
    ],
    [pi, { ...desktop, downloadSeconds: 100 }],
  ]) {
    const household = new Household(machines);
    const { ids } = household.runBatch(repeated(41, 60));
    assert.ok(ids.every((id) => household.task(id).attempt === 1));
  }
});

test('a single task moves to the node that has its files, even if it may not run twice', () => {
  const { cluster, id, isRecalled } = preparing({ ...film, restart: 'no' });
  assert.ok(isRecalled());
  cluster.end(id, 'returned', givenBack);
  const { nodeId, retries, losses } = cluster.task(id);
  assert.deepEqual([nodeId, retries, losses], ['own', 0, 0]);
  assert.ok(!isRecalled());
});

test('a task stays if it has started, or if the other node is slower, full or unproven', () => {
  const started = preparing(film);
  started.cluster.start(started.id);
  assert.ok(!started.isRecalled());
  assert.ok(!preparing(film, {}, { speed: 0.2 }).isRecalled());
  assert.ok(!preparing(film, {}, { cpus: 0 }).isRecalled());
  assert.ok(!preparing({ ...film, setup: 'make' }).isRecalled());
});

test('a task is recalled during its setup command, but not after it', () => {
  for (const isPrepared of [false, true]) {
    const { cluster, id, isRecalled } = preparing({ setup: 'make' });
    const report = (data: object) =>
      cluster.receiveFrom('far', {
        message_type: 'task_progress',
        data: { task_id: id, attempt: 1, ...data },
      });
    report({ started_at: 0, is_preparing: true });
    cluster.end(cluster.add({ setup: 'make', requirements: { node: 'own' } }));
    if (isPrepared) report({ is_preparing: false });
    assert.equal(isRecalled(), !isPrepared);
  }
});
