/** Benchmark of task submission through the REST API. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { TaskSpec } from '../src/domain/tasks/spec.ts';
import { createThrowawayAuthority } from '../tests/support/throwaway-authority.ts';
import { applyLoad, type LoadFigures } from './support/https-load.ts';
import { median, spread } from './support/median.ts';
import { cpuMilliseconds, startNode } from './support/node.ts';
import { nodePeer } from './support/peers.ts';
import { record } from './support/results.ts';

const clients = 50;
const batchSize = 100;
/**
 * Timed rounds, after one warm-up round. All tasks, batches included, must fit in
 * `taskLimits.activeTasksMax`.
 */
const rounds = 9;
const tasksPerRound = 15_000;
const secondsMax = 20;

/** About 200 bytes as JSON. No node matches it, so only the submission is measured. */
const spec: TaskSpec = {
  name: 'render',
  command: ['/usr/bin/env', 'python3', 'job.py', '--frame', '1234'],
  env: { QUALITY: 'high' },
  requirements: { node: 'nowhere' },
  timeout_ms: 60_000,
  queue_if_unsatisfiable: true,
};

interface Server {
  readonly host: string;
  readonly port: number;
  readonly pid: number;
  readonly key: string;
  stop(): Promise<void>;
}

/**
 * Durable task submissions over HTTPS to a real daemon. First, 50 clients submit one task per
 * request, alternating with a bare `node:https` server on Node 26 that returns JSON and stores
 * nothing. Then one client submits batches of 100.
 */
export async function run(): Promise<void> {
  const bare = await startBare();
  const muster = await startMuster();
  try {
    const ratios: number[] = [];
    for (let round = 0; round <= rounds; round++) {
      const peer = await submit(bare, 'bare node:https', clients, 1);
      const result = await submit(muster, round === 0 ? 'Muster, cold' : 'Muster', clients, 1);
      if (round > 0) ratios.push(result.requestsPerSecond / peer.requestsPerSecond);
    }
    console.log(`${spread(ratios)} of bare node:https, median of ${rounds} rounds`);
    record(
      'Durable submission throughput with 50 clients, relative to bare `node:https`',
      median(ratios),
      '×',
    );
    await submit(muster, `1 client, batches of ${batchSize}`, 1, batchSize);
  } finally {
    await bare.stop();
    await muster.stop();
  }
}

async function startBare(): Promise<Server> {
  const { credentials } = await (await createThrowawayAuthority()).certify('controller');
  const program = fileURLToPath(new URL('./support/bare-https.js', import.meta.url));
  const server = spawn(nodePeer(), [program], { stdio: ['pipe', 'pipe', 'inherit'] });
  server.stdin.end(JSON.stringify({ key: credentials.keyPem, cert: credentials.certificatePem }));
  const [line] = await once(server.stdout, 'data');
  const stop = async () => {
    server.kill();
    await once(server, 'exit');
  };
  return { host: '127.0.0.1', port: Number(line), pid: server.pid ?? 0, key: '', stop };
}

async function startMuster(): Promise<Server> {
  const host = '127.0.0.20';
  const node = await startNode(host);
  const { key } = await node.client.request('POST /keys', { name: 'bench', role: 'admin' });
  return { host, port: 7443, pid: node.process.pid ?? 0, key, stop: () => node.stop() };
}

/**
 * Runs and prints one round. Throws if any request was rejected, which would invalidate the result.
 */
async function submit(
  { host, port, pid, key }: Server,
  label: string,
  connections: number,
  tasksEach: number,
): Promise<LoadFigures> {
  const path = tasksEach === 1 ? '/api/v1/tasks' : '/api/v1/tasks/batch';
  const tasks = Array.from({ length: tasksEach }, () => spec);
  const body = JSON.stringify(tasksEach === 1 ? spec : { tasks });
  const request =
    `POST ${path} HTTP/1.1\r\nhost: ${host}:${port}\r\nauthorization: Bearer ${key}\r\n` +
    `content-type: application/json\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
  const bounds = { seconds: secondsMax, requestsMax: tasksPerRound / tasksEach };
  const beforeMs = cpuMilliseconds(pid);
  const figures = await applyLoad({ host, port, connections, request, ...bounds });
  if (figures.refused > 0) throw new Error(`${label}: ${figures.refused} requests were rejected`);
  const cpuUs = (1000 * (cpuMilliseconds(pid) - beforeMs)) / (figures.requests * tasksEach);
  const rate = Math.round(figures.requestsPerSecond * tasksEach).toLocaleString('en');
  const times = `p50 ${figures.p50Ms.toFixed(2)} ms  p99 ${figures.p99Ms.toFixed(2)} ms`;
  console.log(
    `${label.padEnd(26)} ${rate.padStart(7)} tasks/s  ${times}  ${cpuUs.toFixed(0)} µs of CPU each`,
  );
  return figures;
}

if (import.meta.main) await run();
