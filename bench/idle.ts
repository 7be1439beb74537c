/** Benchmark of the resource usage of idle nodes and of quiet containers. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { descendants, readProcessTable } from '../src/lib/system/process-table.ts';
import { TestBed } from '../tests/e2e/support/test-bed.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { makeImage } from '../tests/support/images.ts';
import { createThrowawayAuthority } from '../tests/support/throwaway-authority.ts';
import { buildMuster } from './support/executable.ts';
import { HomeServer, healthIntervalMs, systems } from './support/home-server.ts';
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

const historyTasks = 10_000;

/** `MUSTER_BENCH_CONTAINERS` selects some of these, as in `0,50`. */
const counts = (process.env['MUSTER_BENCH_CONTAINERS'] ?? '0,10,50').split(',').map(Number);
/** Each window covers every health check once, and begins after the burst of a deployment or a restart. */
const stages = [
  ...counts.map((containers) => ({
    containers,
    quietMs: containers < 50 ? 10_000 : 30_000,
    isRestarted: false,
  })),
  { containers: Math.max(...counts), quietMs: 20_000, isRestarted: true },
];
const cpuGoals = { 'Muster with runc': { max: 0.8 }, 'Muster on Docker': { max: 1.5 } };

/**
 * Memory and CPU at rest, of nodes without work and with up to 50 containers beside Docker Compose. Runs the
 * same projects on one machine per system, side by side. The figures include Docker. Requires root.
 */
export async function run(): Promise<void> {
  await ensurePackages([
    'bubblewrap',
    'busybox',
    'curl',
    'docker-compose',
    'docker.io',
    'nftables',
    'runc',
    'slirp4netns',
  ]);
  await using cleanup = new AsyncDisposableStack();
  const nodes = await startNodes(cleanup);
  const bed = cleanup.adopt(await TestBed.create(), (it) => it.destroy());
  const muster = buildMuster(bed.directory);
  const image = await makeImage({ after: (clean) => cleanup.defer(clean) });
  const servers = await Promise.all(systems.map((it) => HomeServer.start(bed, it, muster, image)));
  cleanup.defer(async () => void (await Promise.all(servers.map((it) => it.stop()))));
  for (const { containers, quietMs, isRestarted } of stages) {
    await Promise.all(
      servers.map((it) => (isRestarted ? it.restartDaemon() : it.growTo(containers))),
    );
    await delay(quietMs);
    // The nodes use the last window, because JavaScriptCore collects garbage for up to a minute after
    // a burst.
    const measured = Object.entries(isRestarted ? nodes : {}).map(([label, it]) => idle(label, it));
    const [costs] = await Promise.all([Promise.all(servers.map(costOf)), ...measured]);
    const load = `${containers} idle containers${isRestarted ? ' after a daemon restart' : ''}`;
    for (const { system, percent, megabytes } of costs) {
      console.log(
        `${load}, ${system}: ${percent.toFixed(1)} % of a core, ${megabytes.toFixed(0)} MB`,
      );
      if (!isRestarted) {
        record(`CPU time of ${system} with ${load}`, percent, '% of a core');
        record(`Memory of ${system} with ${load} (PSS)`, megabytes, 'MB');
      }
      const [compose] = costs;
      if (containers < 50 || !compose || system === 'Docker Compose') continue;
      const cpu = percent / compose.percent;
      const memory = megabytes / compose.megabytes;
      console.log(
        `  relative to Docker Compose: CPU ${cpu.toFixed(2)} ×, memory ${memory.toFixed(2)} ×`,
      );
      record(
        `CPU time of ${system} with ${load}, relative to Docker Compose`,
        cpu,
        '×',
        cpuGoals[system],
      );
      if (!isRestarted)
        record(`Memory of ${system} with ${load}, relative to Docker Compose`, memory, '×');
    }
  }
}

async function costOf(server: HomeServer) {
  const firstMegabytes = await server.megabytes();
  const beforeMs = await server.cpuMs();
  const startMs = performance.now();
  await delay(healthIntervalMs);
  const percent = (100 * ((await server.cpuMs()) - beforeMs)) / (performance.now() - startMs);
  // The smaller sample is less likely to include running health checks.
  const megabytes = Math.min(firstMegabytes, await server.megabytes());
  return { system: server.system, percent, megabytes };
}

/**
 * Starts a worker and a controller with 10,000 tasks in its history. The baseline is a bare TLS server on
 * Node 26 that wakes up equally often. Also measures the time from joining to the first finished task.
 */
async function startNodes(cleanup: AsyncDisposableStack): Promise<Record<string, ChildProcess>> {
  const bare = cleanup.adopt(await startBare(), (it) => void it.kill());
  const controller = cleanup.adopt(await startNode('127.0.0.72'), (it) => it.stop());
  const { code } = await controller.client.request('POST /join/codes');
  const joinMs = performance.now();
  const worker = await startNode('127.0.0.73', { MUSTER_JOIN: code, MUSTER_NAME: 'second' });
  cleanup.defer(() => worker.stop());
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
  return {
    'bare Node TLS server, same wake-up rate': bare,
    worker: worker.process,
    controller: controller.process,
  };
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
  const cpuMs = cpuMilliseconds(pid);
  const bytes = writtenBytes(pid);
  await delay(healthIntervalMs);
  const share = ((100 * (cpuMilliseconds(pid) - cpuMs)) / healthIntervalMs).toFixed(2);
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
