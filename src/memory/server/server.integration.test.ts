import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import { connect as connectByTls } from 'node:tls';
import { until } from '../../../tests/support/until.ts';
import { MemoryClient } from '../../client/memory-client.ts';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { testCertificates } from '../../gateway/testing/gateways.ts';
import { limits } from '../../lib/limits.ts';
import {
  commands,
  encodeAllocation,
  encodeFrame,
  encodeRead,
  encodeWrite,
  headerBytes,
  noHandle,
  readHandle,
  viewOf,
} from '../model/frames.ts';
import { Regions } from '../model/regions.ts';
import { MemoryServer } from './server.ts';

async function testServer(context: TestContext, socketsMax: number, name?: string) {
  const clock = new ManualClock();
  let key = 0;
  const regions = new Regions({ node: 1, newKey: () => ++key, isFree: () => true });
  regions.lentBytes = 1 << 30;
  const door = new MemoryServer({
    regions,
    clock,
    socketsMax,
    ask: (_, done) => void setImmediate(() => done(name ?? assert.fail('nobody is asked'))),
    askOthers: () => assert.fail('nothing is started'),
  });
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node();
  door.listen('127.0.0.1', 0, credentials);
  context.after(() => door.close());
  const place = { node: 'nas', node_id: nodeId, host: '127.0.0.1', port: door.port };
  return { door, clock, access: { ...place, ca_pem: caPem, ticket: 'a key' } };
}

test('who begins with TLS and does not say who they are is cut off in time', async (context) => {
  const { door, clock } = await testServer(context, 1000);
  const socket = connect(door.port, '127.0.0.1').on('error', () => {});
  socket.resume().write(Buffer.from([0x16, 3, 1, 0xff]));
  const closed = new Promise((resolve) => void socket.once('close', resolve));
  await until('it has arrived', () => door.connections === 1);
  for (let second = 0; second <= limits.memoryStalledSeconds + 1; second++) clock.advance(1000);
  await closed;
});

test('who opens connections without end takes no more sockets than there are', async (context) => {
  const { door } = await testServer(context, 30);
  let closed = 0;
  const begun = Array.from({ length: 60 }, () => {
    const socket = connect(door.port, '127.0.0.1').on('error', () => {});
    socket.resume().write(Buffer.from([0x16, 3, 1, 0xff]));
    return socket.once('close', () => closed++);
  });
  context.after(() => begun.forEach((socket) => void socket.destroy()));
  await until('thirty are left', () => closed >= 30 && door.connections <= 30);
});

test('who goes away while much is on its way to them by TLS is gone at once', async (context) => {
  const { door } = await testServer(context, 1000, 'key:ci');
  const size = 1 << 20;
  const allocation = { size, lease: 0, seconds: 0, label: '' };
  const ask = (command: number, payload: Uint8Array, handle = noHandle) =>
    encodeFrame({ command, handle, requestId: 1 }, payload);
  const come = async () => {
    const socket = connect(door.port, '127.0.0.1').on('error', () => {});
    const client = connectByTls({ socket, rejectUnauthorized: false }).on('error', () => {});
    client.write(ask(commands.AUTH, Buffer.from('a key')));
    client.write(ask(commands.ALLOC, encodeAllocation(allocation)));
    let heard = Buffer.alloc(0);
    for await (const bytes of client.iterator({ destroyOnReturn: false })) {
      heard = Buffer.concat([heard, bytes as Buffer]);
      if (heard.length >= 2 * headerBytes + 'key:ci'.length) break;
    }
    const handle = readHandle(viewOf(heard), heard.length - headerBytes + 8);
    // After some of these the door reads sockets by itself.
    client.write(ask(commands.WRITE, encodeWrite(0, new Uint8Array(size)), handle));
    const wanted = ask(commands.READ, encodeRead(0, size), handle);
    for (let count = 0; count < 20; count++)
      await new Promise((sent) => void client.write(wanted, sent));
    socket.destroy();
  };
  for (let count = 0; count < 20; count++) await come();
  await until('all are gone', () => door.connections === 0);
});

test('what comes by TLS behind a request that has to wait is written whole, however it is cut', async (context) => {
  const { access } = await testServer(context, 1000, 'key:ci');
  const client = await MemoryClient.open(access);
  context.after(() => client.close());
  const data = randomBytes(4 << 20);
  const allocation = { size: data.length, lease: 0, seconds: 0, label: '' };
  const { handle } = await client.request(commands.ALLOC, noHandle, encodeAllocation(allocation));
  // A long record and a short one behind it are decrypted as one large piece.
  for (let at = 0, size = 16_400; at < data.length; at += size, size += 97) {
    const write = (from: number, to: number) =>
      client.request(commands.WRITE, handle, encodeWrite(from, data.subarray(from, to)));
    const middle = Math.min(at + 1000, data.length);
    await Promise.all([
      write(at, middle),
      client.request(commands.ROUTE_REQUEST, handle),
      write(middle, at + size),
    ]);
  }
  const { payload } = await client.request(commands.READ, handle, encodeRead(0, data.length));
  assert.ok(data.equals(payload));
});

test('TLS 1.2 is accepted only with AEAD cipher suites', async (context) => {
  const { door } = await testServer(context, 1000);
  const handshake = async (ciphers: string) => {
    const options = { host: '127.0.0.1', port: door.port, rejectUnauthorized: false };
    const socket = connectByTls({ ...options, maxVersion: 'TLSv1.2', ciphers });
    await once(socket, 'secureConnect').finally(() => socket.destroy());
  };
  await handshake('ECDHE-ECDSA-AES128-GCM-SHA256');
  await assert.rejects(handshake('ECDHE-ECDSA-AES128-SHA'));
});
