/** Tests the query plans and results of task list queries. */
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { taskStates } from '../../../domain/tasks/states.ts';
import type { TaskFilter } from '../ports.ts';
import { createMemoryStore } from '../testing/memory-store.ts';
import { insert, newTask, taskId } from '../testing/records.ts';
import { temporaryStore } from '../testing/sqlite-store.ts';
import { bundledMigrations, migrate } from './migrate.ts';
import { listQueries } from './queries.ts';

const singleFilters: readonly TaskFilter[] = [
  { states: ['queued', 'completed'] },
  { states: ['running', 'failed'] },
  { nodeId: 'n1' },
  { owner: 'local' },
  { name: 'render' },
  { group: 'g1' },
  { group: null },
  { createdSince: 1 },
];
/** Every combination of the filters above. */
const filters: TaskFilter[] = [{}];
for (const part of singleFilters) filters.push(...filters.map((one) => ({ ...one, ...part })));

test('every filter combination selects its page and total from covering indexes', () => {
  using database = new DatabaseSync(':memory:');
  migrate(database, bundledMigrations());
  for (const filter of [
    ...filters,
    { group: null, isReplica: false },
    { scheduleId: 's1' },
    { scheduleId: 's1', states: ['failed'] } as const,
  ]) {
    for (const cursor of [{}, { after: 't1' }]) {
      const queries = listQueries(filter, { offset: 0, limit: 50, ...cursor });
      for (const { sql, values } of Object.values(queries)) {
        const plan = database.prepare(`explain query plan ${sql}`).all(...values);
        const steps = plan.map(({ detail }) => String(detail));
        const reads = steps.filter((step) => /^(SCAN|SEARCH) /.test(step));
        const isCovered = reads.every((step) => step.includes('USING COVERING INDEX'));
        assert.ok(reads.length > 0 && isCovered, `${sql}: ${steps.join('; ')}`);
        assert.ok(
          !reads.some((step) => step.startsWith('SCAN listed')),
          `nested index scan: ${sql}`,
        );
      }
    }
  }
});

test('running and failed tasks are found without scanning the history', () => {
  using database = new DatabaseSync(':memory:');
  migrate(database, bundledMigrations());
  const queries = listQueries(
    { states: ['running', 'failed'], group: null },
    { offset: 0, limit: 50 },
  );
  for (const { sql, values } of Object.values(queries)) {
    const [first] = database.prepare(`explain query plan ${sql}`).all(...values);
    assert.match(
      String(first?.['detail']),
      /^SEARCH found USING COVERING INDEX tasks_by_rare_state/,
    );
  }
});

test('tasks are counted in every state, including unindexed states', async (context) => {
  const { store } = await temporaryStore(context);
  const states = taskStates.flatMap((state, at) => Array.from({ length: at + 1 }, () => state));
  await store.commit(states.map((state, n) => insert({ ...newTask(n), state })));
  const expected = Object.fromEntries(taskStates.map((state, at) => [state, at + 1]));
  assert.deepEqual(await store.taskCounts(), expected);
});

test('every filter combination returns the same tasks as the in-memory store', async (context) => {
  const { store } = await temporaryStore(context);
  const reference = createMemoryStore();
  await reference.open();
  const writes = Array.from({ length: 256 }, (_, n) => {
    const has = (bit: number) => (n >> bit) % 2 === 1;
    const task = newTask(n);
    const index = has(4) && { index: n };
    return insert({
      ...task,
      state: has(0) ? 'queued' : 'running',
      nodeId: has(1) ? 'n1' : null,
      owner: has(2) ? 'local' : 'user:ann',
      spec: { ...task.spec, name: has(3) ? 'render' : 'other' },
      group: has(5) ? { kind: 'array', id: has(6) ? 'g1' : 'g2', generation: 0, ...index } : null,
      createdAt: Number(has(7)),
    });
  });
  await Promise.all([store.commit(writes), reference.commit(writes)]);
  const first = { offset: 0, limit: 3, isCounted: true };
  const later = { offset: 1, limit: 3, order: 'oldest', after: taskId(130) } as const;
  for (const filter of filters) {
    for (const page of [first, later]) {
      const found = await store.tasks(filter, page);
      const expected = await reference.tasks(filter, page);
      assert.notEqual(expected.total, 0);
      assert.deepEqual(found, expected, JSON.stringify({ filter, page }));
    }
  }
});
