/** Tests of how the dispatcher reconciles attempts when a node registers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { success, TestCluster } from './testing/cluster.ts';

function running() {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.start(id);
  cluster.sent();
  return { cluster, id };
}

test('an attempt continues when its node reconnects and reports it', () => {
  const { cluster, id } = running();
  cluster.disconnect('a');
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['running', 1]);
  assert.deepEqual(cluster.sent(), []);
});

test('an attempt is lost when its node reconnects without it', () => {
  const { cluster, id } = running();
  cluster.register('a');
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['assigned', 2]);
  assert.equal(cluster.attempts[0]?.reason, 'the node reconnected without the attempt');
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/2`]);
});

test('an unaccepted assignment is resent when the same daemon reconnects', () => {
  const cluster = new TestCluster();
  cluster.join('a', { boot: 'b1' });
  const id = cluster.add();
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/1`]);
  cluster.register('a', { boot: 'b1' });
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/1`]);
  assert.deepEqual(cluster.attempts, []);
  // A restarted daemon may already have run the attempt, so it gets a new one.
  cluster.register('a', { boot: 'b2' });
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/2`]);
});

test('the current attempt is lost when its node reports a different attempt of the task', () => {
  const { cluster, id } = running();
  cluster.register('a');
  cluster.sent();
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), [`a: stale SIGTERM ${id}/1`]);
  assert.deepEqual([cluster.state(id), cluster.attempts.length], ['pending', 2]);
});

test('an unknown attempt in a registration is discarded only if it has ended', () => {
  const { cluster } = running();
  const attempts = [
    { task_id: 'unknown', attempt: 1, state: 'running' },
    { task_id: 'finished', attempt: 3, state: 'ended' },
  ] as const;
  cluster.register('a', { attempts: [...attempts] });
  const sent = cluster.sent();
  assert.ok(!sent.some((line) => line.includes('unknown/1')));
  assert.ok(sent.includes('a: stale SIGTERM finished/3'));
});

test('an attempt reported by the wrong node is cancelled there and continues on its own node', () => {
  const { cluster, id } = running();
  cluster.join('b', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), [`b: stale SIGTERM ${id}/1`]);
  assert.deepEqual([cluster.state(id), cluster.task(id).nodeId], ['running', 'a']);
});

test('a registration marks an attempt as running if its start report was lost', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'starting' }] });
  assert.equal(cluster.state(id), 'assigned');
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.equal(cluster.state(id), 'running');
});

test('a reported attempt needs no further assignment', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'starting' }] });
  cluster.sent();
  cluster.advanceWith(['a'], 60_000);
  assert.ok(!cluster.sent().includes(`a: assign ${id}/1`));
});

test('messages and disconnects from an older session are ignored', () => {
  const { cluster, id } = running();
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  const data = { task_id: id, attempt: 1, status: 'failed', execution_time: 1 } as const;
  cluster.receiveFrom('a', { message_type: 'task_result', data: { ...data, result: success } }, 1);
  cluster.handle({ type: 'disconnect', nodeId: 'a', session: 1 });
  assert.equal(cluster.state(id), 'running');
  assert.equal(cluster.dispatcher.view.node('a')?.contact.session, 2);
  assert.deepEqual(cluster.sent(), []);
});

test('a late registration from an older session is ignored', () => {
  const { cluster, id } = running();
  cluster.register('a', { session: 3, attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  cluster.register('a', { session: 2 });
  assert.equal(cluster.state(id), 'running');
  cluster.disconnect('a');
  cluster.register('a', { session: 2 });
  assert.equal(cluster.dispatcher.view.node('a')?.contact.session, null);
});

test('a message is addressed to one session and is not resent on the next', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.submit();
  const { sends } = cluster.dispatcher.drain(cluster.at);
  assert.deepEqual(
    sends.map(({ nodeId, session }) => [nodeId, session]),
    [['a', 1]],
  );
  cluster.register('a');
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/2`]);
});

test('events from unknown nodes are ignored', () => {
  const cluster = new TestCluster();
  cluster.register('unknown');
  cluster.heartbeat('unknown');
  cluster.disconnect('unknown');
  cluster.handle({ type: 'remove', nodeId: 'unknown' });
  assert.deepEqual(cluster.sent(), []);
  assert.equal(cluster.dispatcher.view.node('unknown'), undefined);
});

test('a report about a stale attempt triggers a stale cancel', () => {
  const { cluster, id } = running();
  cluster.register('a');
  cluster.sent();
  cluster.receiveFrom('a', { message_type: 'task_accepted', data: { task_id: id, attempt: 1 } });
  assert.deepEqual(cluster.sent(), [`a: stale SIGTERM ${id}/1`]);
});

test('progress without a start, and messages that workers do not send, change nothing', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.receiveFrom('a', {
    message_type: 'task_progress',
    data: { task_id: id, attempt: 1, percent: 5 },
  });
  cluster.receiveFrom('a', {
    message_type: 'task_cancel',
    data: { task_id: id, attempt: 1, signal: 'SIGTERM' },
  });
  assert.equal(cluster.state(id), 'assigned');
});
