import assert from 'node:assert/strict';
import { test } from 'node:test';
import { success, TestCluster } from '../../testing/cluster.ts';

function running() {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.start(id);
  cluster.sent();
  return { cluster, id };
}

test('a node that comes back with its attempt goes on with it', () => {
  const { cluster, id } = running();
  cluster.disconnect('a');
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['running', 1]);
  assert.deepEqual(cluster.sent(), []);
});

test('a node that comes back without its attempt has lost it', () => {
  const { cluster, id } = running();
  cluster.register('a');
  assert.deepEqual([cluster.state(id), cluster.task(id).attempt], ['assigned', 2]);
  assert.equal(cluster.attempts[0]?.reason, 'its node came back without it');
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/2`]);
});

test('a node that changes its link is sent again what it has not heard of', () => {
  const cluster = new TestCluster();
  cluster.join('a', { boot: 'b1' });
  const id = cluster.add();
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/1`]);
  cluster.register('a', { boot: 'b1' });
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/1`]);
  assert.deepEqual(cluster.attempts, []);
  // What has started anew may have run it.
  cluster.register('a', { boot: 'b2' });
  assert.deepEqual(cluster.sent(), [`a: assign ${id}/2`]);
});

test('a node that comes back with another attempt of the task has lost the current one', () => {
  const { cluster, id } = running();
  cluster.register('a');
  cluster.sent();
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), [`a: stale SIGKILL ${id}/1`]);
  assert.deepEqual([cluster.state(id), cluster.attempts.length], ['pending', 2]);
});

test('what a node reports and should not run is ended without a word', () => {
  const { cluster } = running();
  const attempts = [
    { task_id: 'unknown', attempt: 1, state: 'running' },
    { task_id: 'finished', attempt: 3, state: 'ended' },
  ] as const;
  cluster.register('a', { attempts: [...attempts] });
  const sent = cluster.sent();
  assert.ok(sent.includes('a: stale SIGKILL unknown/1'));
  assert.ok(sent.includes('a: stale SIGKILL finished/3'));
});

test('an attempt that another node holds is no business of this one', () => {
  const { cluster, id } = running();
  cluster.join('b', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  assert.deepEqual(cluster.sent(), [`b: stale SIGKILL ${id}/1`]);
  assert.deepEqual([cluster.state(id), cluster.task(id).nodeId], ['running', 'a']);
});

test('a registration tells that an attempt runs when the news was lost', () => {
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

test('what an older link says or does no longer counts', () => {
  const { cluster, id } = running();
  cluster.register('a', { attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  const data = { task_id: id, attempt: 1, status: 'failed', execution_time: 1 } as const;
  cluster.say('a', { message_type: 'task_result', data: { ...data, result: success } }, 1);
  cluster.handle({ type: 'disconnect', nodeId: 'a', session: 1 });
  assert.equal(cluster.state(id), 'running');
  assert.equal(cluster.dispatcher.node('a')?.session, 2);
  assert.deepEqual(cluster.sent(), []);
});

test('the registration of an older link that arrives late is not believed', () => {
  const { cluster, id } = running();
  cluster.register('a', { session: 3, attempts: [{ task_id: id, attempt: 1, state: 'running' }] });
  cluster.register('a', { session: 2 });
  assert.equal(cluster.state(id), 'running');
  cluster.disconnect('a');
  cluster.register('a', { session: 2 });
  assert.equal(cluster.dispatcher.node('a')?.session, null);
});

test('a message to a node is void when its link is gone', () => {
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

test('strangers are not heard', () => {
  const cluster = new TestCluster();
  cluster.register('stranger');
  cluster.heartbeat('stranger');
  cluster.disconnect('stranger');
  cluster.handle({ type: 'remove', nodeId: 'stranger' });
  assert.deepEqual(cluster.sent(), []);
  assert.equal(cluster.dispatcher.node('stranger'), undefined);
});

test('a stale progress report is answered with the end of its attempt', () => {
  const { cluster, id } = running();
  cluster.register('a');
  cluster.sent();
  cluster.say('a', { message_type: 'task_accepted', data: { task_id: id, attempt: 1 } });
  assert.deepEqual(cluster.sent(), [`a: stale SIGKILL ${id}/1`]);
});

test('progress without a start, and messages that workers do not send, change nothing', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  cluster.say('a', {
    message_type: 'task_progress',
    data: { task_id: id, attempt: 1, percent: 5 },
  });
  cluster.say('a', {
    message_type: 'task_cancel',
    data: { task_id: id, attempt: 1, signal: 'SIGTERM' },
  });
  assert.equal(cluster.state(id), 'assigned');
});
