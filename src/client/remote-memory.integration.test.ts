/** Tests for `RemoteMemory` and `regionFiles`, using golden frames and a misbehaving server. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { AddressInfo, Socket } from 'node:net';
import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { type TestContext, test } from 'node:test';
import { createServer } from 'node:tls';
import { until } from '../../tests/support/until.ts';
import { testCertificates } from '../apps/gateway/testing/gateways.ts';
import {
  commands,
  encodeFrame,
  encodeRegionInfo,
  headerBytes,
  readHeader,
  viewOf,
} from '../apps/memory/model/frames.ts';
import { regionFiles } from './region-files.ts';
import { RemoteMemory } from './remote-memory.ts';

const fixture = new URL('../apps/memory/model/fixtures/frames.json', import.meta.url);
const golden: readonly { readonly name: string; readonly bytes: string }[] = JSON.parse(
  readFileSync(fixture, 'utf8'),
);
const frames = new Map(golden.map(({ name, bytes }) => [name, Buffer.from(bytes, 'hex')]));

function goldenFrame(name: string): Buffer {
  const frame = frames.get(name);
  assert.ok(frame, `unknown golden frame: ${name}`);
  return frame;
}

test('every method sends the golden request frame and decodes the response', async (context) => {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node('memory');
  const { keyPem: key, certificatePem: cert } = credentials;
  const emptyResponse = 'OK 7 to ALLOC';
  let received = '';
  let reply = emptyResponse;
  let handlePrefix = nodeId.slice(0, 4);
  const server = createServer({ key, cert }, (socket) => {
    // Each request arrives in one chunk, because it is small and requests are sequential.
    socket.on('data', (frame: Buffer) => {
      const numbered = Buffer.from(goldenFrame(reply));
      frame.copy(numbered, 20, 20, 24);
      numbered.write(handlePrefix, 8, 'hex');
      frame.writeUInt32BE(7, 20);
      received = frame.toString('hex');
      socket.write(numbered);
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  // `address()` returns an `AddressInfo` for a TCP server.
  const { port } = server.address() as AddressInfo;
  const access = { node: 'nas', node_id: nodeId, host: '127.0.0.1', port, ca_pem: caPem };
  const memory = new RemoteMemory(async () => ({ ...access, ticket: 'mk1_a_b_c' }));
  context.after(() => {
    memory.close();
    server.close();
  });

  const handle = '0102030405060708';
  const allocated = { handle: handlePrefix + handle.slice(4), node: 'nas' };
  await memory.free(handle);
  const calls: readonly (readonly [string, string, () => Promise<unknown>, unknown])[] = [
    [
      'ALLOC 7: 1024 bytes, 1 h lease, label weights',
      emptyResponse,
      () => memory.allocate(1024, { seconds: 3600, label: 'weights' }),
      allocated,
    ],
    [
      'ALLOC 7: 2048 bytes, no expiry',
      emptyResponse,
      () => memory.allocate(2048, { keep: true }),
      allocated,
    ],
    [
      'ALLOC 7: 2048 bytes, persistent',
      emptyResponse,
      () => memory.allocate(2048, { keep: true, persist: true }),
      allocated,
    ],
    [
      'ALLOC 7: 2048 bytes, 2 replicas',
      emptyResponse,
      () => memory.allocate(2048, { keep: true, replicas: 2 }),
      allocated,
    ],
    [
      'GRANT 7: read access for user:anna',
      emptyResponse,
      () => memory.grant(handle, 'user:anna', 'r'),
      undefined,
    ],
    ['WRITE 7: hello at 16', emptyResponse, () => memory.write(handle, 'hello', 16), 5],
    [
      'READ 7: 5 bytes at 16',
      'OK 7 to READ: hello',
      () => memory.read(handle, 16, 5),
      Buffer.from('hello'),
    ],
    [
      'CAS 7: expect 1, set 2 at 8',
      'OK 7 to ADD: value 1',
      () => memory.swap(handle, 8, 1n, 2n),
      1n,
    ],
    ['ADD 7: -1 at 8', 'OK 7 to ADD: value 1', () => memory.add(handle, 8, -1n), 1n],
    [
      'STAT 7 of a region',
      'OK 7 to STAT of a region',
      async () => (await memory.stat(handle)).label,
      'weights',
    ],
    [
      'REALLOC 7: 2048 bytes, lease unchanged',
      emptyResponse,
      () => memory.resize(handle, 2048),
      undefined,
    ],
    ['FREE 7', emptyResponse, () => memory.free(handle), undefined],
  ];
  for (const [requestName, responseName, call, result] of calls) {
    reply = responseName;
    assert.deepEqual(await call(), result, requestName);
    assert.equal(received, goldenFrame(requestName).toString('hex'), requestName);
  }
  reply = emptyResponse;
  await memory.allocate(1, { seconds: 1e12 });
  assert.equal(received.slice(64, 72), 'ffffffff', 'a long lease is clamped to the maximum');
  await memory.allocate(1, { seconds: -1 });
  assert.equal(received.slice(64, 72), '00000000', 'a negative lease is clamped to zero');
  reply = 'ERROR 7: DENIED';
  await assert.rejects(memory.write(handle, Buffer.of()), { code: 'PERMISSION_DENIED' });
  await assert.rejects(memory.read(handle, 5, 0), { code: 'PERMISSION_DENIED' });
  await assert.rejects(memory.free(handle), { code: 'PERMISSION_DENIED', message: 'not yours' });

  // A hostile node must not be able to claim the region of another node.
  reply = emptyResponse;
  handlePrefix = handlePrefix === 'ffff' ? 'eeee' : 'ffff';
  await assert.rejects(memory.allocate(1024), /another node's region/);
});

test('a connection that fails before any command is sent is retried, even for ADD', async (context) => {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node('memory');
  const { keyPem: key, certificatePem: cert } = credentials;
  const server = createServer({ key, cert }, (socket) => {
    socket.on('data', (frame: Buffer) => {
      const sum = Buffer.from(goldenFrame('OK 7 to ADD: value 1'));
      frame.copy(sum, 20, 20, 24);
      socket.write(sum);
    });
  });
  server.once('connection', (socket: Socket) => void socket.destroy());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  // `address()` returns an `AddressInfo` for a TCP server.
  const { port } = server.address() as AddressInfo;
  const access = { node: 'nas', node_id: nodeId, host: '127.0.0.1', port, ca_pem: caPem };
  const memory = new RemoteMemory(async () => ({ ...access, ticket: 'mk1_a_b_c' }));
  context.after(() => {
    memory.close();
    server.close();
  });
  assert.equal(await memory.add('0102030405060708', 0, 1n), 1n);
});

/**
 * Starts a malicious memory server. It reports every region as `size` bytes, and responds to READ
 * and WRITE with `responseBytes` bytes, or not at all if that is null.
 */
async function hostileMemory(context: TestContext, size: number, responseBytes: number | null) {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node('memory');
  const { keyPem: key, certificatePem: cert } = credentials;
  const received: number[] = [];
  const sockets = new Set<Socket>();
  const server = createServer({ key, cert }, (socket) => {
    sockets.add(socket);
    socket.on('error', () => {}).on('close', () => sockets.delete(socket));
    let left: Buffer = Buffer.alloc(0);
    socket.on('data', (bytes: Buffer) => {
      left = Buffer.concat([left, bytes]);
      while (left.length >= headerBytes) {
        const { command, handle, requestId, size: length } = readHeader(viewOf(left), 0);
        if (left.length < headerBytes + length) return;
        left = left.subarray(headerBytes + length);
        received.push(command);
        const info = { handle, size, seconds: 0, lease: 2, rights: 1, label: '' };
        const defaults = { isPersistent: false, replicas: 1, replicasNow: 1 };
        const isData = command === commands.READ || command === commands.WRITE;
        if (isData && responseBytes === null) continue;
        const payload =
          command === commands.STAT
            ? encodeRegionInfo({ ...info, ...defaults })
            : new Uint8Array(isData ? (responseBytes ?? 0) : 0);
        const own = { ...handle, node: Number.parseInt(nodeId.slice(0, 4), 16) };
        socket.write(encodeFrame({ command: commands.OK, handle: own, requestId }, payload));
      }
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  context.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  // `address()` returns an `AddressInfo` for a TCP server.
  const { port } = server.address() as AddressInfo;
  const about = { node: 'liar', node_id: nodeId, host: '127.0.0.1', port, ca_pem: caPem };
  return { way: { ...about, ticket: 'mk1_a_b_c' }, asked: received, sockets };
}

const region = '0102030405060708';
const drain = (content: Readable) => finished(content.resume());

test('a region download never exceeds the available disk space', async (context) => {
  const { way: access, asked: received } = await hostileMemory(context, 2 ** 50, 1 << 20);
  const { signal } = new AbortController();
  const large = { signal, headroomBytes: async () => 2 ** 40 };
  await assert.rejects(regionFiles.fetch(access, region, large, drain), { code: 'STORAGE_FULL' });
  assert.ok(!received.includes(commands.READ));
  let left = 5;
  const shrinking = { signal, headroomBytes: async () => (left-- > 0 ? 2 ** 51 : -1) };
  await assert.rejects(regionFiles.fetch(access, region, shrinking, drain), {
    code: 'STORAGE_FULL',
  });
});

test('a READ response of the wrong length is rejected', async (context) => {
  for (const bytes of [0, 4 << 20]) {
    const { way: access } = await hostileMemory(context, 1 << 20, bytes);
    const target = { signal: new AbortController().signal, headroomBytes: async () => 2 ** 40 };
    await assert.rejects(regionFiles.fetch(access, region, target, drain), {
      code: 'UNAVAILABLE',
    });
  }
});

test('an endless region download stops when it is aborted', async (context) => {
  const { way: access, sockets } = await hostileMemory(context, 2 ** 50, 1 << 20);
  const end = new AbortController();
  const target = { signal: end.signal, headroomBytes: async () => 2 ** 51 };
  let hasData = false;
  const download = regionFiles.fetch(access, region, target, (content) =>
    drain(
      content.once('data', () => {
        hasData = true;
      }),
    ),
  );
  download.catch(() => {});
  await until('data arrives', () => hasData);
  end.abort();
  await assert.rejects(download, { code: 'CONFLICT' });
  await until('the connection closes', () => sockets.size === 0);
});

test('a stalled region upload stops when it is aborted', async (context) => {
  const { way: access, asked: received, sockets } = await hostileMemory(context, 5, null);
  const body = Readable.from([Buffer.from('hello')]);
  const end = new AbortController();
  const storing = regionFiles.store(access, { body, sizeBytes: 5 }, 'out', end.signal);
  storing.catch(() => {});
  await until('WRITE is sent', () => received.includes(commands.WRITE));
  end.abort();
  await assert.rejects(storing, { code: 'CONFLICT' });
  await until('the connection closes', () => sockets.size === 0);
});

test('a server that trickles its response times out', async (context) => {
  const { way: access, asked: received, sockets } = await hostileMemory(context, 5, null);
  const memory = new RemoteMemory(async () => access, 1000);
  context.after(() => memory.close());
  const reading = memory.read(region, 0, 1 << 20);
  reading.catch(() => {});
  await until('READ is sent', () => received.includes(commands.READ));
  const head = { command: commands.OK, handle: { node: 0, key: 0 } };
  // Send a few unsolicited responses, then the response to READ one byte at a time.
  const reply = encodeFrame({ ...head, requestId: 2 }, new Uint8Array(1 << 20));
  const stray = encodeFrame({ ...head, requestId: 77 }, new Uint8Array(10));
  let sent = 0;
  const timer = setInterval(() => {
    sent += 1;
    for (const socket of sockets)
      socket.write(sent < 5 ? stray : reply.subarray(sent - 5, sent - 4));
  }, 20);
  context.after(() => clearInterval(timer));
  await assert.rejects(reading, { code: 'TIMEOUT' });
});
