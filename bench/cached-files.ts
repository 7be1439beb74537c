/** Benchmark of tasks whose files are already on the node. */

import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const concurrency = 2;
const environmentFiles = 30_000;
const environmentBytes = 1e9;
const largeMebibytes = 1024;
const rounds = 3;

/** Times a command that must succeed, in milliseconds. */
type Timer = (command: readonly string[], input?: string) => number;

const repeat = (measure: () => number) => Array.from({ length: rounds }, measure);

/** A warm start with a large environment, and a repeated large input. */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap']);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const muster = buildMuster(directory);
  const node = await startNode('127.0.0.97', { MUSTER_WORKER_CPUS: String(concurrency) });
  const env = { PATH: '/usr/bin:/bin', HOME: directory, SHELL: '/bin/sh', MUSTER_HOME: node.home };
  try {
    for (const measure of [warmStart, repeatedInput]) {
      const cwd = join(directory, measure.name);
      mkdirSync(cwd);
      measure(muster, cwd, ([program = '', ...args], input = '') => {
        const startMs = performance.now();
        const { status, stderr } = spawnSync(program, args, { env, cwd, input });
        if (status !== 0) throw new Error(`${program} exited with ${status}: ${String(stderr)}`);
        return performance.now() - startMs;
      });
    }
  } finally {
    await node.stop();
    rmSync(directory, { recursive: true });
  }
}

function warmStart(muster: string, cwd: string, timed: Timer): void {
  writeFileSync(join(cwd, 'train.py'), '');
  const fileBytes = Math.ceil(environmentBytes / environmentFiles);
  const setup = `mkdir env; head -c ${environmentBytes} /dev/urandom | split -a 4 -b ${fileBytes} - env/`;
  const command = [muster, 'run', '--sync', '--no-network', '--setup', setup, 'true'];
  console.log(`building the environment: ${timed(command).toFixed(0)} ms`);
  const extraMs = repeat(() => timed(command) - timed([muster, 'run', 'true']));
  console.log(`a warm start takes ${spread(extraMs)} ms more than one without files`);
  const name = 'Extra time for a warm start with an environment of 30,000 files and 1 GB';
  record(name, median(extraMs), 'ms', { max: 100 });
}

function repeatedInput(muster: string, cwd: string, timed: Timer): void {
  const block = randomBytes(1 << 20);
  for (let at = 0; at < largeMebibytes; at++) appendFileSync(join(cwd, 'large'), block);
  const command = [muster, 'run', '--input', 'large', 'true'];
  timed(command);
  const times = repeat(() => timed(command));
  console.log(`the same input again: ${spread(times)} ms`);
  record('A task with a 1 GiB input that the node already has', median(times), 'ms', { max: 300 });
}

if (import.meta.main) await run();
