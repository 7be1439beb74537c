/** Tests of task dependencies. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import {
  resolveDependencyNames,
  topologicalOrder,
  wasBlockedByDependency,
} from './dependencies.ts';
import { newRecord, TestCluster } from './testing/cluster.ts';

const task = (name: string, after?: TaskSpec['after']): TaskSpec => ({
  name,
  command: ['true'],
  ...(after && { after }),
});

test('dependency names within a submission resolve in any order', () => {
  const specs = [task('c', { a: 'ok', b: 'any', g7: 'ok' }), task('b', { a: 'failed' }), task('a')];
  assert.deepEqual(topologicalOrder(specs), [2, 1, 0]);
  assert.deepEqual(
    resolveDependencyNames(specs, ['1', '2', '3']).map(({ after }) => after),
    [{ 3: 'ok', 2: 'any', g7: 'ok' }, { 3: 'failed' }, undefined],
  );
});

test('cycles and ambiguous names are rejected', () => {
  const cycle = [task('a', { b: 'ok' }), task('b', { c: 'ok' }), task('c', { b: 'ok' }), task('d')];
  assert.throws(() => topologicalOrder(cycle), { details: 'b after c after b' });
  assert.throws(() => topologicalOrder([task('a', { a: 'ok' })]), { details: 'a after a' });
  assert.throws(
    () => topologicalOrder([task('a'), task('a'), task('b', { a: 'ok' })]),
    /dependency name is ambiguous/,
  );
});

/** Submits a task that depends on existing tasks. */
function submitAfter(cluster: TestCluster, id: string, after: TaskSpec['after'] = {}): void {
  cluster.handle({ type: 'submit', tasks: [newRecord(id, { after })] });
  cluster.commit();
}

test('a task starts when all its dependencies are satisfied, also across a restart', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const first = cluster.add();
  const second = cluster.add();
  submitAfter(cluster, 'x', { [first]: 'ok', [second]: 'failed' });
  assert.equal(cluster.state('x'), 'pending');
  cluster.start(first);
  cluster.end(first);
  cluster.restart();
  cluster.register('a');
  // After a restart, the caller reports the dependencies that have already ended.
  cluster.handle({ type: 'ended', id: first, state: 'completed' });
  cluster.start(second);
  cluster.end(second, 'failed');
  assert.equal(cluster.state('x'), 'assigned');
});

test('the reason of a pending task names its dependencies, regardless of submission order', () => {
  const cluster = new TestCluster();
  const waits = newRecord('x', { after: { y: 'ok', z: 'ok', gone: 'ok' } });
  const others = [newRecord('y', { name: 'prepare' }), newRecord('z')];
  cluster.handle({ type: 'submit', tasks: [waits, ...others] });
  cluster.commit();
  assert.equal(cluster.stored.get('x')?.reason, 'waiting for prepare, z, gone');
  cluster.handle({ type: 'cancel', taskId: 'y', reason: 'by me' });
  cluster.commit();
  const why = 'dependency prepare:ok is not satisfied: prepare ended as cancelled';
  assert.equal(cluster.stored.get('x')?.reason, why);
});

test('a failed dependency cancels a chain of dependents of any length', () => {
  const cluster = new TestCluster();
  const first = cluster.add();
  let last = first;
  for (let at = 0; at < 10_000; at++) {
    const id = `t${at}`;
    cluster.handle({ type: 'submit', tasks: [newRecord(id, { after: { [last]: 'ok' } })] });
    last = id;
  }
  submitAfter(cluster, 'rescue', { [last]: 'any' });
  cluster.handle({ type: 'cancel', taskId: first, reason: 'by me' });
  cluster.commit();
  assert.equal(cluster.stored.get(last)?.state, 'cancelled');
  assert.match(
    cluster.stored.get('t0')?.reason ?? '',
    /dependency .*:ok is not satisfied: .* ended as cancelled/,
  );
  assert.equal(cluster.state('rescue'), 'queued');
  const wasBlocked = (id: string) =>
    wasBlockedByDependency(cluster.stored.get(id) ?? assert.fail());
  assert.deepEqual([first, 't0', last].map(wasBlocked), [false, true, true]);
});
