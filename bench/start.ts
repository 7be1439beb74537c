/** Benchmark of CLI latency. */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildMuster } from './support/executable.ts';
import { median } from './support/median.ts';
import { startNode } from './support/node.ts';
import { nodePeer } from './support/peers.ts';
import { record } from './support/results.ts';

const goals: Readonly<Record<string, { max: number }>> = {
  'muster --version': { max: 0.6 },
  'muster nodes list': { max: 1 },
  'muster run -- true': { max: 1.5 },
  'muster run -d -- true': { max: 1.3 },
};

const rounds = 25;

/**
 * Wall-clock time of CLI commands run from the single executable, relative to an empty Node 26
 * program.
 */
export async function run(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const muster = buildMuster(directory);
  const empty = join(directory, 'empty.js');
  writeFileSync(empty, '');
  const node = await startNode('127.0.0.74');
  try {
    const commands = {
      'empty Node 26 program': [nodePeer(), empty],
      'muster --version': [muster, '--version'],
      'muster nodes list': [muster, 'nodes', 'list'],
      'muster run -- true': [muster, 'run', '--', 'true'],
      'muster run -d -- true': [muster, 'run', '-d', '--no-stdin', '--', 'true'],
    };
    const times = new Map(Object.keys(commands).map((name): [string, number[]] => [name, []]));
    for (let round = 0; round < rounds; round += 1) {
      for (const [name, [program = '', ...args]] of Object.entries(commands)) {
        times.get(name)?.push(timed(program, args, node.home));
      }
    }
    const medians = [...times].map(([name, all]) => ({ name, ms: median(all) }));
    for (const { name, ms } of medians) {
      const ratio = (ms / (medians[0]?.ms ?? 1)).toFixed(2);
      console.log(`${name.padEnd(30)} ${ms.toFixed(1).padStart(7)} ms  ${ratio} ×`);
      if (name in goals)
        record(
          `Run time of \`${name}\`, relative to an empty Node.js 26 program`,
          Number(ratio),
          '×',
          goals[name],
        );
    }
  } finally {
    await node.stop();
    rmSync(directory, { recursive: true });
  }
}

/** Runs a command and returns its duration in milliseconds. */
function timed(program: string, args: readonly string[], home: string): number {
  const startMs = performance.now();
  const { status, stderr } = spawnSync(program, args, {
    env: { MUSTER_HOME: home, PATH: '/usr/bin:/bin' },
  });
  if (status !== 0) throw new Error(`${program} exited with status ${status}: ${String(stderr)}`);
  return performance.now() - startMs;
}

if (import.meta.main) await run();
