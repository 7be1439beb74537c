/** Tests of how the dispatcher reacts to changes in lending. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type LendingState, unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import { TestCluster } from './testing/cluster.ts';

function lend(cluster: TestCluster, nodeId: string, of: Partial<LendingState> = {}): void {
  const { reasons = [] } = of;
  const data = {
    is_open: reasons.length === 0,
    reasons,
    next_change_at: null,
    cpus: 4,
    memory_bytes: 2 ** 33,
    rules: unrestrictedLending,
    ...of,
  };
  cluster.receiveFrom(nodeId, { message_type: 'lending', data });
}

const atNight = { reasons: ['its owner lends it 19:00-07:00, next at 19:00'] };

test('a task waits while lending is closed and starts when it opens', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  lend(cluster, 'a', atNight);
  assert.equal(cluster.dispatcher.view.explainUnsatisfiable({ command: ['true'] }, 'local'), null);
  const id = cluster.add();
  assert.equal(cluster.state(id), 'queued');
  const [verdict] = cluster.dispatcher.view.explain(cluster.at.wallMs, { command: ['true'] }).nodes;
  const blocker = verdict?.rules.find(({ pass }) => !pass);
  assert.deepEqual([blocker?.rule, blocker?.detail], ['lending', atNight.reasons[0]]);
  lend(cluster, 'a');
  assert.equal(cluster.state(id), 'assigned');
});

test('a returned task is rescheduled immediately without using a retry', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.start(id);
  cluster.join('b');
  for (let night = 0; night < 50; night++) {
    const from = cluster.task(id).nodeId ?? '';
    const to = from === 'a' ? 'b' : 'a';
    lend(cluster, to);
    lend(cluster, from, atNight);
    cluster.end(id, 'returned');
    const { state, nodeId, retries, losses } = cluster.task(id);
    assert.deepEqual([state, nodeId, retries, losses], ['assigned', to, 0, 0]);
  }
});

test('lent capacity can grow and shrink without affecting running tasks', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 4 });
  const large = { resources: { cpus: 3 } };
  const running = cluster.add(large);
  lend(cluster, 'a', { cpus: 1 });
  const waiting = cluster.add();
  assert.deepEqual([cluster.state(running), cluster.state(waiting)], ['assigned', 'queued']);
  lend(cluster, 'a', { cpus: 4 });
  assert.equal(cluster.state(waiting), 'assigned');
});

test('one event with a cause is emitted when lending opens or closes', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.takeEvents('node_changed');
  lend(cluster, 'a', atNight);
  lend(cluster, 'a', { reasons: [...atNight.reasons, 'it is hot'] });
  lend(cluster, 'a');
  lend(cluster, 'a', { cpus: 1 });
  assert.deepEqual(
    cluster.takeEvents('node_changed').map(({ change: { to, cause } }) => [to, cause]),
    [
      ['withheld', atNight.reasons[0]],
      ['lent', 'the lending rules allow tasks'],
    ],
  );
});

test('a paused task shows the pause in its reason', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.start(id);
  const rules = { ...unrestrictedLending, when_closed: 'pause' } as const;
  lend(cluster, 'a', { reasons: ['in use'], rules });
  assert.equal(cluster.task(id).reason, 'paused: in use');
  lend(cluster, 'a', { rules });
  assert.equal(cluster.task(id).reason, null);
  assert.equal(cluster.state(id), 'running');
});
