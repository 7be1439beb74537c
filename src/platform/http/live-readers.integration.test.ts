import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { readSse } from '../../client/sse.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { limits } from '../../lib/limits.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { serverTiming } from './server.ts';

/** Timers run so many times faster. */
const haste = 50;

const clock = createSystemClock();
const { cluster, client } = await startCluster({
  clock: { ...clock, after: (delayMs, callback) => clock.after(delayMs / haste, callback) },
  timing: { ...serverTiming, stopMs: haste * serverTiming.stopMs },
});

test('a stream breaks its silence, and ends when its key is revoked', async () => {
  for (const path of ['/stream/devices', '/stream/tasks', '/stream/events']) {
    const key = await cluster.key('viewer');
    const { body } = await client.open('GET', path, { key });
    body.on('error', () => {});
    const seen: string[] = [];
    // Its silence is broken by comments, which nobody sees.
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

test('a reader that takes nothing is cut off, and others are not kept waiting by it', async () => {
  const key = await cluster.key('viewer');
  const workers = await Promise.all(
    Array.from(
      { length: 12 },
      async (_, at) => new TestWorker(cluster, await cluster.join(`n${at}`)),
    ),
  );
  /** News of 100 kB, which cannot be compressed by waiting. */
  const change = () => {
    for (const worker of workers) {
      worker.measured({
        system_metrics: {},
        gpus: Array.from({ length: limits.devicesPerNodeMax }, (_, id) => ({
          id,
          model: randomBytes(64).toString('hex'),
        })),
      });
    }
  };
  const socket = connect({ port: cluster.door.port, host: '127.0.0.1', rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  socket.on('error', () => {});
  socket.write(`GET /stream/devices HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${key}\r\n\r\n`);
  await once(socket, 'readable');
  const { body } = await client.open('GET', '/stream/devices', { key });
  body.on('error', () => {});
  // Only the reader that takes what comes stays.
  for await (const { event } of readSse(body)) {
    if (event === 'heartbeat') continue;
    change();
    if (cluster.operations.devices.counts.readers === 1) break;
  }
  socket.destroy();
  for (const worker of workers) await worker.http.close();
});
