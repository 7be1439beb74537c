/**
 * Benchmark of batches on unequal machines, with Dask in the same run. It needs root.
 *
 * Each machine is a cgroup with a CPU quota. Every batch has a command of its own, so that Muster cannot use
 * the run times of an earlier one. Neither system gets any setting or flag for the speeds.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { defaultTiming } from '../src/domain/tasks/timing.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { CpuQuota } from './support/cpu-quota.ts';
import { runOnDask } from './support/dask.ts';
import { buildMuster } from './support/executable.ts';
import { median } from './support/median.ts';
import { type BenchNode, startNode } from './support/node.ts';
import { record } from './support/results.ts';

/**
 * Together they stay below two cores. An item takes 2.5 times as long on the laptop, and 8 times on the Pi.
 */
const machines = [
  { name: 'desktop', cpus: 2, cores: 1 },
  { name: 'laptop', cpus: 1, cores: 0.2 },
  { name: 'pi', cpus: 2, cores: 0.125 },
] as const;
const command = 'seq 1000000 | gzip | cksum';
const longCount = 48;
const shortCount = 6;
const counts = [shortCount, shortCount, shortCount, longCount];

type Machine = (typeof machines)[number] & { readonly quota: CpuQuota };

/**
 * Batches on a desktop, a laptop and a Raspberry Pi under CPU quotas, compared with Dask and with the desktop
 * alone.
 */
export async function run(): Promise<void> {
  await ensurePackages(['python3-distributed']);
  await using cleanup = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rmSync(directory, { recursive: true }));
  const muster = buildMuster(directory);
  const all = machines.map((machine) => ({
    ...machine,
    quota: cleanup.use(new CpuQuota(machine.name, machine.cores)),
  }));
  const alone = summarise('the desktop alone', await onMuster(muster, all.slice(0, 1)));
  const mixed = summarise('Muster', await onMuster(muster, all));
  const dask = summarise('Dask', await onDask(all));
  for (const batch of ['short', 'long'] as const) {
    const name = `Throughput of a ${batch} batch on three unequal machines, relative to`;
    record(`${name} Dask`, dask[batch] / mixed[batch], '×', { min: 1 });
    const goal = { min: batch === 'short' ? 0.8 : 1.1 };
    record(`${name} the fastest alone`, alone[batch] / mixed[batch], '×', goal);
  }
}

function summarise(title: string, seconds: readonly number[]) {
  const short = median(seconds.slice(0, -1));
  const long = seconds.at(-1) ?? Number.NaN;
  console.log(
    `${title}: ${longCount} items in ${long.toFixed(1)} s, ${shortCount} in ${short.toFixed(1)} s`,
  );
  return { long, short };
}

/** Returns the seconds of each batch. */
async function onMuster(muster: string, used: readonly Machine[]): Promise<number[]> {
  await using cleanup = new AsyncDisposableStack();
  const nodes: BenchNode[] = [];
  for (const [at, { name, cpus, quota }] of used.entries()) {
    const invitation = await nodes[0]?.client.request('POST /join/codes');
    const env = {
      MUSTER_NAME: name,
      MUSTER_WORKER_CPUS: String(cpus),
      // cgroup v1 would reject a task's limit of one CPU inside a smaller quota. Dask isolates nothing
      // either.
      MUSTER_WORKER_ISOLATION_MAX: 'none',
      MUSTER_WORKER_ALLOW_UNCONFINED: 'on',
      ...(invitation && { MUSTER_JOIN: invitation.code }),
    };
    const node = await quota.within(() => startNode(`127.0.76.${at + 1}`, env));
    cleanup.defer(() => node.stop());
    nodes.push(node);
  }
  const cli = (...args: readonly string[]) =>
    promisify(execFile)(muster, args, { env: { MUSTER_HOME: nodes[0]?.home } });
  for (const { name } of used) await cli('run', '--on', name, '--no-stdin', '--', 'true');
  for (const { quota } of used) cleanup.use(quota.enforce());
  // A node reports a new quota with its next heartbeat.
  await delay(2 * defaultTiming.heartbeatMs);
  const seconds: number[] = [];
  for (const [at, count] of counts.entries()) {
    const items = Array.from({ length: count }, (_, index) => String(index));
    const startMs = performance.now();
    await cli('map', `${command} # ${'abcd'[at]} {}`, ':::', ...items);
    seconds.push((performance.now() - startMs) / 1000);
  }
  return seconds;
}

function onDask(used: readonly Machine[]): Promise<number[]> {
  const workers = used.map(({ cpus, quota }) => ({ cpus, procs: quota.procsFile }));
  return runOnDask({ machines: workers, command, counts }, (cleanup) => {
    for (const { quota } of used) cleanup.use(quota.enforce());
  });
}

if (import.meta.main) await run();
