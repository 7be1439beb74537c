/** Tests the memory server's connection limits, timeouts and TLS handling over real sockets. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { describe, type TestContext, test } from 'node:test';
import { connect as connectByTls, type SecureVersion } from 'node:tls';
import { until } from '../../../tests/support/until.ts';
import { testCertificates } from '../../apps/gateway/testing/gateways.ts';
import {
  commands,
  encodeAllocation,
  encodeFrame,
  encodeRead,
  encodeWrite,
  headerBytes,
  leases,
  memoryErrors,
  noHandle,
  readHandle,
  viewOf,
} from '../../apps/memory/model/frames.ts';
import { Regions } from '../../apps/memory/model/regions.ts';
import { reservePort } from '../../apps/memory/reserved-port.ts';
import { MemoryClient } from '../../client/memory-client.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { memoryLimits } from '../../domain/memory/limits.ts';
import { limits } from '../../lib/limits.ts';
import { MemoryServer } from './server.ts';

/** Where clients connect. A server on all addresses treats only 127.0.0.1 as its loopback address. */
const hosts = { loopback: '127.0.0.1', remote: '127.0.0.9' };

async function testServer(
  context: TestContext,
  host: string,
  socketsMax: number,
  name?: string,
  isInherited = false,
) {
  const failures: string[] = [];
  const clock = new ManualClock();
  let key = 0;
  const regions = new Regions({ node: 1, newKey: () => ++key, isFree: () => true });
  regions.lentBytes = 1 << 30;
  const server = new MemoryServer({
    regions,
    clock,
    socketsMax,
    requestCluster(request, done) {
      const isWrong = request.kind === 'key' && request.key === 'wrong';
      setImmediate(() =>
        done(isWrong ? memoryErrors.DENIED : (name ?? assert.fail('unexpected request'))),
      );
    },
    authFailed: (address) => void failures.push(address),
    forward: () => assert.fail('unexpected cluster request'),
  });
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node('memory');
  const reserved = isInherited ? await reservePort({ host: '0.0.0.0', port: 0 }) : undefined;
  server.listen('0.0.0.0', reserved?.port ?? 0, credentials, reserved?.sockets);
  context.after(() => server.close());
  const address = { node: 'nas', node_id: nodeId, host, port: server.port };
  return {
    server,
    clock,
    failures,
    credentials,
    access: { ...address, ca_pem: caPem, ticket: 'a key' },
  };
}

const nodeOfNewCa = async () => (await (await testCertificates()).node('daemon')).credentials;

test('wrong keys are throttled per address and reported, and a valid key is only delayed', async (context) => {
  const { server, clock, failures } = await testServer(context, hosts.loopback, 1000, 'key:ci');
  const authenticate = (localAddress: string, key: string, times = 1) => {
    const socket = connect({ port: server.port, host: '127.0.0.1', localAddress }).on(
      'error',
      () => {},
    );
    context.after(() => socket.destroy());
    const frame = encodeFrame({ command: commands.AUTH }, Buffer.from(key));
    socket.write(Buffer.alloc(frame.length * times, frame));
    return socket;
  };
  const guessers = Array.from({ length: 30 }, () => authenticate('127.0.0.2', 'wrong', 100));
  const { authChecksPerAddressMax: perRound, authFailureDelayMs } = limits;
  await until('the first guesses are rejected', () => failures.length >= perRound);
  for (let count = 0; count < 20; count++)
    assert.match(String(await once(authenticate('127.0.0.3', 'valid'), 'data')), /key:ci$/);
  assert.deepEqual(failures, Array<string>(perRound).fill('127.0.0.2'));
  const neighbour = authenticate('127.0.0.2', 'valid');
  for (const socket of guessers) socket.resetAndDestroy();
  const response = await until('the valid key is accepted', () => {
    clock.advance(authFailureDelayMs);
    return (neighbour.read() as Buffer | null) ?? undefined;
  });
  assert.match(String(response), /key:ci$/);
});

test('a remote client cannot use plain frames', async (context) => {
  const { server } = await testServer(context, hosts.remote, 1000);
  const socket = connect(server.port, hosts.remote).on('error', () => {});
  socket.resume().write(encodeFrame({ command: commands.PING }));
  await until('the server has closed the connection', () => socket.destroyed);
  assert.ok(socket.bytesRead < headerBytes);
});

for (const [listener, host] of Object.entries(hosts)) {
  describe(`the ${listener} listener`, () => {
    test('a TLS client that does not authenticate is disconnected after the timeout', async (context) => {
      const { server, clock } = await testServer(context, host, 1000);
      const socket = connect(server.port, host).on('error', () => {});
      socket.resume().write(Buffer.from([0x16, 3, 1, 0xff]));
      // The timeout starts when the server reads the first byte, which may be after it accepts the client.
      // The test cannot observe that moment, so it keeps advancing the clock.
      const startMs = clock.now();
      await until('the server has closed the connection', () => {
        clock.advance(1000);
        return socket.destroyed;
      });
      assert.ok(clock.now() - startMs > memoryLimits.memoryStalledSeconds * 1000);
    });

    test('the number of connections stays within the socket limit', async (context) => {
      const { server } = await testServer(context, host, 30);
      let closed = 0;
      const sockets = Array.from({ length: 60 }, () => {
        const socket = connect(server.port, host).on('error', () => {});
        socket.resume().write(Buffer.from([0x16, 3, 1, 0xff]));
        return socket.once('close', () => closed++);
      });
      context.after(() => sockets.forEach((socket) => void socket.destroy()));
      await until('thirty connections remain', () => closed >= 30 && server.connections <= 30);
    });

    test('a TLS client that disconnects during large responses is released', async (context) => {
      const { server } = await testServer(context, host, 1000, 'key:ci');
      const size = 1 << 20;
      const allocation = { size, lease: 0, seconds: 0, label: '' };
      const frameOf = (command: number, payload: Uint8Array, handle = noHandle) =>
        encodeFrame({ command, handle, requestId: 1 }, payload);
      const connectAndAbort = async () => {
        const socket = connect(server.port, host).on('error', () => {});
        const client = connectByTls({ socket, rejectUnauthorized: false }).on('error', () => {});
        client.write(frameOf(commands.AUTH, Buffer.from('a key')));
        client.write(frameOf(commands.ALLOC, encodeAllocation(allocation)));
        let received = Buffer.alloc(0);
        for await (const bytes of client.iterator({ destroyOnReturn: false })) {
          received = Buffer.concat([received, bytes as Buffer]);
          if (received.length >= 2 * headerBytes + 'key:ci'.length) break;
        }
        const handle = readHandle(viewOf(received), received.length - headerBytes + 8);
        client.write(frameOf(commands.WRITE, encodeWrite(0, new Uint8Array(size)), handle));
        const readFrame = frameOf(commands.READ, encodeRead(0, size), handle);
        for (let count = 0; count < 20; count++)
          await new Promise((sent) => void client.write(readFrame, sent));
        socket.destroy();
      };
      for (let count = 0; count < 20; count++) await connectAndAbort();
      await until('all connections are released', () => server.connections === 0);
    });

    test('TLS writes queued behind a pending request are stored intact', async (context) => {
      const { access } = await testServer(context, host, 1000, 'key:ci');
      const client = await MemoryClient.open(access);
      context.after(() => client.close());
      const data = randomBytes(4 << 20);
      const allocation = { size: data.length, lease: 0, seconds: 0, label: '' };
      const { handle } = await client.request(
        commands.ALLOC,
        noHandle,
        encodeAllocation(allocation),
      );
      // A long record and the short one after it are decrypted as one large chunk.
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
      const { server } = await testServer(context, host, 1000);
      const handshake = async (ciphers: string, version: SecureVersion = 'TLSv1.2') => {
        const options = { host, port: server.port, rejectUnauthorized: false };
        const socket = connectByTls({
          ...options,
          minVersion: version,
          maxVersion: version,
          ciphers,
        });
        await once(socket, 'secureConnect').finally(() => socket.destroy());
      };
      await handshake('ECDHE-ECDSA-AES128-GCM-SHA256');
      await assert.rejects(handshake('ECDHE-ECDSA-AES128-SHA'));
      await assert.rejects(handshake('ALL', 'TLSv1.1'));
    });

    test("only the current CA's nodes authenticate, and connections survive a new CA", async (context) => {
      for (const isInherited of [false, true]) {
        const { server } = await testServer(context, host, 1000, 'node:nas', isInherited);
        const authenticate = async (identity?: TlsCredentials, session?: Buffer) => {
          const certificate = identity && { key: identity.keyPem, cert: identity.certificatePem };
          const socket = connectByTls({
            host,
            port: server.port,
            rejectUnauthorized: false,
            session,
            ...certificate,
          });
          const sessions: Buffer[] = [];
          socket.on('error', () => {}).on('session', (it: Buffer) => sessions.push(it));
          socket.write(encodeFrame({ command: commands.AUTH }));
          const isAccepted = String(await once(socket, 'data')).endsWith('node:nas');
          return { socket, isAccepted, session: sessions[0] };
        };
        const first = await nodeOfNewCa();
        const second = await nodeOfNewCa();
        server.useCredentials(first);
        const member = await authenticate(first);
        const outsider = await authenticate(second);
        assert.deepEqual([member.isAccepted, outsider.isAccepted], [true, false]);
        assert.ok(!(await authenticate(undefined, outsider.session)).isAccepted);
        server.useCredentials(second);
        Bun.gc(true);
        assert.ok((await authenticate(second)).isAccepted);
        assert.ok(!(await authenticate(first, member.session)).isAccepted);
        member.socket.write(encodeFrame({ command: commands.PING }));
        await once(member.socket, 'data');
      }
    });

    test('a slow reader receives intact data, and a stalled reader is disconnected', async (context) => {
      const { server, clock, access } = await testServer(context, host, 1000, 'key:ci');
      const client = await MemoryClient.open(access);
      const data = randomBytes(1 << 20);
      const allocation = { size: data.length, lease: leases.untilFreed, seconds: 0, label: '' };
      const { handle } = await client.request(
        commands.ALLOC,
        noHandle,
        encodeAllocation(allocation),
      );
      await client.request(commands.WRITE, handle, encodeWrite(0, data));
      client.close();
      const reader = connectByTls({ host, port: server.port, rejectUnauthorized: false });
      context.after(() => reader.destroy());
      const receive = async (length: number): Promise<Buffer> => {
        for (;;) {
          const frame: Buffer | null = reader.read(headerBytes + length);
          if (frame) return frame.subarray(headerBytes);
          await new Promise(setImmediate);
        }
      };
      reader
        .on('error', () => {})
        .write(encodeFrame({ command: commands.AUTH }, Buffer.from('a key')));
      await receive('key:ci'.length);
      const read = encodeFrame({ command: commands.READ, handle }, encodeRead(0, data.length));
      reader.write(Buffer.alloc(read.length * 200, read));
      for (let count = 0; count < 20; count++) {
        // The server fills the socket's buffers in these turns.
        for (let turn = 0; turn < 50; turn++) await new Promise(setImmediate);
        assert.ok(data.equals(await receive(data.length)));
      }
      await until('the server has closed the connection', () => {
        clock.advance(memoryLimits.memoryStalledSeconds * 1000);
        return server.connections === 0;
      });
    });
  });
}
