/** Tests for port allocation, port ownership checks and health checks. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chown, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, createServer, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { testCertificates } from '../../apps/gateway/testing/gateways.ts';
import { createSystemRandom } from '../../lib/system/random.ts';
import { LoopbackPorts } from './loopback-ports.ts';
import { AttemptNetworks } from './network-namespaces.ts';

test('a TCP check passes only while the port accepts connections', async () => {
  const ports = new LoopbackPorts(createSystemRandom(), new AttemptNetworks('/nowhere'));
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  assert.equal(await ports.probe(port, 60_000), null);
  server.close();
  await once(server, 'close');
  assert.match((await ports.probe(port, 60_000)) ?? '', /nothing is listening/);
});

test('checking a port opens no listener that a waiting client could reach', async (t) => {
  const ports = new LoopbackPorts(createSystemRandom(), new AttemptNetworks('/nowhere'));
  const { http: port = 0 } = await ports.choose({ http: {} });
  const listen = t.mock.method(Server.prototype, 'listen');
  assert.equal(await ports.isFree(port), true);
  assert.equal(listen.mock.callCount(), 0);
  const server = createServer().listen(port, '127.0.0.1');
  t.after(() => void server.close());
  await once(server, 'listening');
  assert.equal(await ports.isFree(port), false);
});

test('an HTTP check reports the status of a server that serves only HTTPS', async (t) => {
  const ports = new LoopbackPorts(createSystemRandom(), new AttemptNetworks('/nowhere'));
  const { keyPem: key, certificatePem: cert } = await (await testCertificates()).certificateFor(
    'own',
  );
  const server = createHttpsServer({ key, cert }, ({ url }, response) => {
    response.writeHead(url === '/ready' ? 200 : 503).end();
  }).listen(0, '127.0.0.1');
  t.after(() => void server.close());
  await once(server, 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  assert.equal(await ports.probe(port, 60_000, '/ready'), null);
  assert.equal(await ports.probe(port, 60_000, '/starting'), '/starting responded with status 503');
});

test('a listener with another uid on an attempt’s port is detected', {
  skip: process.getuid?.() !== 0 && 'needs root',
}, async (t) => {
  const ports = new LoopbackPorts(createSystemRandom(), new AttemptNetworks('/nowhere'));
  const directory = await mkdtemp(join(tmpdir(), 'muster-port-'));
  t.after(() => rm(directory, { recursive: true }));
  const { http = 0 } = await ports.choose({ http: {} });
  assert.equal(await ports.findPortConflict([http], directory), null);
  await chown(directory, 0, 1_234_567);
  assert.equal(await ports.findPortConflict([http], directory), null);
  // This process is root, not the attempt.
  const server = createServer().listen(http, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  assert.match((await ports.findPortConflict([http], directory)) ?? '', /another process/);
});

// driver-exec-unprivileged.test.ts runs this file as an unprivileged user.
if (process.getuid?.() !== 0)
  test('with a shared uid, another attempt’s listener on the port is detected', async (t) => {
    const ports = new LoopbackPorts(createSystemRandom(), new AttemptNetworks('/nowhere'));
    const directory = await mkdtemp(join(tmpdir(), 'muster-port-'));
    t.after(() => rm(directory, { recursive: true }));
    const own = join(directory, 'own.1');
    const other = join(directory, 'other.1');
    for (const path of [own, other]) await mkdir(path);
    const { http = 0 } = await ports.choose({ http: {} });
    assert.equal(await ports.findPortConflict([http], own), null);
    const script = `socket(S, AF_INET, SOCK_STREAM, 0); bind(S, sockaddr_in(${http}, INADDR_ANY)); listen(S, 1); $| = 1; print "taken"; sleep 600`;
    const env = { ...process.env, MUSTER_ATTEMPT: 'own.1' };
    const server = spawn('env', ['perl', '-MSocket', '-e', script], { env });
    t.after(() => server.kill('SIGKILL'));
    await once(server.stdout, 'data');
    for (let round = 0; round < 2; round++)
      assert.equal(await ports.findPortConflict([http], own), null);
    assert.match((await ports.findPortConflict([http], other)) ?? '', /another process/);
  });

test('an attempt with its own network can get a port that is in use on the host', async (t) => {
  const random = createSystemRandom();
  const ports = new LoopbackPorts({ ...random, uint32: () => 7 }, new AttemptNetworks('/nowhere'));
  const server = createServer().listen(20_007, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  await assert.rejects(ports.choose({ http: {} }), /no free port/);
  await assert.rejects(ports.choose({ http: {} }, new Set([20_007])), /no free port/);
  assert.deepEqual(await ports.choose({ http: {} }, new Set()), { http: 20_007 });
});
