/** Benchmark of tasks whose files are small, or are already on the node. */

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

const items = 500;
const concurrency = 2;
const environmentFiles = 30_000;
const environmentBytes = 1e9;
const largeMebibytes = 1024;
const rounds = 3;

/** Times a command that must succeed, in milliseconds. */
type Timer = (command: readonly string[], input?: string) => number;

const repeat = (measure: () => number) => Array.from({ length: rounds }, measure);

/** `muster map` with small files, a warm start with a large environment, and a repeated large input. */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'parallel']);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const muster = buildMuster(directory);
  const node = await startNode('127.0.0.97', { MUSTER_WORKER_CPUS: String(concurrency) });
  const env = { PATH: '/usr/bin:/bin', HOME: directory, SHELL: '/bin/sh', MUSTER_HOME: node.home };
  try {
    for (const measure of [smallFiles, warmStart, repeatedInput]) {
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

function smallFiles(muster: string, cwd: string, timed: Timer): void {
  const names = Array.from({ length: items }, (_, at) => `f${at}`);
  const list = `${names.join('\n')}\n`;
  // The output differs from the input, so that the controller does not have it yet.
  const script = 'cat {} {} | tail -c 1001 >{}.out';
  const ratios = repeat(() => {
    for (const name of names) writeFileSync(join(cwd, name), randomBytes(1000));
    const peerMs = timed(['parallel', `-j${concurrency}`, script], list);
    for (const name of names) rmSync(join(cwd, `${name}.out`));
    const ms = timed([muster, 'map', '--input', '{}', '--output', '{}.out', script], list);
    console.log(`${items} items: ${ms.toFixed(0)} ms; GNU parallel: ${peerMs.toFixed(0)} ms`);
    return peerMs / ms;
  });
  console.log(`${spread(ratios)} × as fast as GNU parallel`);
  const name = '`muster map` throughput with a 1 kB input and output, relative to GNU parallel';
  record(name, median(ratios), '×', { min: 0.75 });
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
