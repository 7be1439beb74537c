import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chown, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createSystemRandom } from '../../lib/system/random.ts';
import { LoopbackPorts } from './loopback-ports.ts';
import { OwnNetworks } from './network-namespaces.ts';

test('a port answers when it takes connections', async () => {
  const ports = new LoopbackPorts(createSystemRandom(), new OwnNetworks('/nowhere'));
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  // It listens on a port, not at a path.
  const { port } = server.address() as AddressInfo;
  assert.equal(await ports.ask(port, 60_000), null);
  server.close();
  await once(server, 'close');
  assert.match((await ports.ask(port, 60_000)) ?? '', /nobody listens/);
});

test('who has the port of an attempt, and is somebody else, gets no visitors', {
  skip: process.getuid?.() !== 0 && 'needs root',
}, async (t) => {
  const ports = new LoopbackPorts(createSystemRandom(), new OwnNetworks('/nowhere'));
  const directory = await mkdtemp(join(tmpdir(), 'muster-port-'));
  t.after(() => rm(directory, { recursive: true }));
  const { http = 0 } = await ports.choose({ http: {} });
  assert.equal(await ports.strangerAt([http], directory), null);
  await chown(directory, 0, 1_234_567);
  assert.equal(await ports.strangerAt([http], directory), null);
  // This process is root, not the attempt.
  const server = createServer().listen(http, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  assert.match((await ports.strangerAt([http], directory)) ?? '', /somebody else/);
});

// As such a user, driver-exec-unprivileged.test.ts runs it.
if (process.getuid?.() !== 0)
  test('nor does another attempt, where all have the account of the node', async (t) => {
    const ports = new LoopbackPorts(createSystemRandom(), new OwnNetworks('/nowhere'));
    const directory = await mkdtemp(join(tmpdir(), 'muster-port-'));
    t.after(() => rm(directory, { recursive: true }));
    const own = join(directory, 'own.1');
    const other = join(directory, 'other.1');
    for (const path of [own, other]) await mkdir(path);
    const { http = 0 } = await ports.choose({ http: {} });
    assert.equal(await ports.strangerAt([http], own), null);
    const script = `socket(S, AF_INET, SOCK_STREAM, 0); bind(S, sockaddr_in(${http}, INADDR_ANY)); listen(S, 1); $| = 1; print "taken"; sleep 600`;
    const env = { ...process.env, MUSTER_ATTEMPT: 'own.1' };
    const server = spawn('env', ['perl', '-MSocket', '-e', script], { env });
    t.after(() => server.kill('SIGKILL'));
    await once(server.stdout, 'data');
    for (let look = 0; look < 2; look++) assert.equal(await ports.strangerAt([http], own), null);
    assert.match((await ports.strangerAt([http], other)) ?? '', /somebody else/);
  });

test('whatever is taken on the machine, an attempt with a network of its own gets a port', async (t) => {
  const random = createSystemRandom();
  const ports = new LoopbackPorts({ ...random, uint32: () => 7 }, new OwnNetworks('/nowhere'));
  const server = createServer().listen(20_007, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  await assert.rejects(ports.choose({ http: {} }), /no free port/);
  await assert.rejects(ports.choose({ http: {} }, new Set([20_007])), /no free port/);
  assert.deepEqual(await ports.choose({ http: {} }, new Set()), { http: 20_007 });
});
