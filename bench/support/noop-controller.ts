/** The controller process for the `noop-link` benchmark. */

import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { createScheduler } from '../../src/core/scheduler/testing/scheduler.ts';
import type { Queue } from '../../src/core/tasks/controller/queue.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { admitted } from '../../src/domain/testing.ts';
import { longRunningEnvironment } from '../../src/lib/subprocess.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSystemRandom } from '../../src/lib/system/random.ts';
import { LinkServer } from '../../src/platform/link/controller/server.ts';
import { LinkEnvelope } from '../../src/platform/link/model/line-codec.ts';
import { TlsListener } from '../../src/platform/link/tls/listener.ts';
import { parsePostgresUrl } from '../../src/platform/store/model.ts';
import type { Store } from '../../src/platform/store/ports.ts';
import { createPostgresStore } from '../../src/platform/store/postgres/store.ts';
import { createSqliteStore } from '../../src/platform/store/sqlite/store.ts';
import { createThrowawayAuthority } from '../../tests/support/throwaway-authority.ts';
import { replicateThroughEtcd } from './etcd-store.ts';

/** Number of tasks per submit call. */
const batchSize = 100;
/** Number of concurrent clients. */
const callersMax = 50;

export interface NoopFigures {
  readonly tasksPerSecond: number;
  /** The controller's p99 event loop delay. */
  readonly delayMs: number;
}

/**
 * Runs no-op tasks through a new controller (queue, store, link server) and a
 * worker. Each runs in a separate process with the same JavaScriptCore settings as a daemon.
 * @param setting `sqlite`, `etcd`, or the URL of an empty PostgreSQL database.
 */
export async function measureNoop(
  warmUpCount: number,
  count: number,
  setting = 'sqlite',
): Promise<NoopFigures> {
  const env = { ...longRunningEnvironment, ...process.env, MUSTER_STORE: setting };
  const child = fork(import.meta.filename, [String(warmUpCount), String(count)], { env });
  let figures: NoopFigures | undefined;
  child.on('message', (result: NoopFigures) => {
    figures = result;
  });
  await once(child, 'close');
  if (figures === undefined) throw new Error('the controller exited without reporting a result');
  return figures;
}

async function measure(warmUpCount: number, count: number): Promise<NoopFigures> {
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const authority = await createThrowawayAuthority();
  const controller = await authority.certify('controller');
  const node = await authority.certify('worker');
  const clock = createSystemClock();
  const store = await openWritable(process.env['MUSTER_STORE'] ?? 'sqlite', directory);
  await store.commit([
    {
      kind: 'document.put',
      collection: 'nodes',
      id: node.nodeId,
      body: { id: node.nodeId, name: 'worker', state: 'active', draining: false, addresses: [] },
    },
  ]);
  const scheduler = createScheduler({ store, clock, random: createSystemRandom() });
  await scheduler.start();
  const { queue, links, nodeDirectory: peers } = scheduler;
  const listener = new TlsListener({
    host: '127.0.0.1',
    port: 0,
    clock,
    credentials: () => controller.credentials,
    isAllowed: () => true,
    refused: (address, reason) => console.error('refused', address, reason),
  });
  const log = { debug() {}, info() {}, warn: console.warn, error: console.error };
  const envelope = new LinkEnvelope({ senderId: controller.nodeId, boot: 'bench' });
  const onMetrics = () => {};
  const registered = () => [];
  const deps = {
    listener,
    links,
    peers,
    envelope,
    clock,
    log,
    onMetrics,
    registered,
    handlers: {},
  };
  const server = new LinkServer(deps);
  await server.start();
  const worker = fork(new URL('../noop-worker.ts', import.meta.url));
  worker.send({ ...node, port: listener.port });
  await once(worker, 'message');
  const delays = monitorEventLoopDelay({ resolution: 1 });
  await round(queue, warmUpCount);
  delays.enable();
  const seconds = await round(queue, count);
  delays.disable();
  const figures = { tasksPerSecond: count / seconds, delayMs: delays.percentile(99) / 1e6 };
  worker.kill();
  await server.stop();
  await queue.stop();
  await store.close();
  rmSync(directory, { recursive: true });
  return figures;
}

async function openWritable(setting: string, directory: string): Promise<Store> {
  if (setting === 'sqlite' || setting === 'etcd') {
    const store = createSqliteStore({ path: join(directory, 'store.sqlite') });
    await store.open();
    if (setting === 'etcd') await replicateThroughEtcd(store, directory);
    return store;
  }
  const store = createPostgresStore({
    clock: createSystemClock(),
    address: parsePostgresUrl(setting),
  });
  await store.open();
  await store.lease.acquire('bench', 3_600_000);
  return store;
}

/** Submits `count` tasks and returns the seconds until all have completed. */
async function round(queue: Queue, count: number): Promise<number> {
  const spec: TaskSpec = { command: ['noop'], resources: { cpus: 1, memory_bytes: 2 ** 20 } };
  const specs = Array.from({ length: batchSize }, () => admitted(spec));
  const startMs = performance.now();
  let submitted = 0;
  const client = async () => {
    while (submitted < count) {
      submitted += batchSize;
      for (const one of specs) queue.placement.checkSatisfiable(one, 'bench');
      const tasks = await queue.submit('bench', specs);
      const last = tasks.at(-1);
      if (last) await completed(queue, last.id);
    }
  };
  await Promise.all(Array.from({ length: callersMax }, client));
  while (((await queue.counts()).completed ?? 0) < count)
    await new Promise((go) => setImmediate(go));
  return (performance.now() - startMs) / 1000;
}

function completed(queue: Queue, id: string): Promise<void> {
  return new Promise((resolve) => {
    const stop = queue.watch(id, (task) => {
      if (task.state !== 'completed') return;
      stop();
      resolve();
    });
    void queue.task(id).then((task) => {
      if (task?.state !== 'completed') return;
      stop();
      resolve();
    });
  });
}

if (import.meta.main) {
  const [warmUpCount = 0, count = 0] = process.argv.slice(2).map(Number);
  const figures = await measure(warmUpCount, count);
  process.send?.(figures, () => process.exit());
}
