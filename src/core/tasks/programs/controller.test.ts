/** Tests which ends of a connection count as the end of its program. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { newTask } from '../../../platform/store/testing/records.ts';
import type { Queue } from '../controller/queue.ts';
import { Programs } from './controller.ts';
import { parseReport } from './model.ts';

const id = '0123456789abcdef';
const spec = { command: ['x'], env: { MUSTER_PROGRAM: id } };
const own = newTask(1, { spec, owner: 'user:ann' });
const copy = newTask(2, { spec, owner: 'user:bob' });

function setup() {
  const clock = new ManualClock();
  const cancelled: string[] = [];
  const queue = {
    dispatcher: { activeTasks: () => [own, copy] },
    cancel: async (taskId: string) => cancelled.push(taskId),
  };
  return { clock, cancelled, programs: new Programs(queue as unknown as Queue, clock) };
}

for (const [how, silentMs, isCancelled] of [
  ['closed', 0, true],
  ['closed', 600_000, true],
  ['lost', 1000, true],
  ['lost', 30_000, false],
  ['finished', 0, false],
] as const)
  test(`a connection that is ${how} after ${silentMs} ms of silence ${isCancelled ? 'cancels' : 'keeps'} its workers`, () => {
    const { clock, cancelled, programs } = setup();
    const connection = programs.connect(own.owner, id);
    clock.advance(silentMs);
    connection.end(how);
    clock.advance(3000);
    assert.deepEqual(cancelled, isCancelled ? [own.id] : []);
  });

test('a program that reconnects keeps its workers, but a stale connection does not protect them', () => {
  const { clock, cancelled, programs } = setup();
  programs.connect(own.owner, id);
  programs.connect(own.owner, id).end('closed');
  clock.advance(500);
  const next = programs.connect(own.owner, id);
  clock.advance(3000);
  assert.deepEqual(cancelled, []);
  next.end('closed');
  clock.advance(3000);
  assert.deepEqual(cancelled, [own.id]);
});

test('malformed reports are ignored', () => {
  const negative = '{"function":"f","calls_done":-1,"calls_total":null}';
  for (const line of ['', 'null', '[]', '{"function":1}', negative])
    assert.equal(parseReport(line), undefined, line);
});
