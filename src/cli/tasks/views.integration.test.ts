/** Tests the task table. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testTask } from '../../core/nodes/inventory/testing/top-data.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { taskListView } from './views.ts';

test('a task’s run time is the one its node measured, however late it was reported', () => {
  const startedAt = Date.parse('2026-01-01T00:00:00.000Z');
  const column = taskListView(startedAt + 9000).columns.find(({ key }) => key === 'execution_ms');
  const time = (of: Partial<TaskView>) => column?.text?.({ ...testTask(1), ...of });
  assert.equal(time({}), '9s');
  const ended_at = '2026-01-01T00:00:08.000Z';
  assert.equal(time({ state: 'completed', ended_at, execution_ms: 3000 }), '3s');
  assert.equal(time({ state: 'queued' }), '-');
});
