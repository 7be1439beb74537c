/** Benchmark of a cluster with a full history and a long log. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { taskLimits } from '../src/domain/tasks/limits.ts';
import { createSqliteStore } from '../src/platform/store/sqlite/store.ts';
import { finishedTask, insert } from '../src/platform/store/testing/records.ts';
import { until } from '../tests/support/until.ts';
import { buildMuster } from './support/executable.ts';
import { median } from './support/median.ts';
import { type BenchNode, readBytes, startNode } from './support/node.ts';
import { record } from './support/results.ts';

const rounds = 9;
const pageTasks = 20;
const pagedTasks = 10_000;
const tasksPerCommit = 1000;
/** A task's row includes the tail of its output. */
const tail = Buffer.alloc(2250, 'x');
const lineBytes = 250;
const logLines = 4_000_000;
const commandMsMax = 20_000;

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

/** Task lists with 100,000 finished tasks, and the last lines of a 1 GB log. */
export async function run(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rmSync(directory, { recursive: true }));
  const muster = buildMuster(directory);
  const start = async (address: string, tasks: number) =>
    cleanup.adopt(await startNode(address, { MUSTER_HOME: await homeWith(tasks) }), (it) =>
      it.stop(),
    );
  const small = await start('127.0.0.20', pageTasks);
  const full = await start('127.0.0.21', taskLimits.finishedTasksMax);
  await measureFirstPages(small, full);
  const startMs = performance.now();
  await full.client.first('GET /tasks', { array: 'none', state: 'completed' }, pagedTasks);
  const seconds = (performance.now() - startMs) / 1000;
  console.log(`${pagedTasks} tasks, page by page: ${seconds.toFixed(1)} s`);
  record('Time to list 10,000 of 100,000 finished tasks, page by page', seconds, 's');
  await measureTails(full, muster);
}

/**
 * The baseline is a daemon whose history holds only one page. The store commits nothing while a query
 * runs.
 */
async function measureFirstPages(small: BenchNode, full: BenchNode): Promise<void> {
  for (const [label, filter] of Object.entries(filters)) {
    const times = [small, full].map(({ client }) => ({ client, ms: [] as number[] }));
    for (let round = 0; round < rounds; round++) {
      for (const { client, ms } of times) {
        const startMs = performance.now();
        await client.first('GET /tasks', filter, pageTasks);
        ms.push(performance.now() - startMs);
      }
    }
    const [smallMs = 0, fullMs = 0] = times.map(({ ms }) => median(ms));
    console.log(
      `${label.padEnd(26)} ${fullMs.toFixed(1)} ms; with only ${pageTasks} tasks: ${smallMs.toFixed(1)} ms`,
    );
    if (label === 'CLI default')
      record('Time to list the newest of 100,000 finished tasks', fullMs, 'ms');
  }
}

/** The CLI reads the log of a service and that of a task in different ways. */
async function measureTails(
  { client, home, process: daemon }: BenchNode,
  muster: string,
): Promise<void> {
  const execute = (...args: string[]) =>
    spawnSync(muster, args, {
      env: { MUSTER_HOME: home },
      timeout: commandMsMax,
      maxBuffer: 1 << 30,
    });
  const script = `yes ${'x'.repeat(lineBytes - 1)} | head -n ${logLines}; echo end; exec sleep 86400`;
  await client.request('POST /services', {
    name: 'verbose',
    spec: { command: ['sh', '-c', script], limits: { output_bytes: 2 ** 30 } },
  });
  try {
    const replica = await until('the log is complete', async () => {
      const [task] = (await client.first('GET /tasks', { name: 'verbose' }, 1)).items;
      const end =
        task && (await text(await client.readLog(task.id, { stream: 'stdout', tailBytes: 4 })));
      return end === 'end\n' && task;
    });
    for (const [kind, name] of Object.entries({ task: replica.id, service: 'verbose' })) {
      for (const lines of [100, 5000]) {
        const beforeBytes = readBytes(daemon.pid ?? 0);
        const startMs = performance.now();
        const { stdout, error } = execute('logs', name, '--tail', String(lines));
        const ms = performance.now() - startMs;
        const megabytes = (readBytes(daemon.pid ?? 0) - beforeBytes) / 1e6;
        const printed = String(stdout).split('\n').length - 1;
        console.log(
          `logs --tail ${lines} of a ${kind}: ${printed} lines, ${error ? 'stopped after ' : ''}${ms.toFixed(0)} ms, ${megabytes.toFixed(2)} MB read`,
        );
        if (printed !== lines || lines < 5000) continue;
        const figure = `\`logs --tail 5000\` of a ${kind} with a 1 GB log`;
        record(`Run time of ${figure}`, ms, 'ms');
        record(
          `Data read for ${figure}, relative to the lines printed`,
          (1e6 * megabytes) / (lines * lineBytes),
          '×',
          { max: 2 },
        );
      }
    }
  } finally {
    execute('rm', '--force', 'verbose');
    await until(
      'the service has stopped',
      async () => (await client.first('GET /tasks', { state: 'running' }, 1)).total === 0,
    );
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
