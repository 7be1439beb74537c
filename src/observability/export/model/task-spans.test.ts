/** Tests the spans of tasks in unusual states. The usual case is in tracing.system.test.ts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { originOf, traceOfAttempt } from '../../../domain/tasks/origin.ts';
import { newAttempt, newTask } from '../../../platform/store/testing/records.ts';
import { taskSpans } from './task-spans.ts';

const ones = (count: number) => new Uint8Array(count).fill(0x11);
const origin = originOf(undefined, ones) ?? {};

test('the trace of a client that does not sample is passed on, and gets no spans', () => {
  const trace = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), isSampled: false };
  const unsampled = originOf({ id: 'r', trace }, ones) ?? {};
  assert.deepEqual(traceOfAttempt(unsampled, 1), trace);
  assert.deepEqual(taskSpans(newTask(1, { origin: unsampled, endedAt: 9 }), [], String), []);
});

test('a task that is cancelled in the queue has a queued span', () => {
  const task = newTask(1, { origin, state: 'cancelled', createdAt: 1, endedAt: 9 });
  assert.deepEqual(
    taskSpans(task, [], String).map(({ name, startedAt, endedAt }) => [name, startedAt, endedAt]),
    [
      ['task', 1, 9],
      ['queued', 1, 9],
    ],
  );
});

test('the transfers that a node reports cannot extend beyond the attempt', () => {
  const transfers = { inputs: { ms: 3 }, image: { ms: 2 ** 50 }, outputs: { ms: 2 ** 50 } };
  const outcome = { exit_code: 1, execution_ms: 0, transfers };
  const attempt = { ...newAttempt(1, 1), assignedAt: 10, endedAt: 20, outcome };
  const task = newTask(1, { origin, state: 'failed', attempt: 1, createdAt: 1, endedAt: 20 });
  assert.deepEqual(
    taskSpans(task, [attempt], String)
      .slice(3)
      .map(({ startedAt, endedAt }) => [startedAt, endedAt]),
    [
      [10, 13],
      [13, 20],
      [20, 20],
    ],
  );
});
