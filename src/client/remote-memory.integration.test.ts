import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import type { AddressInfo, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { createServer } from 'node:tls';
import { until } from '../../tests/support/until.ts';
import { testCertificates } from '../gateway/testing/gateways.ts';
import {
  commands,
  encodeFacts,
  encodeFrame,
  headerBytes,
  readHeader,
  viewOf,
} from '../memory/model/frames.ts';
import { regionFiles } from './region-files.ts';
import { RemoteMemory } from './remote-memory.ts';

const fixture = new URL('../memory/model/fixtures/frames.json', import.meta.url);
const golden: readonly { readonly name: string; readonly bytes: string }[] = JSON.parse(
  readFileSync(fixture, 'utf8'),
);
const frames = new Map(golden.map(({ name, bytes }) => [name, Buffer.from(bytes, 'hex')]));

function frameCalled(name: string): Buffer {
  const frame = frames.get(name);
  assert.ok(frame, `there is no such frame: ${name}`);
  return frame;
}

test('every call sends the frames that other clients send, and reads the answers', async (context) => {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node();
  const { keyPem: key, certificatePem: cert } = credentials;
  const nothing = 'OK 7 to ALLOC';
  let asked = '';
  let answer = nothing;
  const server = createServer({ key, cert }, (socket) => {
    // Each question comes whole: it is small, and the next one waits for the answer.
    socket.on('data', (frame: Buffer) => {
      const numbered = Buffer.from(frameCalled(answer));
      frame.copy(numbered, 20, 20, 24);
      frame.writeUInt32BE(7, 20);
      asked = frame.toString('hex');
      socket.write(numbered);
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  // Of a TCP server it is an object.
  const { port } = server.address() as AddressInfo;
  const way = { node: 'nas', node_id: nodeId, host: '127.0.0.1', port, ca_pem: caPem };
  const memory = new RemoteMemory(async () => ({ ...way, ticket: 'mk1_a_b_c' }));
  context.after(() => {
    memory.close();
    server.close();
  });

  const handle = '0102030405060708';
  await memory.free(handle);
  const calls: readonly (readonly [string, string, () => Promise<unknown>, unknown])[] = [
    [
      'ALLOC 7: 1024 bytes for an hour, called weights',
      nothing,
      () => memory.allocate(1024, { seconds: 3600, label: 'weights' }),
      { handle, node: 'nas' },
    ],
    [
      'ALLOC 7: 2048 bytes until they are freed',
      nothing,
      () => memory.allocate(2048, { keep: true }),
      { handle, node: 'nas' },
    ],
    [
      'ALLOC 7: 2048 bytes that survive a reboot',
      nothing,
      () => memory.allocate(2048, { keep: true, persist: true }),
      { handle, node: 'nas' },
    ],
    [
      'ALLOC 7: 2048 bytes on two machines',
      nothing,
      () => memory.allocate(2048, { keep: true, replicas: 2 }),
      { handle, node: 'nas' },
    ],
    [
      'GRANT 7: user:anna may read',
      nothing,
      () => memory.grant(handle, 'user:anna', 'r'),
      undefined,
    ],
    ['WRITE 7: hello at 16', nothing, () => memory.write(handle, 'hello', 16), 5],
    [
      'READ 7: 5 bytes at 16',
      'OK 7 to READ: hello',
      () => memory.read(handle, 16, 5),
      Buffer.from('hello'),
    ],
    [
      'CAS 7: 2 instead of 1 at 8',
      'OK 7 to ADD: it is 1',
      () => memory.swap(handle, 8, 1n, 2n),
      1n,
    ],
    ['ADD 7: -1 at 8', 'OK 7 to ADD: it is 1', () => memory.add(handle, 8, -1n), 1n],
    [
      'STAT 7 of a region',
      'OK 7 to STAT of a region',
      async () => (await memory.stat(handle)).label,
      'weights',
    ],
    [
      'REALLOC 7: 2048 bytes, the lease as it is',
      nothing,
      () => memory.resize(handle, 2048),
      undefined,
    ],
    ['FREE 7', nothing, () => memory.free(handle), undefined],
  ];
  for (const [question, answered, call, result] of calls) {
    answer = answered;
    assert.deepEqual(await call(), result, question);
    assert.equal(asked, frameCalled(question).toString('hex'), question);
  }
  answer = nothing;
  await memory.allocate(1, { seconds: 1e12 });
  assert.equal(asked.slice(64, 72), 'ffffffff', 'a lease that is too long is as long as can be');
  await memory.allocate(1, { seconds: -1 });
  assert.equal(asked.slice(64, 72), '00000000', 'a lease that is over is none');
  answer = 'ERROR 7: DENIED';
  await assert.rejects(memory.write(handle, Buffer.of()), { code: 'PERMISSION_DENIED' });
  await assert.rejects(memory.read(handle, 5, 0), { code: 'PERMISSION_DENIED' });
  await assert.rejects(memory.free(handle), { code: 'PERMISSION_DENIED', message: 'not yours' });
});

test('a connection that is cut before anything was asked is made again, whatever is asked then', async (context) => {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node();
  const { keyPem: key, certificatePem: cert } = credentials;
  const server = createServer({ key, cert }, (socket) => {
    socket.on('data', (frame: Buffer) => {
      const sum = Buffer.from(frameCalled('OK 7 to ADD: it is 1'));
      frame.copy(sum, 20, 20, 24);
      socket.write(sum);
    });
  });
  server.once('connection', (socket: Socket) => void socket.destroy());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  // Of a TCP server it is an object.
  const { port } = server.address() as AddressInfo;
  const way = { node: 'nas', node_id: nodeId, host: '127.0.0.1', port, ca_pem: caPem };
  const memory = new RemoteMemory(async () => ({ ...way, ticket: 'mk1_a_b_c' }));
  context.after(() => {
    memory.close();
    server.close();
  });
  assert.equal(await memory.add('0102030405060708', 0, 1n), 1n);
});

/**
 * The memory of a member that lies: a region has this size, and each answer so many bytes; null: none comes.
 */
async function hostileMemory(context: TestContext, size: number, answerBytes: number | null) {
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node();
  const { keyPem: key, certificatePem: cert } = credentials;
  const asked: number[] = [];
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
        asked.push(command);
        const facts = { handle, size, seconds: 0, lease: 2, rights: 1, label: '' };
        const usual = { isPersistent: false, replicas: 1, replicasNow: 1 };
        const isData = command === commands.READ || command === commands.WRITE;
        if (isData && answerBytes === null) continue;
        const payload =
          command === commands.STAT
            ? encodeFacts({ ...facts, ...usual })
            : new Uint8Array(isData ? (answerBytes ?? 0) : 0);
        socket.write(encodeFrame({ command: commands.OK, handle, requestId }, payload));
      }
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const directory = await mkdtemp(join(tmpdir(), 'region-'));
  context.after(async () => {
    for (const socket of sockets) socket.destroy();
    server.close();
    await rm(directory, { recursive: true });
  });
  // Of a TCP server it is an object.
  const { port } = server.address() as AddressInfo;
  const about = { node: 'liar', node_id: nodeId, host: '127.0.0.1', port, ca_pem: caPem };
  return { way: { ...about, ticket: 'mk1_a_b_c' }, asked, sockets, directory };
}

const region = '0102030405060708';
const unused = () => Promise.reject(new Error('nobody uses half a region'));

test('a region takes no more of the disk of a task than there is room for, whatever its machine says', async (context) => {
  const { way, asked, directory } = await hostileMemory(context, 2 ** 50, 1 << 20);
  const { signal } = new AbortController();
  const large = { directory, signal, roomBytes: () => 2 ** 40 };
  await assert.rejects(regionFiles.fetch(way, region, large, unused), { code: 'STORAGE_FULL' });
  assert.ok(!asked.includes(commands.READ));
  let left = 5;
  const shrinking = { directory, signal, roomBytes: () => (left-- > 0 ? 2 ** 51 : -1) };
  await assert.rejects(regionFiles.fetch(way, region, shrinking, unused), { code: 'STORAGE_FULL' });
  assert.deepEqual(await readdir(directory), []);
});

test('who sends more or less of a region than was asked for is not believed', async (context) => {
  for (const bytes of [0, 4 << 20]) {
    const { way, directory } = await hostileMemory(context, 1 << 20, bytes);
    const place = { directory, signal: new AbortController().signal, roomBytes: () => 2 ** 40 };
    await assert.rejects(regionFiles.fetch(way, region, place, unused), { code: 'UNAVAILABLE' });
    assert.deepEqual(await readdir(directory), []);
  }
});

test('a region that comes without end ends with the task that wants it', async (context) => {
  const { way, sockets, directory } = await hostileMemory(context, 2 ** 50, 1 << 20);
  const end = new AbortController();
  const place = { directory, signal: end.signal, roomBytes: () => 2 ** 51 };
  const coming = regionFiles.fetch(way, region, place, unused);
  coming.catch(() => {});
  const file = join(directory, `region-${region}`);
  await until('it comes', async () => (await stat(file).catch(() => null))?.size ?? 0);
  end.abort();
  await assert.rejects(coming, { code: 'CONFLICT' });
  await until('nothing comes any more', () => sockets.size === 0);
  await until('nothing stays', async () => (await readdir(directory)).length === 0);
});

test('a machine that takes a file of a task without end is left when nobody waits for it', async (context) => {
  const { way, asked, sockets, directory } = await hostileMemory(context, 5, null);
  const path = join(directory, 'out');
  await writeFile(path, 'hello');
  const end = new AbortController();
  const storing = regionFiles.store(way, { path, sizeBytes: 5 }, 'out', end.signal);
  storing.catch(() => {});
  await until('it is sent', () => asked.includes(commands.WRITE));
  end.abort();
  await assert.rejects(storing, { code: 'CONFLICT' });
  await until('the connection ends', () => sockets.size === 0);
});

test('a machine that says a little now and then is given up as one that says nothing', async (context) => {
  const { way, asked, sockets } = await hostileMemory(context, 5, null);
  const memory = new RemoteMemory(async () => way, 1000);
  context.after(() => memory.close());
  const reading = memory.read(region, 0, 1 << 20);
  reading.catch(() => {});
  await until('it is asked', () => asked.includes(commands.READ));
  const head = { command: commands.OK, handle: { node: 0, key: 0 } };
  // The first answer to READ, byte by byte; before it, some that nobody has asked for.
  const answer = encodeFrame({ ...head, requestId: 2 }, new Uint8Array(1 << 20));
  const stray = encodeFrame({ ...head, requestId: 77 }, new Uint8Array(10));
  let sent = 0;
  const timer = setInterval(() => {
    sent += 1;
    for (const socket of sockets)
      socket.write(sent < 5 ? stray : answer.subarray(sent - 5, sent - 4));
  }, 20);
  context.after(() => clearInterval(timer));
  await assert.rejects(reading, { code: 'TIMEOUT' });
});
