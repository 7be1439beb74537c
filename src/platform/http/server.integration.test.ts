/** Tests of `ApiServer`: timeouts, TLS settings, sockets, certificate renewal and shutdown. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { stat, writeFile } from 'node:fs/promises';
import { connect as connectPlain } from 'node:net';
import { after, before, test } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../daemon/testing/cluster.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { ApiServer, type RequestRouter } from './server.ts';
import { serverTiming } from './server-timing.ts';
import { TestClient } from './testing/client.ts';

const timing = { ...serverTiming, headMs: 200, bodyMs: 200, idleMs: 600, checkMs: 50 };
const spec = { command: ['true'], queue_if_unsatisfiable: true };

let cluster: TestCluster;
let key: string;

before(async () => {
  cluster = await testCluster({ timing });
  key = await cluster.key('admin');
});
after(() => cluster.stop());

async function tlsConnection(options: ConnectionOptions = {}) {
  const { port } = cluster.apiServer;
  const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false, ...options });
  socket.on('error', () => undefined);
  await once(socket, 'secureConnect');
  return socket;
}

async function closeOf(socket: NodeJS.EventEmitter): Promise<void> {
  await new Promise((resolve) => {
    socket.once('close', resolve);
    socket.on('data', () => undefined);
  });
}

test('a client that sends its headers byte by byte is disconnected', async () => {
  const socket = await tlsConnection();
  const drip = setInterval(() => socket.write('x'), 40);
  socket.write('GET /health HTTP/1.1\r\nx-');
  await closeOf(socket);
  clearInterval(drip);
});

test('a client that sends its body byte by byte is disconnected', async () => {
  const socket = await tlsConnection();
  socket.write(
    `POST /api/v1/tasks HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${key}\r\n` +
      'content-type: application/json\r\ncontent-length: 100000\r\n\r\n',
  );
  const drip = setInterval(() => socket.write(' '), 40);
  await closeOf(socket);
  clearInterval(drip);
});

test('a client that never finishes the TLS handshake is disconnected', async () => {
  const socket = connectPlain(cluster.apiServer.port, '127.0.0.1');
  await once(socket, 'connect');
  socket.write(Buffer.from([0x16, 0x03, 0x01]));
  await closeOf(socket);
});

test('an idle connection is closed', async () => {
  await closeOf(await tlsConnection());
});

test('an upload may take longer than an ordinary body', async () => {
  const socket = await tlsConnection();
  socket.write(
    `PUT /api/v1/blobs/${'a'.repeat(64)} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${key}\r\n` +
      'content-length: 12\r\n\r\n',
  );
  for (let sent = 0; sent < 12; sent++) {
    await new Promise((resolve) => setTimeout(resolve, 50));
    socket.write('x');
  }
  const [reply] = (await once(socket, 'data')) as [Buffer];
  assert.match(reply.toString(), /^HTTP\/1.1 400 .*does not match its SHA-256 hash/s);
  socket.destroy();
});

test('TLS 1.1 and plain HTTP are rejected', async () => {
  await assert.rejects(tlsConnection({ maxVersion: 'TLSv1.1' }));
  const plain = connectPlain(cluster.apiServer.port, '127.0.0.1');
  plain.write('GET /health HTTP/1.1\r\nhost: x\r\n\r\n');
  const chunks: Buffer[] = [];
  plain.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', () => undefined);
  await once(plain, 'close');
  assert.doesNotMatch(Buffer.concat(chunks).toString('latin1'), /200 OK/);
});

test('TLS 1.2 rejects weak cipher suites, also after certificate renewal', async () => {
  const old = { maxVersion: 'TLSv1.2' } as const;
  for (let time = 0; time < 2; time++) {
    await assert.rejects(tlsConnection({ ...old, ciphers: 'ECDHE-ECDSA-AES128-SHA' }));
    (await tlsConnection({ ...old, ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' })).destroy();
    cluster.apiServer.replaceCredentials(cluster.credentials, () => true);
  }
});

test('the local socket is accessible only to its owner', async () => {
  const stats = await stat(`${cluster.home}/muster.sock`);
  assert.equal(stats.mode & 0o777, 0o600);
});

test('stopping ends long polls, logs and uploads, and frees the port', async () => {
  // The long grace period makes the test time out if any request has to be force-closed.
  const other = await testCluster({ timing: { ...serverTiming, stopMs: 600_000 } });
  const client = new TestClient(other.apiServer);
  const otherKey = await other.key('admin');
  const created = await client.call('POST', '/api/v1/tasks', {
    key: otherKey,
    json: { ...spec, stdin: 'stream' },
  });
  const { id } = created.json.data as { id: string };
  const waiting = client.call('GET', `/api/v1/tasks/${id}/wait`, { key: otherKey });
  const followed = await client.open('GET', `/api/v1/tasks/${id}/logs?follow=true`, {
    key: otherKey,
    headers: { accept: 'text/event-stream' },
  });
  const idle = connect({
    port: other.apiServer.port,
    host: '127.0.0.1',
    rejectUnauthorized: false,
  });
  await once(idle, 'secureConnect');
  const { port } = other.apiServer;
  const stopped = other.stop();
  const reply = await waiting;
  assert.equal(reply.status, 200);
  assert.equal((reply.json.data as { state: string }).state, 'queued');
  assert.doesNotMatch(await followed.body.text(), /event: end/);
  await stopped;
  await client.close();
  const refused = connectPlain(port, '127.0.0.1');
  const [error] = (await once(refused, 'error')) as [NodeJS.ErrnoException];
  assert.equal(error.code, 'ECONNREFUSED');
});

test('a port in use or an invalid address fails with UNAVAILABLE, and stop is idempotent', async () => {
  const joined = await cluster.join('clash');
  const taken = await testForwardingServer(cluster, joined);
  const { apiServer } = taken;
  const clash = () => testForwardingServer(cluster, joined, undefined, { port: apiServer.port });
  await assert.rejects(clash(), { code: 'UNAVAILABLE' });
  const foreign = () => testForwardingServer(cluster, joined, undefined, { host: '192.0.2.1' });
  await assert.rejects(foreign(), { code: 'UNAVAILABLE' });
  await apiServer.stop();
  await apiServer.stop();
});

test('a socket left by a crash is replaced', async () => {
  const joined = await cluster.join('crashed');
  await writeFile(`${cluster.home}/${joined.nodeId.slice(0, 8)}.sock`, '');
  const { apiServer, socketPath } = await testForwardingServer(cluster, joined);
  const client = new TestClient(socketPath);
  assert.equal((await client.call('GET', '/health')).status, 200);
  await client.close();
  await apiServer.stop();
});

test('new connections get a renewed certificate, and existing ones stay open', async () => {
  const joined = await cluster.join('renewed');
  const old = await tlsConnection();
  const serial = old.getPeerCertificate().serialNumber;
  cluster.apiServer.replaceCredentials(joined.credentials, () => true);
  const fresh = await tlsConnection();
  assert.notEqual(fresh.getPeerCertificate().serialNumber, serial);
  old.write('GET /health HTTP/1.1\r\nhost: x\r\n\r\n');
  const [reply] = (await once(old, 'data')) as [Buffer];
  assert.match(reply.toString(), /^HTTP\/1.1 200 /);
  old.destroy();
  fresh.destroy();
  cluster.apiServer.replaceCredentials(cluster.credentials, () => true);
});

test('a connection with a no longer trusted certificate is closed, and others stay open', async () => {
  const { keyPem, certificatePem } = (await cluster.join('outdated')).credentials;
  const browser = await tlsConnection();
  const assertResponds = async () => {
    browser.write('GET /health HTTP/1.1\r\nhost: x\r\n\r\n');
    const [reply] = (await once(browser, 'data')) as [Buffer];
    assert.match(reply.toString(), /^HTTP\/1.1 200 /);
  };
  await assertResponds();
  const node = await tlsConnection({ key: keyPem, cert: certificatePem });
  const cut = once(node.resume(), 'close');
  cluster.apiServer.replaceCredentials(cluster.credentials, () => false);
  await cut;
  await assertResponds();
  browser.destroy();
});

const stubApp: RequestRouter = { routing: (_request, response) => void response.end('here') };

async function lazyServer(host: string, makeApp: () => Promise<RequestRouter>): Promise<ApiServer> {
  const { credentials } = await cluster.join(`at-${host.replace(/\W/g, '-')}`);
  return new ApiServer({
    makeApp,
    isLazy: true,
    clock: createSystemClock(),
    host,
    port: 0,
    socketPath: `${cluster.home}/lazy.sock`,
    credentials,
    timing,
    stopping: new AbortController(),
    close: async () => {},
  });
}

test('a server on 0.0.0.0 is also reachable over IPv6', async () => {
  const apiServer = await lazyServer('0.0.0.0', async () => stubApp);
  await apiServer.start();
  for (const host of ['127.0.0.1', '::1']) {
    const socket = connect({ host, port: apiServer.port, rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    socket.destroy();
  }
  await apiServer.stop();
});

test('if creating the app fails, the next request tries again', async () => {
  let tries = 0;
  const apiServer = await lazyServer('127.0.0.1', async () => {
    tries += 1;
    if (tries === 1) throw new Error('too many open files');
    return stubApp;
  });
  await apiServer.start();
  const lazy = new TestClient(apiServer);
  await assert.rejects(lazy.call('GET', '/'));
  assert.equal((await lazy.call('GET', '/')).text, 'here');
  await lazy.close();
  await apiServer.stop();
});
