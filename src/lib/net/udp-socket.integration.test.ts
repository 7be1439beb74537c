import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Endpoint } from '../ports/network.ts';
import { UdpSocket } from './udp-socket.ts';

const host = '127.0.2.30';

test('what cannot be sent is counted and harms nothing, whatever the address', async () => {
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
  assert.ok(socket.unsent >= 3, `${socket.unsent} are counted`);
  await socket.stop();
  await socket.stop();
  socket.send({ host, port: 47_250 }, Buffer.from('late'));
});
