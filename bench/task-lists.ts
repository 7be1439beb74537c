/** Benchmark of task list queries. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { taskLimits } from '../src/domain/tasks/limits.ts';
import { createSqliteStore } from '../src/platform/store/sqlite/store.ts';
import { finishedTask, insert } from '../src/platform/store/testing/records.ts';
import { median } from './support/median.ts';
import { startNode } from './support/node.ts';

const rounds = 9;
const pageTasks = 20;
const tasksPerCommit = 1000;
/** A task's row includes the tail of its output. */
const tail = Buffer.alloc(2250, 'x');

/** All stored tasks share one owner, name and state, so each filter matches all of them or none. */
const filters = {
  'CLI default': { array: 'none' },
  'owner, all match': { owner: 'local' },
  'owner, none match': { owner: 'ann' },
  'state, all match': { array: 'none', state: 'completed' },
  'state, none match': { array: 'none', state: 'running' },
  'queued, none match': { array: 'none', state: 'queued' },
  'name, all match': { array: 'none', name: 'render' },
} as const;

/**
 * Time to list one page of tasks from a daemon with a full history. The baseline is a daemon whose
 * history holds only that page. The store commits nothing while a query runs.
 */
export async function run(): Promise<void> {
  const small = await startNode('127.0.0.20', { MUSTER_HOME: await homeWith(pageTasks) });
  const full = await startNode('127.0.0.21', {
    MUSTER_HOME: await homeWith(taskLimits.finishedTasksMax),
  });
  try {
    for (const [label, filter] of Object.entries(filters)) {
      const times = [small, full].map(({ client }) => ({ client, ms: [] as number[] }));
      for (let round = 0; round < rounds; round++) {
        for (const { client, ms } of times) {
          const startMs = performance.now();
          await client.first('GET /tasks', filter, pageTasks);
          ms.push(performance.now() - startMs);
        }
      }
      const [smallMs, fullMs] = times.map(({ ms }) => median(ms).toFixed(1));
      console.log(`${label.padEnd(26)} ${fullMs} ms; with only ${pageTasks} tasks: ${smallMs} ms`);
    }
  } finally {
    await small.stop();
    await full.stop();
  }
}

async function homeWith(count: number): Promise<string> {
  const home = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const store = createSqliteStore({ path: join(home, 'store.sqlite') });
  await store.open();
  const stdout = { size_bytes: tail.length, tail_base64: tail.toString('base64') };
  const fields = {
    spec: { name: 'render', command: ['true'] },
    outcome: { exit_code: 0, execution_ms: 1, stdout },
  };
  for (let first = 0; first < count; first += tasksPerCommit) {
    const length = Math.min(tasksPerCommit, count - first);
    await store.commit(Array.from({ length }, (_, n) => insert(finishedTask(first + n, fields))));
  }
  await store.close();
  return home;
}

if (import.meta.main) await run();
