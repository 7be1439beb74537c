/** Tests for `UdpSocket`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Endpoint } from '../ports/network.ts';
import { UdpSocket } from './udp-socket.ts';

const host = '127.0.2.30';

test('sends to invalid addresses are counted and do not break the socket', async () => {
  const received = Promise.withResolvers<string>();
  const socket = new UdpSocket({ host, port: 47_250 });
  await socket.start((_: Endpoint, bytes) => received.resolve(Buffer.from(bytes).toString()));
  for (const to of [
    { host, port: 0 },
    { host, port: 65_536 },
    { host: 'nowhere', port: 1 },
    { host: '', port: 1 },
  ]) {
    socket.send(to, Buffer.from('lost'));
  }
  socket.send({ host, port: 47_250 }, Buffer.from('found'));
  assert.equal(await received.promise, 'found');
  assert.ok(socket.unsent >= 3, `only ${socket.unsent} failed sends were counted`);
  await socket.stop();
  await socket.stop();
  socket.send({ host, port: 47_250 }, Buffer.from('late'));
});
