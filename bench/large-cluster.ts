/** Benchmark of one controller with thousands of lightweight workers. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { readCluster } from '../src/cluster/membership/enrolment/controller/create-cluster.ts';
import { p256KeyPem } from '../src/cluster/membership/pki/testing/certificates.ts';
import { AuthorityStore } from '../src/cluster/membership/pki/x509/authority-store.ts';
import { createCertificateRequest } from '../src/cluster/membership/pki/x509/certificate-request.ts';
import { createSystemClock } from '../src/lib/system/clock.ts';
import { createSqliteStore } from '../src/platform/store/sqlite/store.ts';
import type {
  LightweightWorkers,
  LightweightWorkersStatus,
} from './support/lightweight-workers.ts';
import { type BenchNode, cpuMilliseconds, residentMegabytes, startNode } from './support/node.ts';
import { record } from './support/results.ts';

const host = '127.0.0.78';
const idleMs = 15_000;
const sizes = [
  { count: 1000, reconnectSecondsMax: 10 },
  { count: 5000, reconnectSecondsMax: 45 },
];

/**
 * One real controller with 1,000 and 5,000 lightweight workers: idle cost, reconnection and node removal.
 * The workers have real certificates, TLS links, link clients and executors. They share one process on
 * the same machine, start no programs and take no part in gossip.
 */
export async function run(): Promise<void> {
  for (const { count, reconnectSecondsMax } of sizes) await measure(count, reconnectSecondsMax);
}

async function measure(count: number, reconnectSecondsMax: number): Promise<void> {
  const first = await startNode(host);
  const restart = () => startNode(host, { MUSTER_HOME: first.home });
  await kill(first);
  const enrolled = await enrol(first.home, count);
  let controller = await restart();
  const workers = fork(new URL('./support/lightweight-workers.ts', import.meta.url));
  workers.send(enrolled);
  const status = async (): Promise<LightweightWorkersStatus> => {
    workers.send('status');
    return (await once(workers, 'message'))[0];
  };
  const until = async (isDone: (now: LightweightWorkersStatus) => boolean) => {
    while (!isDone(await status())) await delay(200);
  };
  const label = `${count.toLocaleString('en')} lightweight workers`;
  const report = (...figure: Parameters<typeof record>) => {
    console.log(`${figure[0]}: ${figure[1].toFixed(1)} ${figure[2]}`);
    record(...figure);
  };
  try {
    await until(({ connected }) => connected === count);
    await delay(idleMs);
    const pid = controller.process.pid ?? 0;
    const cpuBeforeMs = cpuMilliseconds(pid);
    await delay(idleMs);
    report(
      `Idle controller's CPU with ${label}`,
      (100 * (cpuMilliseconds(pid) - cpuBeforeMs)) / idleMs,
      '% of a core',
      { max: 15 },
    );
    report(`Idle controller's memory with ${label}`, residentMegabytes(pid), 'MB', { max: 450 });

    const spec = {
      command: ['true'],
      resources: { cpus: 8 },
      requirements: { tags: ['lightweight'] },
    };
    await controller.client.submitArray({ spec, array: { first: 1, last: count } });
    await until(({ launched }) => launched === count);
    const startMs = performance.now();
    await kill(controller);
    await until(({ connected }) => connected === 0);
    controller = await restart();
    await until(({ connected }) => connected === count);
    report(
      `Reconnection of ${label} after \`kill -9\` of the controller`,
      (performance.now() - startMs) / 1000,
      's',
      { max: reconnectSecondsMax },
    );
    await delay(2000);
    const before = await status();
    console.log(`attempts lost: ${before.launched - count + before.cancelled}`);

    await controller.client.request('DELETE /nodes/:id', { id: 'w0' });
    await delay(2000);
    const sentBytes = (await status()).receivedBytes - before.receivedBytes;
    report(`Data sent to ${label} when one is removed`, sentBytes / 1e6, 'MB');
  } finally {
    workers.kill();
    await controller.stop();
  }
}

async function kill({ process: daemon, client }: BenchNode): Promise<void> {
  await client.close();
  const ended = once(daemon, 'exit');
  daemon.kill('SIGKILL');
  await ended;
}

/** Adds the workers to the store of a stopped controller. They share one private key. */
async function enrol(home: string, count: number): Promise<LightweightWorkers> {
  const store = createSqliteStore({ path: join(home, 'store.sqlite') });
  await store.open();
  const cluster = await readCluster(store);
  const opened =
    cluster && (await new AuthorityStore(home, createSystemClock(), () => null).of(cluster));
  const [{ body: model } = {}] = await store.documents('nodes');
  if (!opened || typeof model !== 'object') throw new Error('the controller has no cluster');
  const keyPem = p256KeyPem();
  const request = await createCertificateRequest(keyPem);
  const nodes = [];
  const writes = [];
  for (let index = 0; index < count; index++) {
    const id = crypto.randomUUID().replaceAll('-', '');
    const name = `w${index}`;
    const { pem, serial } = await opened.signing.issue(request.pem, {
      nodeId: id,
      name,
      addresses: [],
    });
    const own = { id, name, roles: ['worker'], addresses: [], certificateSerial: serial };
    const body = {
      ...model,
      ...own,
      isCertificateUsed: true,
      outbound: 'configured',
      hasNoGossipKey: true,
    };
    nodes.push({ id, certificatePem: pem });
    writes.push({ kind: 'document.put', collection: 'nodes', id, body } as const);
  }
  await store.commit(writes);
  await store.close();
  return { host, keyPem, caPem: opened.signing.certificatePem, nodes };
}

if (import.meta.main) await run();
