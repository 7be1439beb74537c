import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { MachineLoopback } from './connect-loopback.ts';
import { freePort } from './free-port.ts';
import { OwnNetworks } from './network-namespaces.ts';

const loopback = new MachineLoopback(new OwnNetworks('/nowhere'));

test('all that is written arrives, however slowly it is read, and the end is heard', async (context) => {
  const server = createServer({ pauseOnConnect: true });
  server.listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  // It listens on TCP.
  const { port } = server.address() as AddressInfo;
  const accepted = once(server, 'connection');
  let heard = '';
  let drains = 0;
  let ends = 0;
  const stream = await loopback.stream(port, {
    data: (bytes) => {
      heard += String(bytes);
    },
    drained: () => {
      drains += 1;
    },
    closed: (isClean) => {
      ends += isClean ? 1 : 100;
    },
  });
  // The event of a server.
  const [socket] = (await accepted) as [Socket];
  const pieces = Array.from({ length: 200 }, (_, index) => Buffer.alloc(100_000, index));
  const isRoom = pieces.map((piece) => stream.write(piece));
  assert.ok(isRoom.includes(false));
  const read: Buffer[] = [];
  socket.on('data', (bytes: Buffer) => read.push(bytes)).resume();
  await until('there is room again', () => drains > 0);
  await until('all has come', () => Buffer.concat(read).length === 20_000_000);
  assert.ok(Buffer.concat(read).equals(Buffer.concat(pieces)));
  socket.end('bye');
  await until('the end is heard', () => ends > 0);
  assert.deepEqual([heard, ends, stream.isOpen], ['bye', 1, false]);
});

test('nobody there is told as such', async () => {
  const port = await freePort('127.0.0.1');
  const handlers = { data() {}, drained() {}, closed() {} };
  await assert.rejects(loopback.stream(port, handlers));
});
