/**
 * Baseline for `noop-link`: runs durable no-op jobs through a tuned graphile-worker and prints jobs
 * per second. Arguments: its node_modules directory, a PostgreSQL URL, the warm-up job count and
 * the timed job count.
 */
import { createRequire } from 'node:module';

const [modules = '', connectionString = '', warmUpCount = '', count = ''] = process.argv.slice(2);
/**
 * Minimal typings, because these packages are not dependencies of Muster.
 *
 * @typedef {object} Pool
 * @property {(text: string, values?: unknown[]) => Promise<{ rows: { jobs: number }[] }>} query
 * @property {() => Promise<void>} end
 *
 * @typedef {object} GraphileWorker
 * @property {(options: object) => Promise<{ stop(): Promise<void> }>} run
 * @property {(options: object) => Promise<void>} runMigrations
 * @property {new (factory: unknown) => object} Logger
 */
const load = createRequire(`${modules}/`);
const [worker, postgres] = ['graphile-worker', 'pg'].map((name) => load(name));
/** @type {GraphileWorker} */
const { run, runMigrations, Logger } = worker;
/** @type {{ Pool: new (options: object) => Pool }} */
const { Pool } = postgres;

const logger = new Logger(() => () => {});
const pgPool = new Pool({ connectionString, max: 20 });
await runMigrations({ pgPool, logger });

let remaining = 0;
let all = Promise.withResolvers();
const preset = {
  worker: { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 },
};
const runner = await run({
  pgPool,
  logger,
  preset,
  concurrency: 50,
  noHandleSignals: true,
  taskList: {
    noop: () => {
      remaining -= 1;
      if (remaining === 0) all.resolve(undefined);
    },
  },
});
const insert = `select graphile_worker.add_jobs(array(
  select row('noop', json_build_object('text', repeat('x', 400)), null, null, null, null, null, null)::graphile_worker.job_spec
  from generate_series(1, $1)))`;
const countRemaining = 'select count(*)::int as jobs from graphile_worker.jobs';

/** @param {number} jobs @returns {Promise<number>} jobs per second, up to the last durable completion */
async function round(jobs) {
  remaining = jobs;
  all = Promise.withResolvers();
  const startMs = performance.now();
  for (let added = 0; added < jobs; added += 100) await pgPool.query(insert, [100]);
  await all.promise;
  while ((await pgPool.query(countRemaining)).rows[0]?.jobs !== 0);
  return (1000 * jobs) / (performance.now() - startMs);
}

await round(Number(warmUpCount));
console.log(Math.round(await round(Number(count))));
await runner.stop();
await pgPool.end();
