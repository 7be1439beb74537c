/** Benchmark of the SQLite store. */
import { closeSync, fdatasyncSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { TaskRecord } from '../src/domain/tasks/records.ts';
import type { Write } from '../src/platform/store/ports.ts';
import { encodeWrite } from '../src/platform/store/rows.ts';
import { createCommitter } from '../src/platform/store/sqlite/commit.ts';
import { openDatabase } from '../src/platform/store/sqlite/database.ts';
import { bundledMigrations, migrate } from '../src/platform/store/sqlite/migrate.ts';
import { createSqliteStore } from '../src/platform/store/sqlite/store.ts';
import { finishedTask, newTask } from '../src/platform/store/testing/records.ts';

/** Measurement time for each row of output. */
const measureMs = 1500;
const warmUpMs = 300;
const writesPerCall = [1, 10, 100] as const;
const concurrencies = [1, 50, 1000] as const;

interface Figures {
  readonly writesPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/**
 * Durable writes per second and commit latency of the SQLite store. Two upper bounds are measured
 * on the same disk in the same run: bare SQLite on the main thread with the same schema and
 * statements, and raw appends with fdatasync.
 */
export async function run(): Promise<void> {
  // Avoid the default temporary directory, which is often a tmpfs.
  const directory = mkdtempSync('/var/tmp/bench-store-');
  try {
    const disk = measureDisk(join(directory, 'raw'));
    print('raw append of 4 KiB + fdatasync', disk, '');
    for (const writes of writesPerCall) {
      const bare = measureBare(join(directory, `bare-${writes}.db`), writes);
      print(`bare SQLite, ${writes} writes per commit`, bare, '');
      for (const concurrency of concurrencies) {
        const path = join(directory, `store-${writes}-${concurrency}.db`);
        const store = await measureStore(path, writes, concurrency);
        const ratio = store.writesPerSecond / bare.writesPerSecond;
        const latency = store.p50Ms / disk.p50Ms;
        print(
          `  the store, ${concurrency} callers`,
          store,
          `${ratio.toFixed(2)} × bare, p50 ${latency.toFixed(1)} × fdatasync`,
        );
      }
    }
  } finally {
    rmSync(directory, { recursive: true });
  }
}

async function measureStore(path: string, writes: number, concurrency: number): Promise<Figures> {
  const store = createSqliteStore({ path });
  await store.open();
  const load = new TaskLoad();
  const times: number[] = [];
  const startMs = performance.now() + warmUpMs;
  const endMs = startMs + measureMs;
  const call = async () => {
    while (performance.now() < endMs) {
      const before = performance.now();
      await store.commit(load.next(writes));
      if (before > startMs) times.push(performance.now() - before);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, call));
  const figures = figuresOf(times, writes, performance.now() - startMs);
  await store.close();
  return figures;
}

/** Runs the same writes through the same statements, without the store around them. */
function measureBare(path: string, writes: number): Figures {
  const database = openDatabase(path);
  migrate(database, bundledMigrations());
  database.exec('pragma wal_autocheckpoint = 1000');
  const commit = createCommitter(database);
  const load = new TaskLoad();
  const figures = measure(writes, () => commit([load.next(writes).map(encodeWrite)]));
  database.close();
  return figures;
}

function measureDisk(path: string): Figures {
  const file = openSync(path, 'w');
  const block = Buffer.alloc(4096, 1);
  const figures = measure(1, () => {
    writeSync(file, block);
    fdatasyncSync(file);
  });
  closeSync(file);
  return figures;
}

function measure(writes: number, work: () => unknown): Figures {
  const times: number[] = [];
  const startMs = performance.now() + warmUpMs;
  const endMs = startMs + measureMs;
  for (let nowMs = performance.now(); nowMs < endMs;) {
    work();
    const before = nowMs;
    nowMs = performance.now();
    if (before > startMs) times.push(nowMs - before);
  }
  return figuresOf(times, writes, measureMs);
}

function figuresOf(times: readonly number[], writes: number, elapsedMs: number): Figures {
  const sorted = times.toSorted((a, b) => a - b);
  return {
    writesPerSecond: (1000 * writes * times.length) / elapsedMs,
    p50Ms: sorted[Math.floor(sorted.length / 2)] ?? 0,
    p99Ms: sorted[Math.floor(sorted.length * 0.99)] ?? 0,
  };
}

/**
 * Generates the writes of a task lifecycle (submitted, assigned, completed) with 1,000 tasks in
 * flight.
 */
class TaskLoad {
  #submitted = 0;
  #step = 0;

  next(count: number): Write[] {
    return Array.from({ length: count }, () => this.#next());
  }

  #next(): Write {
    const step = this.#step++ % 3;
    const age = [0, 500, 1000][step] ?? 0;
    const n = this.#submitted - age;
    if (step === 0 || n < 1) return { kind: 'task.insert', task: typicalTask(++this.#submitted) };
    return {
      kind: 'task.update',
      task: step === 1 ? assigned(n) : typicalTask(n, finishedTask(n)),
    };
  }
}

function assigned(n: number): TaskRecord {
  return typicalTask(n, { state: 'assigned', attempt: 1, nodeId: `node-${n % 20}` });
}

function typicalTask(n: number, changes: Partial<TaskRecord> = {}): TaskRecord {
  return newTask(n, { ...changes, spec: typicalSpec });
}

/** About 300 bytes as JSON. */
const typicalSpec: TaskRecord['spec'] = {
  name: 'render',
  command: ['/usr/bin/env', 'python3', 'job.py', '--frame', '1234', '--out', 'out/frame.png'],
  env: { SCENE: 'attic', QUALITY: 'high' },
  inputs: [{ path: 'data.csv', sha256: 'a'.repeat(64), size_bytes: 1 }],
  resources: { cpus: 2, memory_bytes: 1 << 30 },
  timeout_ms: 60_000,
};

function print(label: string, { writesPerSecond, p50Ms, p99Ms }: Figures, ratios: string): void {
  const rate = Math.round(writesPerSecond).toLocaleString('en').padStart(9);
  const times = `p50 ${p50Ms.toFixed(3)} ms  p99 ${p99Ms.toFixed(2).padStart(6)} ms`;
  console.log(`${label.padEnd(36)} ${rate} writes/s  ${times}  ${ratios}`);
}

if (import.meta.main) await run();
