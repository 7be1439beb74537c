/** Tests the notes between the attempts in a task's log. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AttemptView, TaskView } from '../../core/tasks/api/tasks.ts';
import { runsOf } from './log-history.ts';

test('an attempt that only waited in a bundle gets no note', () => {
  const time = new Date(0).toISOString();
  const attempts = [null, time].map(
    (startedAt, index): AttemptView => ({
      attempt: index + 1,
      state: 'returned',
      node: 'a',
      node_id: 'a',
      reason: 'in use',
      exit_code: null,
      signal: null,
      assigned_at: time,
      started_at: startedAt,
      ended_at: time,
    }),
  );
  const task: Partial<TaskView> = { state: 'queued', attempt: 2, attempts };
  // The function reads no other field of this task.
  const notes = runsOf({ id: 't', label: '' }, task as TaskView).flatMap((run) => run.notes);
  assert.deepEqual(
    notes.map(({ bytes }) => String(bytes)),
    ['muster: attempt 2 on a ended: in use\n'],
  );
});
