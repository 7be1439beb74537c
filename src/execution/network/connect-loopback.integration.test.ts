/** Tests for loopback streams. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { MachineLoopback } from './connect-loopback.ts';
import { freePort } from './free-port.ts';
import { AttemptNetworks } from './network-namespaces.ts';

const loopback = new MachineLoopback(new AttemptNetworks('/nowhere'));

test('a slow reader receives all data, and the close is reported', async (context) => {
  const server = createServer({ pauseOnConnect: true });
  server.listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const accepted = once(server, 'connection');
  let received = '';
  let drains = 0;
  let ends = 0;
  const stream = await loopback.stream(port, {
    data: (bytes) => {
      received += String(bytes);
    },
    drained: () => {
      drains += 1;
    },
    closed: (isClean) => {
      ends += isClean ? 1 : 100;
    },
  });
  // A server's `connection` event carries a Socket.
  const [socket] = (await accepted) as [Socket];
  const chunks = Array.from({ length: 200 }, (_, index) => Buffer.alloc(100_000, index));
  const writeResults = chunks.map((chunk) => stream.write(chunk));
  assert.ok(writeResults.includes(false));
  const read: Buffer[] = [];
  socket.on('data', (bytes: Buffer) => read.push(bytes)).resume();
  await until('the stream has drained', () => drains > 0);
  await until('all data has arrived', () => Buffer.concat(read).length === 20_000_000);
  assert.ok(Buffer.concat(read).equals(Buffer.concat(chunks)));
  socket.end('bye');
  await until('the close is reported', () => ends > 0);
  assert.deepEqual([received, ends, stream.isOpen], ['bye', 1, false]);
});

test('connecting to a closed port rejects', async () => {
  const port = await freePort('127.0.0.1');
  const handlers = { data() {}, drained() {}, closed() {} };
  await assert.rejects(loopback.stream(port, handlers));
});
