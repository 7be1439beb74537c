/** Tests of heartbeats, key revocation and stalled clients on live streams. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { readSse } from '../../client/sse.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { clusterLimits } from '../../domain/cluster/limits.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { serverTiming } from './server-timing.ts';

/** The factor by which timers run faster than real time. */
const speedup = 50;

const clock = createSystemClock();
const { cluster, client } = await startCluster({
  clock: { ...clock, after: (delayMs, callback) => clock.after(delayMs / speedup, callback) },
  timing: { ...serverTiming, stopMs: speedup * serverTiming.stopMs },
});

test('a stream sends heartbeats and ends when its key is revoked', async () => {
  for (const path of ['/stream/nodes', '/stream/tasks', '/stream/events']) {
    const key = await cluster.key('viewer');
    const { body } = await client.open('GET', path, { key });
    body.on('error', () => {});
    const seen: string[] = [];
    // The heartbeats of `/stream/events` are SSE comments, which the parser does not report.
    let revoked = path === '/stream/events' ? revoke(key) : undefined;
    const ended = (async () => {
      for await (const { event } of readSse(body)) {
        seen.push(event);
        if (event === 'heartbeat') revoked ??= revoke(key);
      }
    })().catch(() => {});
    await ended;
    await revoked;
    if (path !== '/stream/events') assert.deepEqual(seen.slice(0, 2), ['snapshot', 'heartbeat']);
  }
});

async function revoke(key: string): Promise<void> {
  const admin = await cluster.key('admin');
  const id = key.split('_')[2];
  const { status } = await client.call('DELETE', `/api/v1/keys/${id}`, { key: admin });
  assert.equal(status, 200);
}

test('a stalled reader is disconnected and does not delay other readers', async () => {
  const key = await cluster.key('viewer');
  const workers = await Promise.all(
    Array.from(
      { length: 12 },
      async (_, at) => new TestWorker(cluster, await cluster.join(`n${at}`)),
    ),
  );
  /** Produces 100 kB of updates, with new random values each time. */
  const change = () => {
    for (const worker of workers) {
      worker.reportMetrics({
        system_metrics: {},
        gpus: Array.from({ length: clusterLimits.devicesPerNodeMax }, (_, id) => ({
          id,
          model: randomBytes(64).toString('hex'),
        })),
      });
    }
  };
  const socket = connect({
    port: cluster.apiServer.port,
    host: '127.0.0.1',
    rejectUnauthorized: false,
  });
  await once(socket, 'secureConnect');
  socket.on('error', () => {});
  socket.write(`GET /stream/nodes HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${key}\r\n\r\n`);
  await once(socket, 'readable');
  const { body } = await client.open('GET', '/stream/nodes', { key });
  body.on('error', () => {});
  // Continue until only the active reader is left.
  for await (const { event } of readSse(body)) {
    if (event === 'heartbeat') continue;
    change();
    if (cluster.modules.inventory.operations.counts.readers === 1) break;
  }
  socket.destroy();
  for (const worker of workers) await worker.http.close();
});
