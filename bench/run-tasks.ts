/** Benchmark of end-to-end task execution. */
import { spawn } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { MusterClient } from '../src/client/client.ts';
import type { TaskSpec } from '../src/domain/tasks/spec.ts';
import { median, spread } from './support/median.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const bind = '127.0.0.71';
/** Number of concurrent processes, for both Muster and the baselines. */
const concurrency = 8;
const latencyRounds = 300;
const rounds = 7;
/** Untimed rounds that let a freshly started node finish JIT compilation. */
const warmUpRounds = 50;

/**
 * End-to-end throughput and start latency of real tasks, with and without the sandbox. Throughput
 * is `/bin/true` tasks per second from durable submission to stored result. Latency is the time
 * from submission to a running process. The baseline is a Node program that starts the same
 * processes under a shell that writes their exit status.
 */
export async function run(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  chmodSync(directory, 0o711);
  const node = await startNode(bind, { MUSTER_WORKER_CPUS: String(concurrency) });
  try {
    for (const isolation of ['none', 'sandbox'] as const) {
      await latency(node.client, { command: ['/bin/date', '+%s%N'], isolation });
      await compare(node.client, isolation, directory);
    }
  } finally {
    await node.stop();
    rmSync(directory, { recursive: true });
  }
}

const bwrap = [
  '--unshare-all',
  '--ro-bind',
  '/',
  '/',
  '--tmpfs',
  '/tmp',
  '--proc',
  '/proc',
  '--dev',
  '/dev',
  '--die-with-parent',
];

const peers = {
  none: {
    name: 'node + sh with status file',
    command: (status: string) => ['sh', '-c', `/bin/true; echo $? >${status}`],
  },
  sandbox: {
    name: 'node + bwrap --unshare-all + sh',
    command: (status: string) => [
      'bwrap',
      ...bwrap,
      'sh',
      '-c',
      `/bin/true; echo $? >/tmp/${status}`,
    ],
  },
} as const;

/** Alternates between Muster and the baseline, because the speed of a shared machine varies. */
async function compare(
  client: MusterClient,
  isolation: keyof typeof peers,
  directory: string,
): Promise<void> {
  const { name, command } = peers[isolation];
  const count = isolation === 'none' ? 1000 : 400;
  const ratios: number[] = [];
  for (let round = 1; round <= rounds; round++) {
    const peer = await spawnRate(count, command, directory);
    const rate = await throughput(client, { command: ['/bin/true'], isolation }, count);
    ratios.push(rate / peer);
    console.log(`/bin/true, ${isolation}: ${rate.toFixed(0)}/s; ${name}: ${peer.toFixed(0)}/s`);
  }
  console.log(`/bin/true, ${isolation}: ${spread(ratios)} of the peer, median of ${rounds} rounds`);
  record(
    `\`/bin/true\` throughput with isolation \`${isolation}\`, relative to ${name}`,
    median(ratios),
    '×',
    isolation === 'sandbox' ? { min: 0.85 } : undefined,
  );
}

/** Returns the processes per second of a plain spawn loop, `concurrency` at a time. */
async function spawnRate(
  count: number,
  command: (status: string) => readonly string[],
  cwd: string,
): Promise<number> {
  const startMs = performance.now();
  let started = 0;
  const lane = async () => {
    while (started < count) {
      const [program = '', ...args] = command(`s${started++}`);
      const child = spawn(program, args, { cwd, stdio: 'ignore' });
      await new Promise((resolve) => child.once('exit', resolve));
    }
  };
  await Promise.all(Array.from({ length: concurrency }, lane));
  return count / ((performance.now() - startMs) / 1000);
}

async function throughput(client: MusterClient, spec: TaskSpec, count: number): Promise<number> {
  const startMs = performance.now();
  await inBatches(client, spec, count);
  await allDone(client);
  return count / ((performance.now() - startMs) / 1000);
}

async function inBatches(client: MusterClient, spec: TaskSpec, count: number): Promise<void> {
  for (let left = count; left > 0; left -= 100) {
    await client.submitTasks(Array.from({ length: Math.min(100, left) }, () => spec));
  }
}

async function allDone(client: MusterClient): Promise<void> {
  for (;;) {
    const { tasks } = await client.request('GET /status');
    if (tasks.pending + tasks.queued + tasks.assigned + tasks.running === 0) {
      if (tasks.failed > 0) throw new Error(`${tasks.failed} tasks failed`);
      return;
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/** The task prints the wall-clock time, which is compared with the time just before submission. */
async function latency(client: MusterClient, spec: TaskSpec): Promise<void> {
  const times: number[] = [];
  for (let round = -warmUpRounds; round < latencyRounds; round++) {
    const submittedNs = BigInt(Math.round((performance.timeOrigin + performance.now()) * 1e6));
    const { id } = await client.submitTask(spec);
    await client.waitTask(id, 10_000);
    const log = await client.readLog(id, { stream: 'stdout' });
    const printed = Buffer.concat(await log.toArray())
      .toString()
      .trim();
    if (round >= 0) times.push(Number(BigInt(printed) - submittedNs) / 1e6);
  }
  times.sort((a, b) => a - b);
  const percentile = (fraction: number) =>
    (times[Math.floor(fraction * times.length)] ?? 0).toFixed(2);
  console.log(
    `submit → process running, ${(spec.isolation ?? '').padEnd(8)}         p50 ${percentile(0.5)} ms, p99 ${percentile(0.99)} ms`,
  );
  record(
    `Time from submission to process start with isolation \`${spec.isolation}\`, p50`,
    median(times),
    'ms',
    { max: spec.isolation === 'none' ? 3 : 6 },
  );
}

if (import.meta.main) await run();
