/** Benchmark of `muster map`. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { subprocessArguments } from '../src/lib/subprocess.ts';
import { installPackages, missingPackages } from '../tests/setup/system-packages.js';
import { median, spread } from './support/median.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const tasks = 1000;
const concurrency = 2;
const rounds = 5;

/**
 * `muster map` over 1,000 × `true`, compared with GNU parallel. Runs two at a time, unsandboxed.
 */
export async function run(): Promise<void> {
  const missing = missingPackages(['parallel']);
  const installError = missing.length > 0 ? await installPackages(missing) : undefined;
  if (installError !== undefined) throw new Error(installError);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const muster = join(directory, 'muster');
  const entry = import.meta.resolve('../src/main.ts');
  spawnSync(process.execPath, [...subprocessArguments('__program', entry), 'linux-x64', muster]);
  const node = await startNode('127.0.0.75', { MUSTER_WORKER_CPUS: String(concurrency) });
  const items = Array.from({ length: tasks }, (_, index) => `${index}\n`).join('');
  const timed = (program: string, ...args: readonly string[]) => {
    const startMs = performance.now();
    const env = {
      PATH: '/usr/bin:/bin',
      HOME: directory,
      SHELL: '/bin/sh',
      MUSTER_HOME: node.home,
    };
    const { status, stderr, error } = spawnSync(program, args, { env, input: items });
    if (error) throw new Error(`${program} cannot be started: is it installed?`, { cause: error });
    if (status !== 0) throw new Error(`${program} exited with status ${status}: ${String(stderr)}`);
    return performance.now() - startMs;
  };
  try {
    const ratios = Array.from({ length: rounds }, () => {
      const peerMs = timed('parallel', `-j${concurrency}`, 'true');
      const ms = timed(muster, 'map', '--isolation', 'none', 'true');
      console.log(`${tasks} × true: ${ms.toFixed(0)} ms; GNU parallel: ${peerMs.toFixed(0)} ms`);
      return peerMs / ms;
    });
    console.log(`${spread(ratios)} × as fast as GNU parallel, median of ${rounds} rounds`);
    record(
      '`muster map` throughput for 1,000 runs of `true`, relative to GNU parallel',
      median(ratios),
      '×',
      { min: 1 },
    );
  } finally {
    await node.stop();
    rmSync(directory, { recursive: true });
  }
}

if (import.meta.main) await run();
