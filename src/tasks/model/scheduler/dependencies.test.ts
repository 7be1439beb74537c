import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord, TestCluster } from '../../testing/cluster.ts';
import type { TaskSpec } from '../spec.ts';
import { inOrder, linked } from './dependencies.ts';

const task = (name: string, after?: TaskSpec['after']): TaskSpec => ({
  name,
  command: ['true'],
  ...(after && { after }),
});

test('tasks of one submission name each other by name, in any order', () => {
  const specs = [task('c', { a: 'ok', b: 'any', g7: 'ok' }), task('b', { a: 'failed' }), task('a')];
  assert.deepEqual(inOrder(specs), [2, 1, 0]);
  assert.deepEqual(
    linked(specs, ['1', '2', '3']).map(({ after }) => after),
    [{ 3: 'ok', 2: 'any', g7: 'ok' }, { 3: 'failed' }, undefined],
  );
});

test('tasks that wait for each other, or for one of several, are refused by name', () => {
  const circle = [
    task('a', { b: 'ok' }),
    task('b', { c: 'ok' }),
    task('c', { b: 'ok' }),
    task('d'),
  ];
  assert.throws(() => inOrder(circle), { details: 'b after c after b' });
  assert.throws(() => inOrder([task('a', { a: 'ok' })]), { details: 'a after a' });
  assert.throws(
    () => inOrder([task('a'), task('a'), task('b', { a: 'ok' })]),
    /several with one name/,
  );
});

/** A task that runs after others, which are there already. */
function submitAfter(cluster: TestCluster, id: string, after: TaskSpec['after'] = {}): void {
  cluster.handle({ type: 'submit', tasks: [newRecord(id, { after })] });
  cluster.commit();
}

test('a task begins when all before it have ended as it wants, also after a restart', () => {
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
  // Who starts again is told what has ended.
  cluster.handle({ type: 'ended', id: first, state: 'completed' });
  cluster.start(second);
  cluster.end(second, 'failed');
  assert.equal(cluster.state('x'), 'assigned');
});

test('what a task waits for is said by name, in whatever order tasks come', () => {
  const cluster = new TestCluster();
  const waits = newRecord('x', { after: { y: 'ok', z: 'ok', gone: 'ok' } });
  const others = [newRecord('y', { name: 'prepare' }), newRecord('z')];
  cluster.handle({ type: 'submit', tasks: [waits, ...others] });
  cluster.commit();
  assert.equal(cluster.stored.get('x')?.reason, 'it runs after prepare, z, gone');
  cluster.handle({ type: 'cancel', taskId: 'y', reason: 'by me' });
  cluster.commit();
  const why = 'prepare is cancelled, and it was to run after prepare:ok';
  assert.equal(cluster.stored.get('x')?.reason, why);
});

test('what can never run is cancelled with all that waits for it, however long the line is', () => {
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
    /is cancelled, and it was to run after .*:ok/,
  );
  assert.equal(cluster.state('rescue'), 'queued');
});
