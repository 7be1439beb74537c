/** Benchmark of a very large job array. */

import { fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { processKeysOf } from '../src/cluster/membership/identity/process-keys.ts';
import type { JoinAnswer } from '../src/domain/cluster/join-messages.ts';
import type { NoopWorker } from './noop-worker.ts';
import { type BenchNode, residentMegabytes, startNode } from './support/node.ts';

const elements = 1_000_000;
const kills = 3;
const host = '127.0.0.76';

/**
 * Controller memory usage for a job array of one million elements. The controller is killed three
 * times during the run. The worker completes each task immediately and reports how many distinct
 * elements it received.
 */
export async function run(): Promise<void> {
  let controller = await startNode(host);
  const { code } = await controller.client.request('POST /join/codes');
  const member = await startNode('127.0.0.77', { MUSTER_JOIN: code, MUSTER_NAME: 'noop' });
  const identity = identityOf(member);
  await member.stop();
  const worker = fork(new URL('./noop-worker.ts', import.meta.url));
  worker.send(identity);
  await once(worker, 'message');
  const { id } = await controller.client.submitArray({
    spec: { command: ['true'], requirements: { node: 'noop' } },
    array: { first: 1, last: elements },
  });
  const startMs = performance.now();
  const peaks: number[] = [];
  for (let kill = 1; kill <= kills + 1; kill++) {
    await until(controller, id, (elements * kill) / (kills + 1));
    const { process: daemon, home } = controller;
    peaks.push(residentMegabytes(daemon.pid ?? 0, 'peak'));
    if (kill > kills) break;
    const ended = once(daemon, 'exit');
    daemon.kill('SIGKILL');
    await ended;
    controller = await startNode(host, { MUSTER_HOME: home });
  }
  const { done, failed, cancelled } = await controller.client.request('GET /arrays/:id', { id });
  worker.send('count');
  const [distinct] = await once(worker, 'message');
  const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
  console.log(
    `${elements} elements, ${kills} kills, ${seconds} s: ${done} completed, ${failed + cancelled} did not, ` +
      `${distinct} distinct elements ran; peak ${Math.max(...peaks).toFixed(0)} MB resident`,
  );
  worker.kill();
  await controller.stop();
}

async function until({ client }: BenchNode, id: string, count: number): Promise<void> {
  for (;;) {
    const { done, ended_at: endedAt } = await client.request('GET /arrays/:id', { id });
    if (done >= count || endedAt !== null) return;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** Reads the credentials with which the node authenticates to its controller. */
function identityOf({ home }: BenchNode): NoopWorker {
  const read = (name: string) => readFileSync(join(home, 'identity', name), 'utf8');
  // The node has just written this file, so it needs no validation.
  const { certificate_pem, ca_pem, node } = JSON.parse(read('membership.json')) as JoinAnswer;
  const credentials = {
    keyPem: processKeysOf(read('identity.key')).daemon,
    certificatePem: certificate_pem,
    caPem: ca_pem,
  };
  return { nodeId: node.id, credentials, host, port: 7947 };
}

if (import.meta.main) await run();
