/** Benchmark of task throughput through the store and the control link. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { startPostgres } from '../tests/support/postgres.ts';
import { createThrowawayAuthority } from '../tests/support/throwaway-authority.ts';
import { bareQueue } from './support/bare-queue.ts';
import { median, spread } from './support/median.ts';
import { measureNoop } from './support/noop-controller.ts';
import { nodePeer, peerModules } from './support/peers.ts';
import { record } from './support/results.ts';

/** Number of jobs for the upper bound: bare SQLite, TLS and JSON. */
const bareJobs = 20_000;
/** Untimed warm-up tasks per round, followed by `count` timed tasks. Both systems get the same. */
const warmUpCount = 5000;
const count = 60_000;
const rounds = 7;

/**
 * No-op tasks per second through the store and the control link. Each task is submitted, claimed
 * and completed, and every step is durable. First measures an upper bound (the same steps in a
 * minimal program), then alternates with a tuned graphile-worker on PostgreSQL, and with
 * Muster's own PostgreSQL and etcd stores.
 */
export async function run(): Promise<void> {
  console.log(`bare SQLite, TLS and JSON lines: ${Math.round(await bare())} jobs/s`);
  const ratios: number[] = [];
  const storeRatios: number[] = [];
  const etcdRatios: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const peer = await graphile();
    const { tasksPerSecond, delayMs } = await measureNoop(warmUpCount, count);
    const withPostgres = await onPostgres();
    const { tasksPerSecond: withEtcd } = await measureNoop(warmUpCount, count, 'etcd');
    etcdRatios.push(withEtcd / tasksPerSecond);
    ratios.push(tasksPerSecond / peer);
    storeRatios.push(withPostgres / tasksPerSecond);
    console.log(
      `no-op tasks/s: ${Math.round(tasksPerSecond)}, event-loop delay p99 ${delayMs.toFixed(1)} ms; ` +
        `on PostgreSQL: ${Math.round(withPostgres)}; on etcd: ${Math.round(withEtcd)}; graphile-worker: ${peer}`,
    );
  }
  console.log(`${spread(ratios)} of graphile-worker, median of ${rounds} rounds`);
  record('Durable no-op task throughput, relative to Graphile Worker', median(ratios), '×', {
    min: 1.2,
  });
  console.log(`PostgreSQL store: ${spread(storeRatios)} of SQLite`);
  record('No-op task throughput on PostgreSQL, relative to SQLite', median(storeRatios), '×', {
    min: 0.7,
  });
  console.log(`etcd journal: ${spread(etcdRatios)} of SQLite`);
  record('No-op task throughput on etcd, relative to SQLite', median(etcdRatios), '×', {
    min: 0.6,
  });
}

async function onPostgres(): Promise<number> {
  const postgres = await startPostgres({ isDurable: true });
  try {
    const url = new URL(postgres.url(await postgres.createDatabase()));
    url.password = postgres.password;
    return (await measureNoop(warmUpCount, count, url.href)).tasksPerSecond;
  } finally {
    await postgres.stop();
  }
}

async function bare(): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const { credentials } = await (await createThrowawayAuthority()).certify('controller');
  const jobsPerSecond = await bareQueue(join(directory, 'bare.sqlite'), credentials, bareJobs);
  rmSync(directory, { recursive: true });
  return jobsPerSecond;
}

async function graphile(): Promise<number> {
  const postgres = await startPostgres({ isDurable: true });
  const program = fileURLToPath(new URL('./support/graphile-queue.js', import.meta.url));
  const args = [program, peerModules(), postgres.socketUrl, String(warmUpCount), String(count)];
  const { stdout, stderr } = spawnSync(nodePeer(), args, { encoding: 'utf8' });
  await postgres.stop();
  if (stdout === '') throw new Error(`graphile-worker printed no result: ${stderr}`);
  return Number(stdout);
}

if (import.meta.main) await run();
