/** Benchmark of `muster map`. */

import { execFile, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const tasks = 1000;
const concurrency = 2;
const rounds = 3;

const peerName = 'GNU parallel';
const peer = ['parallel', `-j${concurrency}`, 'true'];

/** `muster map` over 1,000 × `true`, two at a time, compared with GNU parallel. */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'parallel']);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const muster = buildMuster(directory);
  const node = await startNode('127.0.0.75', { MUSTER_WORKER_CPUS: String(concurrency) });
  const items = Array.from({ length: tasks }, (_, index) => `${index}\n`).join('');
  const timed = ([program = '', ...args]: readonly string[]) => {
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
  const data = mkdtempSync(join(tmpdir(), 'muster-bench-data-'));
  chmodSync(data, 0o755);
  const comparisons = [
    { where: 'in the sandbox', flags: [], min: 2 },
    { where: 'without a sandbox', flags: ['--isolation', 'none'], min: 2 },
    { where: 'with a read-only mount', flags: ['--mount', `${data}:/data`], min: 1 },
  ];
  try {
    await promisify(execFile)(muster, ['shares', 'create', data], {
      env: { MUSTER_HOME: node.home },
    });
    const medians = [];
    for (const { where, flags, min } of comparisons) {
      const ratios = Array.from({ length: rounds }, () => {
        const peerMs = timed(peer);
        const ms = timed([muster, 'map', ...flags, 'true']);
        console.log(
          `${tasks} × true ${where}: ${ms.toFixed(0)} ms; ${peerName}: ${peerMs.toFixed(0)} ms`,
        );
        return peerMs / ms;
      });
      console.log(`${spread(ratios)} × as fast as ${peerName}, median of ${rounds} rounds`);
      const name = `\`muster map\` throughput for 1,000 runs of \`true\` ${where}, relative to ${peerName}`;
      record(name, median(ratios), '×', { min });
      medians.push(median(ratios));
    }
    const [sandboxed = 0, unsandboxed = 0] = medians;
    console.log(`without a sandbox: ${(unsandboxed / sandboxed).toFixed(2)} × as fast as with one`);
  } finally {
    await node.stop();
    for (const path of [directory, data]) rmSync(path, { recursive: true });
  }
}

if (import.meta.main) await run();
