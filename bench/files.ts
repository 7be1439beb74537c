/** Benchmark of task inputs, outputs and `--sync`. */

import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describeFile, uploadFile } from '../src/client/files.ts';
import { isTerminal } from '../src/domain/tasks/states.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { type BenchNode, cpuMilliseconds, readBytes, startNode } from './support/node.ts';
import { record } from './support/results.ts';

const largeMebibytes = 1024;
const smallFiles = 5000;
const smallFileBytes = 2048;
const rounds = 3;

/** One round of a measurement. */
interface Times {
  readonly ms: number;
  readonly rsyncMs: number;
}

/**
 * Times whole `muster run` commands on one node, in turns with a local `rsync --fsync` of the same files.
 * The content is new in every round, so that no cache has it.
 */
export async function run(): Promise<void> {
  await ensurePackages(['rsync']);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const muster = buildMuster(directory);
  const source = join(directory, 'source');
  const copy = join(directory, 'copy');
  const node = await startNode('127.0.0.76');
  const env = { PATH: '/usr/bin:/bin', HOME: directory, MUSTER_HOME: node.home };

  const { key } = await node.client.request('POST /keys', { name: 'bench', role: 'admin' });
  const overTls = ['MUSTER_SERVER=127.0.0.76', `MUSTER_API_KEY=${key}`];

  const timed = (program: string, ...args: readonly string[]) => {
    const startMs = performance.now();
    const { status, stderr } = spawnSync(program, args, {
      env,
      cwd: source,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    if (status !== 0) throw new Error(`${program} exited with status ${status}: ${String(stderr)}`);
    return performance.now() - startMs;
  };
  const results = new Map<string, Times[]>();
  /**
   * @param args Flags and command for `muster run`.
   * @param variables Additional environment variables of the CLI, as `NAME=VALUE`.
   */
  const compare = async (
    name: string,
    args: readonly string[],
    variables: readonly string[] = [],
  ) => {
    const rsyncMs = timed('rsync', '--archive', '--fsync', './', copy);
    const cpuBeforeMs = cpuMilliseconds(node.process.pid ?? 0);
    const totalMs = timed('env', ...variables, muster, 'run', ...args);
    const cpuMs = cpuMilliseconds(node.process.pid ?? 0) - cpuBeforeMs;
    const { items } = await node.client.request('GET /tasks');
    // The time in which the task writes its output is not a part of the transfer.
    const ms = totalMs - (args.includes('--output') ? (items[0]?.execution_ms ?? 0) : 0);
    console.log(
      `${name}: ${ms.toFixed(0)} ms, daemon CPU ${cpuMs} ms; rsync: ${rsyncMs.toFixed(0)} ms`,
    );
    results.set(name, [...(results.get(name) ?? []), { ms, rsyncMs }]);
  };
  const empty = (...paths: readonly string[]) => {
    for (const path of paths) {
      rmSync(path, { recursive: true, force: true });
      mkdirSync(path);
    }
  };

  /** Returns a new name each time, because the CLI hashes a file first if it has seen its path. */
  const writeLarge = () => {
    empty(source, copy);
    const block = randomBytes(1 << 20);
    const name = `large-${block.toString('hex', 0, 8)}`;
    for (let at = 0; at < largeMebibytes; at++) appendFileSync(join(source, name), block);
    timed('sync', name);
    return name;
  };

  const afterChange = '`--sync` of 5,000 small files after one change';
  const goals = {
    'A new 1 GiB input': 0.9,
    'A new 1 GiB input over TLS': 0.7,
    'A 1 GiB output': 0.6,
    '`--sync` of 5,000 new small files': 0.5,
  };
  try {
    for (let round = 0; round < rounds; round++) {
      await compare('A new 1 GiB input', ['--input', writeLarge(), 'true']);
      await compare('A new 1 GiB input over TLS', ['--input', writeLarge(), 'true'], overTls);
      empty(copy);
      const write = `yes ${randomBytes(32).toString('hex')} | head -c ${largeMebibytes}M >out`;
      await compare('A 1 GiB output', ['--output', 'out', 'sh', '-c', write]);

      empty(source, copy);
      for (let at = 0; at < smallFiles; at++) {
        mkdirSync(join(source, `d${at % 100}`), { recursive: true });
        writeFileSync(join(source, `d${at % 100}`, `f${at}`), randomBytes(smallFileBytes));
      }
      await compare('`--sync` of 5,000 new small files', ['--sync', 'true']);
      appendFileSync(join(source, 'd7', 'f7'), 'changed');
      await compare(afterChange, ['--sync', 'true']);
    }
    for (const [name, min] of Object.entries(goals)) {
      const ratios = (results.get(name) ?? []).map(({ ms, rsyncMs }) => rsyncMs / ms);
      console.log(`${name}: ${spread(ratios)} × as fast as rsync`);
      record(`${name}: throughput relative to \`rsync --fsync\``, median(ratios), '×', { min });
    }
    const times = (results.get(afterChange) ?? []).map(({ ms }) => ms);
    record(afterChange, median(times), 'ms', { max: 1000 });
    await fanOut(node, join(source, writeLarge()));
  } finally {
    await node.stop();
    rmSync(directory, { recursive: true });
  }
}

/** Counts the copies of an input that the controller reads from its store in order to send them. */
async function fanOut(controller: BenchNode, path: string): Promise<void> {
  const { client, process: daemon } = controller;
  const names = ['a', 'b', 'c', 'd'];
  await using workers = new AsyncDisposableStack();
  for (const [at, name] of names.entries()) {
    const { code } = await client.request('POST /join/codes');
    const worker = await startNode(`127.0.76.${at + 1}`, { MUSTER_JOIN: code, MUSTER_NAME: name });
    workers.defer(() => worker.stop());
  }
  const input = await describeFile(path, 'input');
  await uploadFile(client, path, input);
  const beforeBytes = readBytes(daemon.pid ?? 0);
  const runOn = async (node: string) => {
    const { id } = await client.submitTask({
      command: ['true'],
      inputs: [input],
      requirements: { node },
      queue_if_unsatisfiable: true,
    });
    let task = await client.waitTask(id, 30_000);
    while (!isTerminal(task.state)) task = await client.waitTask(id, 30_000);
    if (task.state !== 'completed') throw new Error(`the task ${id} ended as ${task.state}`);
  };
  await Promise.all([...names, ...names].map(runOn));
  const copies = (readBytes(daemon.pid ?? 0) - beforeBytes) / input.size_bytes;
  console.log(`8 tasks on 4 nodes: the controller sent ${copies.toFixed(2)} copies of their input`);
  record(
    'Data that the controller sends to 8 tasks on 4 nodes, relative to their input',
    copies,
    '×',
    { max: 1.5 },
  );
}

if (import.meta.main) await run();
