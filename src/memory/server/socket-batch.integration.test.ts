import { ptr } from 'bun:ffi';
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { SocketBatch } from './socket-batch.ts';

let whyNot: string | false = false;
try {
  new SocketBatch(4).close();
} catch (error) {
  whyNot = String(error);
}

test('many sockets are read and written at once, and none is waited for', {
  skip: whyNot,
}, async (context) => {
  const batch = new SocketBatch(4);
  const opened: Bun.Socket<null>[] = [];
  const server = Bun.listen<null>({
    hostname: '127.0.0.1',
    port: 0,
    socket: {
      open(socket) {
        socket.pause();
        opened.push(socket);
      },
      data: () => assert.fail('the runtime reads nothing'),
      drain: () => {},
      end: () => {},
      close: () => {},
      error: () => {},
      connectError: () => {},
    },
  });
  context.after(() => {
    server.stop(true);
    batch.close();
  });
  const clients = Array.from({ length: 3 }, () => connect(server.port, '127.0.0.1'));
  context.after(() => clients.forEach((client) => void client.destroy()));
  await until('all are there', () => opened.length === clients.length);
  // With memory of its own, which stays where it is.
  const room = new Uint8Array(new ArrayBuffer(30));
  const address = ptr(room);
  const receiveAll = () => {
    for (const [index, { fd }] of opened.entries()) batch.receive(fd, address + index * 10, 10);
    batch.run();
    return [...batch.results.subarray(0, opened.length)];
  };
  assert.ok(receiveAll().every((count) => count < 0));
  // More often than there are places in a queue.
  for (let round = 0; round < 20; round++) {
    const word = `round ${round}`;
    // Whichever of them the server took first.
    for (const client of clients.slice(1)) client.write(word);
    let came: string[] = opened.map(() => '');
    await until('both have come', () => {
      const counts = receiveAll();
      came = came.map((text, index) => {
        const count = Math.max(0, counts[index] ?? 0);
        return text + Buffer.from(room.subarray(index * 10, index * 10 + count)).toString();
      });
      return came.join('').length === word.length * 2;
    });
    assert.deepEqual(came.toSorted(), ['', word, word]);
  }
  const answers = Promise.all(clients.map((client) => once(client, 'data')));
  room.set(Buffer.from('so'));
  for (const { fd } of opened) batch.send(fd, address, 2);
  batch.run();
  assert.deepEqual([...batch.results], [2, 2, 2, 0]);
  for (const [bytes] of await answers) assert.equal(String(bytes), 'so');
});
