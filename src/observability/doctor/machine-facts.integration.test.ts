/** Tests the probes of a member's ports. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { probePeerPorts } from './machine-facts.ts';

test('a port is reported as blocked only after a second, longer probe', async (t) => {
  const host = '127.0.0.1';
  const handshakes: Socket[] = [];
  const server = createServer((socket) => {
    socket.on('error', () => {}).once('data', () => handshakes.push(socket));
  });
  t.after(() => {
    for (const socket of handshakes) socket.destroy();
    server.close();
  });
  await once(server.listen(0, host), 'listening');
  // A listening TCP server has an address with a port.
  const { port } = server.address() as AddressInfo;
  const clock = new ManualClock();
  const peer = { host, gossipPort: port, httpsPort: null, linkPort: port };
  const probed = probePeerPorts(peer, { keyPem: '', certificatePem: '', caPem: '' }, clock);
  clock.advance(2000);
  await until('the port is probed again', () => handshakes.length === 2);
  clock.advance(6000);
  assert.equal((await probed)['link']?.problem, 'no response');
});
