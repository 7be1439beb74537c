/** Tests of published UDP ports with real gateways and sockets. */
import assert from 'node:assert/strict';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { freePort } from '../../../execution/network/free-port.ts';
import { openTo, testGateways } from '../testing/gateways.ts';

const host = '127.0.0.1';

async function bound(t: TestContext, reusePort = false): Promise<Socket> {
  const socket = createSocket({ type: 'udp4', reusePort });
  t.after(() => socket.close());
  await once(socket.bind(0, host), 'listening');
  return socket;
}

test('a UDP client receives only the replies of its own replica', async (t) => {
  const { gateway: create } = await testGateways(t);
  const near = await create();
  const far = await create();
  const backend = await bound(t);
  const intruder = await bound(t);
  backend.on('message', (bytes, { port }) => {
    intruder.send('forged', port, host, () => {
      if (String(bytes) !== 'ignored') backend.send(bytes, port, host);
    });
  });
  const replicas = [
    { id: 'a', node_id: far.nodeId, gateway: far.address, port: backend.address().port },
  ];
  for (const { gateway } of [far, near]) {
    const port = await freePort(host);
    gateway.setRoutes({
      ...openTo(near),
      services: [{ name: 'echo', port, protocol: 'udp', replicas }],
    });
    await until('the port is published', () => gateway.publishedPorts.includes(port));
    const texts = ['one', 'x'.repeat(60_000)];
    const exchanges = texts.map(async (text) => {
      const client = await bound(t);
      const received: string[] = [];
      client.on('message', (bytes) => received.push(String(bytes)));
      for (const sent of ['ignored', text, 'last']) client.send(sent, port, host);
      await until('the replies arrive', () => received.includes('last'));
      assert.deepEqual(received, [text, 'last']);
    });
    await Promise.all(exchanges);
  }
});

test('a UDP port that another program uses is reported and left to that program', async (t) => {
  const { gateway } = await (await testGateways(t)).gateway();
  const { port } = (await bound(t, true)).address();
  gateway.setRoutes({ services: [{ name: 'dns', port, protocol: 'udp', replicas: [] }] });
  await until('the port has been tried', () => gateway.status.ports[0]?.state !== 'opening');
  assert.deepEqual(gateway.status.ports, [{ port, protocol: 'udp', state: 'in_use' }]);
});
