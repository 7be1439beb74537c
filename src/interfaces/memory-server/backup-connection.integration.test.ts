/** Tests the primary's connection to its backup. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { createServer, TLSSocket } from 'node:tls';
import { testCertificates } from '../../apps/gateway/testing/gateways.ts';
import { commands, encodeFrame, frameMagic, headerBytes } from '../../apps/memory/model/frames.ts';
import { connectBackup } from './backup-connection.ts';

test("an endless response from a backup cannot exhaust the primary's memory", async (context) => {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node('memory');
  const server = createServer({ key: credentials.keyPem, cert: credentials.certificatePem });
  const { promise: sent, resolve } = Promise.withResolvers<number>();
  server.on('secureConnection', async (socket: TLSSocket) => {
    socket.on('error', () => {});
    const [auth] = await once(socket, 'data');
    // A socket without an encoding emits Buffers.
    const requestId = (auth as Buffer).readUInt32BE(20);
    socket.write(encodeFrame({ command: commands.OK, requestId }));
    const head = Buffer.alloc(headerBytes);
    head.writeUInt32BE(frameMagic);
    head.writeUInt8(2, 4);
    head.writeUInt32BE(2 ** 31, 16);
    socket.write(head);
    let bytes = 0;
    while (!socket.destroyed && bytes < 64 << 20) {
      const chunk = Buffer.alloc(1 << 20);
      bytes += chunk.length;
      const next = Promise.race([once(socket, 'drain'), once(socket, 'close')]);
      // The primary is expected to close the connection.
      if (!socket.write(chunk)) await next.catch(() => {});
    }
    resolve(bytes);
    socket.destroy();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.after(() => server.close());
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const access = {
    node: 'b',
    node_id: nodeId,
    host: '127.0.0.1',
    port,
    ticket: 't',
    ca_pem: caPem,
  };
  const closed = Promise.withResolvers<number>();
  connectBackup({ node: 1, key: 1 }, Promise.resolve(JSON.stringify(access)), {
    opened: () => {},
    confirmed: () => {},
    closed: closed.resolve,
  });
  assert.ok((await sent) < 64 << 20, 'the primary did not close the connection');
});

test('the messages of one turn reach the backup in one write', async (context) => {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node('memory');
  const server = createServer({ key: credentials.keyPem, cert: credentials.certificatePem });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.after(() => server.close());
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const access = {
    node: 'b',
    node_id: nodeId,
    host: '127.0.0.1',
    port,
    ticket: 't',
    ca_pem: caPem,
  };
  const opened = Promise.withResolvers<string>();
  const backup = connectBackup({ node: 1, key: 1 }, Promise.resolve(JSON.stringify(access)), {
    opened: opened.resolve,
    confirmed: () => {},
    closed: () => {},
  });
  context.after(() => backup.close());
  const [socket] = (await once(server, 'secureConnection')) as [TLSSocket];
  socket.on('error', () => {});
  const [auth] = (await once(socket, 'data')) as [Buffer];
  socket.write(encodeFrame({ command: commands.OK, requestId: auth.readUInt32BE(20) }));
  await opened.promise;
  const write = context.mock.method(TLSSocket.prototype, 'write');
  for (let index = 0; index < 50; index++) backup.send(Uint8Array.of(index));
  const [batch] = (await once(socket, 'data')) as [Buffer];
  assert.equal(write.mock.callCount(), 1);
  assert.equal(batch.length, 50 * (headerBytes + 1));
});
