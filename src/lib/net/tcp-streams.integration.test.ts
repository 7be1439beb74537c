/** Tests for the buffer limit on inbound TCP streams. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { limits } from '../limits.ts';
import { TcpStreams } from './tcp-streams.ts';

async function sender(port: number, from: string, bytes: number): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', localAddress: from });
  socket.on('error', () => {}).resume();
  await once(socket, 'connect');
  socket.write(Buffer.alloc(bytes));
  return socket;
}

test('a peer that sends too much unparsed data is disconnected, and others are not', async () => {
  const streams = new TcpStreams({ host: '127.0.0.1', port: 0 }, 600_000);
  await streams.start(() => ({ data: () => {}, closed: () => {} }));
  const quarter = limits.gossipUnreadBytesMax / 4;
  const modest = await sender(streams.port, '127.0.0.3', quarter);
  const greedy: Socket[] = [];
  for (let count = 0; count < 5; count++) {
    greedy.push(await sender(streams.port, '127.0.0.2', quarter));
  }
  await until('the heaviest sender is disconnected', () => greedy.some(({ closed }) => closed));
  assert.ok(!modest.closed);
  await streams.stop();
});
