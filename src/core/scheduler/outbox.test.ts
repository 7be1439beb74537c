/** Tests of how the outbox builds batches and takes back failed ones. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AttemptRecord } from '../../domain/tasks/records.ts';
import { ActiveTask } from './active-task.ts';
import { ackDraft, type Batch, Outbox, type Send } from './outbox.ts';
import { newRecord } from './testing/cluster.ts';

const node = { id: 'a', contact: { session: 1 } };
const send = (id: string): Send => ({ nodeId: 'a', session: 1, draft: ackDraft(id, null) });

function ended(taskId: string): AttemptRecord {
  const times = { assignedAt: 0, startedAt: null, endedAt: 1 };
  return { taskId, attempt: 1, nodeId: 'a', state: 'lost', reason: null, outcome: null, ...times };
}

const ids = (batch: Batch) =>
  [batch.inserts, batch.updates].map((list) => list.map(({ id }) => id));

test('a task is inserted the first time it is drained, and updated after that', () => {
  const outbox = new Outbox();
  const task = new ActiveTask(newRecord('t'), false);
  outbox.changed(task);
  outbox.changed(task);
  assert.deepEqual(ids(outbox.drain()), [['t'], []]);
  outbox.changed(task);
  assert.deepEqual(ids(outbox.drain()), [[], ['t']]);
  assert.deepEqual(ids(outbox.drain()), [[], []]);
});

test('a batch holds snapshots that later changes do not affect', () => {
  const outbox = new Outbox();
  const task = new ActiveTask(newRecord('t'), false);
  outbox.changed(task);
  const { inserts, changed } = outbox.drain();
  task.record.state = 'cancelled';
  assert.deepEqual([inserts[0]?.state, changed[0]?.state], ['queued', 'queued']);
});

test('a noted task is stored without notifying watchers, even after an undrain', () => {
  const outbox = new Outbox();
  const [task, other] = ['t', 'other'].map((id) => new ActiveTask(newRecord(id), true));
  assert.ok(task && other);
  const drained = () => {
    const batch = outbox.drain();
    return { batch, notified: batch.changed.map(({ id }) => id) };
  };
  outbox.changed(other);
  outbox.changedSilently(task);
  const { batch, notified } = drained();
  assert.deepEqual([ids(batch), notified], [[[], ['other', 't']], ['other']]);
  outbox.requeueBatch(batch, ({ id }) => (id === 't' ? task : other));
  assert.deepEqual(drained().notified, ['other']);
  outbox.changed(task);
  outbox.changedSilently(task);
  assert.deepEqual(drained().notified, ['t']);
});

test('messages and attempts are drained once, in order', () => {
  const outbox = new Outbox();
  outbox.send(node, ackDraft('1', null));
  outbox.send(node, ackDraft('2', null));
  outbox.sendImmediately(node, ackDraft('3', null));
  outbox.ended(ended('t'));
  const batch = outbox.drain();
  assert.deepEqual(batch.sends, [send('1'), send('2')]);
  assert.deepEqual(batch.immediateSends, [send('3')]);
  assert.deepEqual(batch.attempts, [ended('t')]);
  const { sends, immediateSends, attempts } = outbox.drain();
  assert.deepEqual([sends, immediateSends, attempts], [[], [], []]);
});

test('a failed batch is drained again before later changes, with current task state', () => {
  const outbox = new Outbox();
  const old = new ActiveTask(newRecord('old'), true);
  const fresh = new ActiveTask(newRecord('new'), false);
  for (const task of [old, fresh]) outbox.changed(task);
  for (const id of ['old', 'new']) outbox.ended(ended(id));
  outbox.send(node, ackDraft('1', null));
  outbox.sendImmediately(node, ackDraft('p', null));
  const batch = outbox.drain();
  outbox.send(node, ackDraft('2', null));
  outbox.ended(ended('later'));
  outbox.ended(ended('new'));
  outbox.changed(fresh);
  old.record.reason = 'changed meanwhile';
  outbox.requeueBatch(batch, () => old);
  const again = outbox.drain();
  assert.deepEqual(ids(again), [[], ['old']]);
  assert.equal(again.updates[0]?.reason, 'changed meanwhile');
  assert.deepEqual(again.sends, [send('1'), send('2')]);
  assert.deepEqual(again.attempts, [ended('old'), ended('later')]);
  assert.deepEqual(again.immediateSends, []);
});
