/** Tests of preemption in the dispatcher. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { failure, type Registration, TestCluster } from './testing/cluster.ts';

const features = ['preemptible'];
const spot = (cpus: number): Partial<TaskSpec> => ({ preemptible: true, resources: { cpus } });
const urgent = (cpus: number): Partial<TaskSpec> => ({ priority: 'urgent', resources: { cpus } });

/** Starts the tasks on one node with four CPUs, one second apart. */
function running(specs: readonly Partial<TaskSpec>[], node: Registration = {}) {
  const cluster = new TestCluster();
  cluster.join('a', { features, ...node });
  const ids = specs.map((spec) => {
    const id = cluster.add(spec);
    cluster.advance(1000);
    cluster.start(id);
    return id;
  });
  cluster.sent();
  const preempted = () => {
    const sent = cluster.sent();
    return ids.filter((id) => sent.includes(`a: preempt ${id}/1`));
  };
  const why = (id: string) =>
    cluster.dispatcher.view.explain(cluster.at.wallMs, cluster.task(id).spec, cluster.task(id))
      .summary;
  return { cluster, ids, preempted, why };
}

test('a preempted task is queued again without using up a retry', () => {
  const {
    cluster,
    ids: [victim = ''],
    preempted,
    why,
  } = running([{ ...spot(4), name: 'train' }]);
  const plan = cluster.dispatcher.view.plan(0, { command: ['x'], ...urgent(4) }, 'local');
  assert.equal(plan.summary, 'the task preempts train (local) on name-a');
  assert.deepEqual(preempted(), []);
  const id = cluster.add(urgent(4));
  assert.deepEqual(preempted(), [victim]);
  assert.match(why(id), /starts on name-a after the preemption of train/);
  assert.match(cluster.task(victim).reason ?? '', /^being preempted by the urgent task/);
  // A restarted daemon reports the SIGTERM as a failure.
  cluster.end(victim, 'failed');
  const { state, retries, losses } = cluster.task(victim);
  assert.deepEqual([state, retries, losses, cluster.state(id)], ['queued', 0, 0, 'assigned']);
  assert.equal(cluster.attempts[0]?.state, 'preempted');
  assert.match(why(victim), /^preempted by the urgent task .*; all 4 CPUs/);
  cluster.end(id);
  assert.equal(cluster.task(victim).attempt, 2);
});

test('a requeued task runs again even if it exits before the signal, but only once', () => {
  const { cluster, ids, preempted } = running([{}]);
  const [id = ''] = ids;
  cluster.handle({ type: 'requeue', taskId: id, reason: 'requeued' });
  cluster.commit();
  assert.deepEqual(preempted(), ids);
  cluster.end(id);
  assert.deepEqual([cluster.task(id).attempt, cluster.task(id).retries], [2, 0]);
  cluster.end(id);
  assert.equal(cluster.state(id), 'completed');
});

test('nothing is preempted for a task that is not urgent, or that would still not fit', () => {
  const { cluster, ids, preempted } = running([spot(2), { resources: { cpus: 2 } }]);
  cluster.add({ priority: 'high' });
  cluster.add(urgent(4));
  assert.deepEqual(preempted(), []);
  cluster.end(ids[1] ?? '');
  assert.deepEqual(preempted(), [ids[0]]);
});

test('the fewest tasks are preempted, and of those the one with the lowest priority or latest start', () => {
  const cases: readonly [readonly Partial<TaskSpec>[], number, readonly number[]][] = [
    [[spot(2), spot(1), spot(1)], 2, [0]],
    [[spot(2), spot(1), spot(1)], 1, [2]],
    [[spot(2), spot(1), spot(1)], 3, [0, 2]],
    [[{ ...spot(2), priority: 'low' }, spot(2)], 2, [0]],
  ];
  for (const [specs, cpus, expected] of cases) {
    const { cluster, ids, preempted } = running(specs);
    cluster.add(urgent(cpus));
    assert.deepEqual(
      preempted(),
      expected.map((at) => ids[at]),
    );
    cluster.add();
    assert.deepEqual(preempted(), []);
  }
});

test('a task that is being cancelled makes preemption unnecessary', () => {
  const { cluster, ids, preempted } = running([spot(2), { resources: { cpus: 2 } }]);
  cluster.cancel(ids[1] ?? '');
  cluster.add(urgent(2));
  assert.deepEqual(preempted(), []);
});

test('freed resources are reserved for the urgent task until it starts or is cancelled', () => {
  for (const isCancelled of [false, true]) {
    const {
      cluster,
      ids: [first = '', second = ''],
      why,
    } = running([spot(2), spot(2)]);
    const id = cluster.add(urgent(4));
    cluster.end(first, 'preempted', failure);
    const small = cluster.add();
    assert.deepEqual([cluster.state(first), cluster.state(small)], ['queued', 'queued']);
    assert.match(why(small), /reserved for the urgent task/);
    if (isCancelled) cluster.cancel(id);
    else cluster.end(second, 'preempted', failure);
    assert.equal(cluster.state(isCancelled ? first : id), 'assigned');
  }
});

test('only the holder of a GPU is preempted for one, and spare CPUs stay usable', () => {
  const gpu = { resources: { gpus: 1 } };
  const { cluster, ids, preempted } = running([{ preemptible: true, ...gpu }, spot(1)], {
    gpus: 1,
  });
  cluster.add({ priority: 'urgent', ...gpu });
  assert.deepEqual(preempted(), [ids[0]]);
  assert.equal(cluster.state(cluster.add()), 'assigned');
});

test('preemption continues after a reconnection and after a restart of the controller', () => {
  const {
    cluster,
    ids: [victim = ''],
    preempted,
  } = running([spot(4)]);
  const id = cluster.add(urgent(4));
  cluster.sent();
  const attempts = [{ task_id: victim, attempt: 1, state: 'running' as const }];
  cluster.register('a', { features, attempts });
  assert.deepEqual(preempted(), [victim]);
  cluster.restart();
  cluster.register('a', { features, attempts });
  assert.deepEqual(preempted(), [victim]);
  cluster.end(victim, 'preempted', failure);
  assert.equal(cluster.state(id), 'assigned');
});
