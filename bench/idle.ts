/** Benchmark of an idle node's resource usage. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { descendants, readProcessTable } from '../src/lib/system/process-table.ts';
import { createThrowawayAuthority } from '../tests/support/throwaway-authority.ts';
import { pssMegabytes } from './support/memory.ts';
import {
  type BenchNode,
  cpuMilliseconds,
  residentMegabytes,
  startNode,
  writtenBytes,
} from './support/node.ts';
import { nodePeer } from './support/peers.ts';
import { record } from './support/results.ts';

/** JavaScriptCore keeps collecting garbage for up to a minute after a burst of work. */
const settleMs = 75_000;
const windowMs = 30_000;
const historyTasks = 10_000;

/**
 * Memory, CPU and disk writes of idle nodes. Measures a worker and a controller with 10,000 tasks
 * in its history. The baseline is a bare TLS server on Node 24 that wakes up equally often. Also
 * measures the time from joining to the first finished task.
 */
export async function run(): Promise<void> {
  const bare = await startBare();
  const controller = await startNode('127.0.0.72');
  const { code } = await controller.client.request('POST /join/codes');
  const joinMs = performance.now();
  const worker = await startNode('127.0.0.73', { MUSTER_JOIN: code, MUSTER_NAME: 'second' });
  const { id } = await controller.client.submitTask({
    command: ['/bin/true'],
    requirements: { node: 'second' },
    queue_if_unsatisfiable: true,
  });
  const first = await controller.client.waitTask(id, 30_000);
  const joined = ((performance.now() - joinMs) / 1000).toFixed(2);
  console.log(`join to first task ${first.state} on the new node: ${joined} s`);
  record('Time from joining to the first completed task on a new node', Number(joined), 's', {
    max: 5,
  });
  await fillHistory(controller);
  await Promise.all([
    idle('bare Node TLS server, same wake-up rate', bare),
    idle('worker', worker.process),
    idle('controller', controller.process),
  ]);
  bare.kill();
  await worker.stop();
  await controller.stop();
}

async function startBare(): Promise<ChildProcess> {
  const { credentials } = await (await createThrowawayAuthority()).certify('bare');
  const path = fileURLToPath(new URL('./support/bare-server.js', import.meta.url));
  const server = spawn(nodePeer(), [path], { stdio: ['pipe', 'pipe', 'inherit'] });
  server.stdin.end(JSON.stringify({ key: credentials.keyPem, cert: credentials.certificatePem }));
  await once(server.stdout, 'data');
  return server;
}

/** Fills the history quickly by submitting unschedulable tasks and cancelling them. */
async function fillHistory({ client }: BenchNode): Promise<void> {
  const spec = { command: ['true'], requirements: { node: 'x' }, queue_if_unsatisfiable: true };
  for (let done = 0; done < historyTasks; done += 100) {
    const ids = await client.submitTasks(Array.from({ length: 100 }, () => spec));
    await Promise.all(ids.map((id) => client.request('POST /tasks/:id/cancel', { id })));
  }
}

async function idle(label: string, { pid = 0 }: ChildProcess): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, settleMs));
  const cpuMs = cpuMilliseconds(pid);
  const bytes = writtenBytes(pid);
  await new Promise((resolve) => setTimeout(resolve, windowMs));
  const share = ((100 * (cpuMilliseconds(pid) - cpuMs)) / windowMs).toFixed(2);
  const written = writtenBytes(pid) - bytes;
  const megabytes = residentMegabytes(pid).toFixed(0);
  const peak = residentMegabytes(pid, 'peak').toFixed(0);
  console.log(
    `${label}: ${megabytes} MB resident (peak ${peak}), ${share} % of a core, ` +
      `${written} bytes written in 30 s`,
  );
  if (label.startsWith('bare')) return;
  const all = [pid, ...descendants(await readProcessTable(), pid)];
  record(
    `Memory of an idle ${label} with all of its processes (PSS)`,
    all.map(pssMegabytes).reduce((sum, each) => sum + each),
    'MB',
  );
  record(`CPU time of an idle ${label} daemon`, Number(share), '% of a core', { max: 0.5 });
}

if (import.meta.main) await run();
