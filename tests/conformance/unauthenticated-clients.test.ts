/**
 * Tests that the link, HTTPS and gossip listeners withstand idle and flooding unauthenticated
 * clients.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, type Socket, type TcpNetConnectOpts } from 'node:net';
import { afterEach, describe, test } from 'node:test';
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from 'node:tls';
import { testCluster } from '../../src/daemon/testing/cluster.ts';
import { limits } from '../../src/lib/limits.ts';
import { createTlsServer } from '../../src/lib/net/listeners.ts';
import { TcpStreams } from '../../src/lib/net/tcp-streams.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { serverTiming } from '../../src/platform/http/server-timing.ts';
import { TlsListener } from '../../src/platform/link/tls/listener.ts';
import { createThrowawayAuthority } from '../support/throwaway-authority.ts';
import { until } from '../support/until.ts';

interface OpenServer {
  readonly port: number;
  /** Resolves once a well-behaved client from this address has been served. */
  serves(from: string): Promise<void>;
  stop(): Promise<void>;
}

interface TestedServer {
  /** @param timeoutMs How long an idle, unauthenticated connection may stay open. */
  open(timeoutMs: number): Promise<OpenServer>;
  readonly connectionsMax: number;
}

const longTimeoutMs = 600_000;
const servers: Readonly<Record<string, TestedServer>> = {
  link: { open: openLink, connectionsMax: limits.handshakesMax },
  https: { open: openHttps, connectionsMax: limits.handshakesMax },
  gossip: { open: openGossip, connectionsMax: limits.gossipStreamsMax },
};

const opened: { destroy(): void }[] = [];
afterEach(() => {
  for (const socket of opened.splice(0)) socket.destroy();
});

async function connectPlain(port: number, from = '127.0.0.1'): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', localAddress: from });
  opened.push(socket);
  socket.on('error', () => {}).resume();
  await once(socket, 'connect');
  return socket;
}

for (const [name, { open, connectionsMax }] of Object.entries(servers)) {
  describe(`the ${name} listener`, () => {
    test('disconnects a client that sends nothing', async () => {
      const server = await open(100);
      const silent = await connectPlain(server.port);
      if (!silent.closed) await once(silent, 'close');
      await server.stop();
    });

    test('stops while idle connections are open', async () => {
      const server = await open(longTimeoutMs);
      for (let count = 0; count < 10; count++) await connectPlain(server.port);
      await server.stop();
    });

    test('serves other clients while one address exceeds the connection limit', async () => {
      const server = await open(longTimeoutMs);
      const greedy: Socket[] = [];
      while (greedy.length <= connectionsMax) {
        const some = Array.from({ length: 64 }, () => connectPlain(server.port, '127.0.0.2'));
        greedy.push(...(await Promise.all(some)));
      }
      await server.serves('127.0.0.3');
      await until('the oldest flooding connection is closed', () => greedy.at(0)?.closed);
      await server.stop();
    });
  });
}

test('an address that abandons many handshakes is disconnected until its budget has refilled', async () => {
  const { credentials } = await (await createThrowawayAuthority()).certify('server');
  let nowMs = 0;
  let closed = 0;
  const server = createTlsServer({
    clock: { now: () => nowMs },
    credentials,
    requiresCertificate: false,
    accept: () => true,
  });
  server.on('connection', (socket: Socket) => socket.once('close', () => (closed += 1)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const handshake = (localAddress: string) => connectSecure(port, { localAddress });
  for (let count = 0; count < limits.failedHandshakesBurst; count++)
    (await connectPlain(port, '127.0.0.2')).end();
  await until('the burst is used up', () => closed === limits.failedHandshakesBurst);
  // Successful handshakes use none of the budget.
  for (let count = 0; count < 3; count++) (await handshake('127.0.0.2')).end();
  (await connectPlain(port, '127.0.0.2')).end();
  await until('the budget is overdrawn', () => closed === limits.failedHandshakesBurst + 4);
  await assert.rejects(handshake('127.0.0.2'));
  await handshake('127.0.0.3');
  nowMs += 1000;
  await handshake('127.0.0.2');
  server.close();
});

async function openLink(timeoutMs: number): Promise<OpenServer> {
  const authority = await createThrowawayAuthority();
  const { credentials } = await authority.certify('controller');
  const member = await authority.certify('member');
  const listener = new TlsListener({
    host: '127.0.0.1',
    port: 0,
    clock: createSystemClock(),
    handshakeMs: timeoutMs,
    credentials: () => credentials,
    isAllowed: ({ nodeId }) => nodeId === member.nodeId,
    refused: () => {},
  });
  await listener.start((connection) => {
    connection.write('welcome\n');
    return { lines: () => {}, overflow: () => {}, closed: () => {} };
  });
  const { keyPem: key, certificatePem: cert } = member.credentials;
  return {
    port: listener.port,
    serves: async (from) => {
      const socket = await connectSecure(listener.port, { localAddress: from, key, cert });
      await once(socket, 'data');
    },
    stop: () => listener.stop(),
  };
}

async function openHttps(timeoutMs: number): Promise<OpenServer> {
  const timing = { ...serverTiming, headMs: timeoutMs, idleMs: timeoutMs };
  const { apiServer: server, stop } = await testCluster({ timing });
  return {
    port: server.port,
    serves: async (from) => {
      const socket = await connectSecure(server.port, { localAddress: from });
      socket.write('GET /health HTTP/1.1\r\nhost: x\r\n\r\n');
      const [response] = (await once(socket, 'data')) as [Buffer];
      assert.match(response.toString(), /^HTTP\/1.1 200 /);
    },
    stop,
  };
}

async function openGossip(timeoutMs: number): Promise<OpenServer> {
  const streams = new TcpStreams({ host: '127.0.0.1', port: 0 }, timeoutMs);
  await streams.start((stream) => ({
    data: (bytes) => stream.write(bytes, true),
    closed: () => {},
  }));
  return {
    port: streams.port,
    serves: async (from) => {
      const socket = await connectPlain(streams.port, from);
      socket.write('hello');
      await once(socket, 'data');
    },
    stop: () => streams.stop(),
  };
}

async function connectSecure(
  port: number,
  options: ConnectionOptions & Pick<TcpNetConnectOpts, 'localAddress'>,
): Promise<TLSSocket> {
  const socket = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false, ...options });
  opened.push(socket);
  socket.on('error', () => {});
  await once(socket, 'secureConnect');
  return socket;
}
