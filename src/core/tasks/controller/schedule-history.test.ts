/** Tests which runs of a schedule stay in the history. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { finishedTask, insert, newTask, taskId } from '../../../platform/store/testing/records.ts';
import { neverRun } from '../schedules/model.ts';
import { ScheduleHistory } from './schedule-history.ts';

/** Several pages of runs are beyond the limit. */
const oldRuns = 350;
const runs = oldRuns + taskLimits.scheduleRunsMax;
const fileOf = (sha256: string) => ({ path: 'report', sha256, size_bytes: 1 });
const withOutput = (sha256: string) => ({
  outcome: { exit_code: 0, execution_ms: 1, outputs: [fileOf(sha256)] },
});

/** Stores a cancelled run for each number without `changes`, and a task that belongs to no schedule. */
async function setUp(changes: Readonly<Record<number, Partial<TaskRecord>>>) {
  const store = createMemoryStore();
  await store.open();
  const all = Array.from({ length: runs }, (_, n) => {
    const group = { kind: 'schedule', id: 's1', generation: n } as const;
    return finishedTask(n + 1, { state: 'cancelled', outcome: null, group, ...changes[n + 1] });
  });
  await store.commit([finishedTask(0), ...all].map(insert));
  const world = {
    runs,
    files: ['a'.repeat(64), 'c'.repeat(64)],
    dependencies: [taskId(120)],
    queries: 0,
  };
  const history = new ScheduleHistory({
    store: {
      commit: (writes) => store.commit(writes),
      tasks(...query) {
        world.queries += 1;
        return store.tasks(...query);
      },
    },
    storedFiles: () => Promise.resolve(new Set(world.files)),
    progress: () => new Map([['s1', { ...neverRun, runs: world.runs }]]),
    dependencies: () => new Set(world.dependencies),
    checkpointFiles: (id) => (id === taskId(250) ? [fileOf('c'.repeat(64))] : []),
  });
  /** Prunes, and returns the numbers of the remaining tasks that are not among the latest runs. */
  async function prune() {
    await history.prune();
    const { items } = await store.tasks({}, { offset: 0, limit: 2 * runs, order: 'oldest' });
    const numbers = items.map(({ createdAt }) => createdAt - newTask(0).createdAt);
    assert.equal(numbers.filter((n) => n > oldRuns).length, taskLimits.scheduleRunsMax);
    return numbers.filter((n) => n <= oldRuns);
  }
  return { world, prune };
}

test('old runs are deleted unless they are active, notable, awaited or have stored files', async () => {
  const { world, prune } = await setUp({
    1: { state: 'running', endedAt: null },
    10: { state: 'completed' },
    11: { state: 'completed' },
    20: { state: 'failed' },
    21: { state: 'timeout' },
    200: withOutput('a'.repeat(64)),
    201: withOutput('b'.repeat(64)),
  });
  assert.deepEqual(await prune(), [0, 1, 11, 21, 120, 200, 250]);
  Object.assign(world, { runs: runs + 1, files: [], dependencies: [] });
  assert.deepEqual(await prune(), [0, 1, 11, 21]);
});

test('an old success and an old failure are deleted once later runs have the same results', async () => {
  const { prune } = await setUp({
    10: { state: 'completed' },
    20: { state: 'failed' },
    400: { state: 'completed' },
    401: { state: 'failed' },
  });
  assert.deepEqual(await prune(), [0, 120, 250]);
});

test('a schedule that has not run again costs no query', async () => {
  const { world, prune } = await setUp({});
  await prune();
  world.queries = 0;
  await prune();
  assert.equal(world.queries, 0);
});
