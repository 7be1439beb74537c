/** Tests the dispatcher's decisions for multi-node jobs. tests/sim covers starvation and faults. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { newRecord, TestCluster } from './testing/cluster.ts';
import { notStarted, packagesFailed } from './testing/household.ts';

const features = ['nodes', 'preemptible', 'restart', 'step_key'];

function startJob(spec: Partial<TaskSpec> = {}, prepare?: (cluster: TestCluster) => void) {
  const cluster = new TestCluster();
  for (const id of ['a', 'b']) cluster.join(id, { cpus: 1, features });
  prepare?.(cluster);
  const tasks = [0, 1].map((index) => ({
    ...newRecord(`r${index}`, { nodes: 2, ...spec }),
    group: { kind: 'array' as const, id: 'g1', generation: 0, index },
  }));
  cluster.handle({ type: 'submit', tasks });
  cluster.sent();
  const states = () => tasks.map(({ id }) => `${cluster.state(id)} ${cluster.task(id).attempt}`);
  return { cluster, states };
}

test('only the rank that fails first ends as failed', () => {
  const { cluster, states } = startJob();
  cluster.end('r1', 'failed');
  assert.ok(cluster.sent().includes('a: SIGTERM r0/1'));
  cluster.end('r0', 'failed');
  assert.deepEqual(states(), ['cancelled 1', 'failed 1']);
  assert.equal(cluster.task('r0').reason, 'stopped because rank 1 failed');
});

const withThirdNode = (cluster: TestCluster) => cluster.join('c', { cpus: 1, features });

test('a job is placed again without a node that cannot prepare a rank, while enough remain', () => {
  const { cluster, states } = startJob({ restart: 'no' }, withThirdNode);
  const nodes = () => ['r0', 'r1'].map((id) => cluster.task(id).nodeId);
  assert.deepEqual(nodes(), ['a', 'b']);
  cluster.end('r1', 'failed', packagesFailed);
  cluster.end('r0', 'cancelled');
  assert.deepEqual([...states(), ...nodes()], ['assigned 2', 'assigned 2', 'a', 'c']);
  cluster.end('r0', 'failed', packagesFailed);
  cluster.end('r1', 'cancelled');
  assert.deepEqual(states(), ['failed 2', 'cancelled 2']);
  assert.equal(cluster.task('r0').reason, `${packagesFailed.reason} (tried name-a, name-b)`);
});

test('a retry uses the node that could not prepare a rank if the job needs it', () => {
  const { cluster, states } = startJob({ max_retries: 1 });
  cluster.end('r1', 'failed', packagesFailed);
  cluster.end('r0', 'cancelled');
  cluster.advance(1000);
  assert.deepEqual([...states(), cluster.task('r1').retries], ['assigned 2', 'assigned 2', 1]);
});

test('a job does not move if the command of another rank may have run', () => {
  const { cluster, states } = startJob({}, withThirdNode);
  cluster.end('r1', 'failed', notStarted);
  cluster.end('r0', 'cancelled');
  assert.deepEqual(states(), ['cancelled 1', 'failed 1']);
});

test('a rank that fails because its peer was reclaimed uses up no retry', () => {
  const { cluster, states } = startJob();
  cluster.end('r0', 'failed');
  cluster.end('r1', 'returned');
  assert.deepEqual(states(), ['assigned 2', 'assigned 2']);
});

test('a job that may not restart fails when a rank is interrupted', () => {
  const { cluster, states } = startJob({ restart: 'no' });
  cluster.end('r0', 'failed');
  cluster.end('r1', 'returned');
  assert.deepEqual(states(), ['cancelled 1', 'failed 1']);
});

test('a new controller stops the remaining ranks of a job that has failed', () => {
  const { cluster, states } = startJob();
  cluster.end('r1', 'failed');
  cluster.restart();
  cluster.sent();
  cluster.register('a', { features, attempts: [{ task_id: 'r0', attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), ['a: SIGTERM r0/1']);
  cluster.end('r0', 'cancelled');
  assert.deepEqual(states(), ['cancelled 1', 'failed 1']);
});

test('preemption stops all ranks at once, and queues the job again', () => {
  const { cluster, states } = startJob({ preemptible: true });
  const urgent = cluster.add({ priority: 'urgent' });
  assert.deepEqual(cluster.sent().toSorted(), ['a: preempt r0/1', 'b: preempt r1/1']);
  for (const id of ['r0', 'r1']) cluster.end(id, 'preempted');
  assert.deepEqual([cluster.state(urgent), ...states()], ['assigned', 'queued 1', 'queued 1']);
  cluster.end(urgent);
  assert.deepEqual(states(), ['assigned 2', 'assigned 2']);
});

test('all ranks count towards a quota', () => {
  const limits = new Map([['local', { name: 'ann', weight: 1, maxRunning: null, maxCpus: 1 }]]);
  const { cluster, states } = startJob({}, (it) => it.handle({ type: 'limits', limits }));
  assert.deepEqual(states(), ['queued 0', 'queued 0']);
  const problem = cluster.dispatcher.view.exceededQuota(cluster.task('r0').spec, 'local');
  assert.equal(problem, 'ann has a quota of 1 CPU, but the task reserves 2');
});
