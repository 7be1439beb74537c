import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { limits } from '../src/lib/limits.ts';
import { createSqliteStore } from '../src/platform/store/sqlite/store.ts';
import { finishedTask, insert } from '../src/platform/store/testing/records.ts';
import { median } from './support/median.ts';
import { startNode } from './support/node.ts';

const rounds = 9;
const pageTasks = 20;
const tasksPerCommit = 1000;
/** A task keeps the end of its output in its row. */
const tail = Buffer.alloc(2250, 'x');

/** Every task has this owner, name and state. */
const filters = {
  'as the command line asks': { group: 'none' },
  'by an owner who has all': { owner: 'local' },
  'by an owner who has none': { owner: 'ann' },
  'by a state that all have': { group: 'none', state: 'completed' },
  'by a state that none has': { group: 'none', state: 'running' },
  'by queued, which none is': { group: 'none', state: 'queued' },
  'by a name that all have': { group: 'none', name: 'render' },
} as const;

/**
 * A page of tasks from a real daemon whose history is full, in turns with one whose history is just that
 * page. No commit is written while the store looks.
 */
export async function run(): Promise<void> {
  const small = await startNode('127.0.0.20', { MUSTER_HOME: await homeWith(pageTasks) });
  const full = await startNode('127.0.0.21', {
    MUSTER_HOME: await homeWith(limits.finishedTasksMax),
  });
  try {
    for (const [what, filter] of Object.entries(filters)) {
      const times = [small, full].map(({ client }) => ({ client, ms: [] as number[] }));
      for (let round = 0; round < rounds; round++) {
        for (const { client, ms } of times) {
          const startMs = performance.now();
          await client.first('GET /tasks', filter, pageTasks);
          ms.push(performance.now() - startMs);
        }
      }
      const [smallMs, fullMs] = times.map(({ ms }) => median(ms).toFixed(1));
      console.log(`${what.padEnd(26)} ${fullMs} ms; of ${pageTasks} tasks ${smallMs} ms`);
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
  const about = {
    spec: { name: 'render', command: ['true'] },
    outcome: { exit_code: 0, execution_ms: 1, stdout },
  };
  for (let first = 0; first < count; first += tasksPerCommit) {
    const length = Math.min(tasksPerCommit, count - first);
    await store.commit(Array.from({ length }, (_, n) => insert(finishedTask(first + n, about))));
  }
  await store.close();
  return home;
}

if (import.meta.main) await run();
