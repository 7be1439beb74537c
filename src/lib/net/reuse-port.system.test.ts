/** Tests for handing a listening port over with SO_REUSEPORT. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type ListenOptions } from 'node:net';
import { networkInterfaces } from 'node:os';
import { type TestContext, test } from 'node:test';
import type { Clock } from '../ports/clock.ts';
import { createSystemClock } from '../system/clock.ts';
import { handOverPorts } from './reuse-port.ts';

const systemClock = createSystemClock();
/** Skips the wait for handshakes, which complete immediately on loopback. */
const clock: Clock = { ...systemClock, after: (_delayMs, run) => systemClock.after(0, run) };

async function listen(context: TestContext, options: ListenOptions, onConnection = () => {}) {
  const server = createServer((socket) => {
    onConnection();
    socket.end();
  });
  await once(server.listen(options), 'listening');
  context.after(() => void server.close());
  return { server, port: (server.address() as AddressInfo).port };
}

const localAddresses = Object.values(networkInterfaces()).flatMap((all = []) => all);

for (const host of ['127.0.0.1', '::1']) {
  const skip = !localAddresses.some(({ address }) => address === host);
  test(`after a handover on ${host}, all new connections reach the next listener`, {
    skip,
  }, async (t) => {
    const counts = { old: 0, next: 0 };
    // This listener has the same port on another address, and must not be mistaken for the old one.
    const { port } = await listen(t, { host: '127.0.0.2', port: 0 });
    const options = { host, port, reusePort: true };
    const old = await listen(t, options, () => void counts.old++);
    const connectOnce = () => once(connect(port, host).resume(), 'close');
    // Without a successor, the old listener keeps accepting connections.
    await handOverPorts(clock, [old.server]);
    await connectOnce();
    assert.deepEqual(counts, { old: 1, next: 0 });
    await listen(t, options, () => void counts.next++);
    const mayClose = handOverPorts(clock, [old.server]);
    await Promise.all(Array.from({ length: 50 }, connectOnce));
    assert.deepEqual(counts, { old: 1, next: 50 });
    await mayClose;
    old.server.close();
    await Promise.all(Array.from({ length: 50 }, connectOnce));
    assert.deepEqual(counts, { old: 1, next: 100 });
  });
}

test('a handover that the kernel rejects is reported', async (t) => {
  const { server, port } = await listen(t, { host: '127.0.0.1', port: 0 });
  await assert.rejects(handOverPorts(clock, [server]), {
    code: 'UNAVAILABLE',
    message: new RegExp(`port ${port}: setsockopt`),
  });
});
