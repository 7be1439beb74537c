/**
 * Benchmark of a batch that does not fit into memory, with Dask in the same run. It needs root.
 *
 * The machine is a cgroup with room for three items and slots for eight. Neither system is given the size of
 * an item. Dask would fail the batch, so it gets as many retries as it needs.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ensurePackages } from '../tests/setup/prepare.js';
import { Cgroup, isLegacy } from './support/cgroup.ts';
import { runOnDask } from './support/dask.ts';
import { buildMuster } from './support/executable.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const cpus = 8;
const count = 24;
const machineBytes = 2 ** 30;
/** Holds 220 MB for three seconds. */
const command = `python3 -c 'import time; held = b"x" * (220 << 20); time.sleep(3)'`;

/** A batch whose items do not all fit into memory at once, compared with Dask. */
export async function run(): Promise<void> {
  await ensurePackages(['python3-distributed']);
  await using cleanup = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rmSync(directory, { recursive: true }));
  const muster = buildMuster(directory);
  const machine = cleanup.use(new Cgroup('memory', 'small'));
  machine.write(isLegacy ? 'memory.limit_in_bytes' : 'memory.max', String(machineBytes));
  const seconds = await onMuster(muster, machine);
  const machines = [{ cpus, procs: machine.procsFile }];
  const [dask = Number.NaN] = await runOnDask({
    machines,
    command,
    counts: [count],
    retries: 1000,
  });
  console.log(`${count} items: Muster ${seconds.toFixed(1)} s, Dask ${dask.toFixed(1)} s`);
  const name = 'Throughput of a batch that does not fit into memory, relative to Dask';
  record(name, dask / seconds, '×', { min: 1 });
}

async function onMuster(muster: string, machine: Cgroup): Promise<number> {
  await using cleanup = new AsyncDisposableStack();
  const env = { MUSTER_WORKER_CPUS: String(cpus) };
  const node = await machine.within(() => startNode('127.0.76.1', env));
  cleanup.defer(() => node.stop());
  const cli = (...args: readonly string[]) =>
    promisify(execFile)(muster, args, { env: { MUSTER_HOME: node.home } });
  await cli('run', '--no-stdin', '--', 'true');
  const items = Array.from({ length: count }, (_, index) => String(index));
  const startMs = performance.now();
  await cli('map', `${command} # {}`, ':::', ...items);
  return (performance.now() - startMs) / 1000;
}

if (import.meta.main) await run();
