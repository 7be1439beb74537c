/** Tests that a sandbox with outbound access cannot reach the host's private sockets. */

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { accessSync, constants } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer, type ListenOptions } from 'node:net';
import { networkInterfaces } from 'node:os';
import { after, type TestContext, test } from 'node:test';
import { limitationText } from '../../src/domain/runtimes/limitation.ts';
import { readProcessTable } from '../../src/lib/system/process-table.ts';
import { until } from '../support/until.ts';
import { execDriver } from './driver-exec.ts';
import {
  type DriverWorld,
  endSharedWorlds,
  makeWorld,
  needsLevel,
  sharedWorld,
} from './driver-world.ts';

const outbound = { isolationLevel: 'sandbox', network: 'outbound' } as const;
const lanAddress = Object.values(networkInterfaces())
  .flatMap((each) => each ?? [])
  .find(({ family, internal }) => family === 'IPv4' && !internal)?.address;

after(endSharedWorlds);

function needsOutbound(t: TestContext, world: DriverWorld): boolean {
  if (!needsLevel(t, world, 'sandbox')) return false;
  try {
    accessSync('/dev/net/tun', constants.W_OK);
  } catch {
    t.skip('/dev/net/tun is not accessible');
    return false;
  }
  assert.ok(
    world.capabilities?.networkFeatures?.includes('outbound'),
    world.capabilities?.limitations.map(limitationText).join(),
  );
  return true;
}

/** Returns a command that prints the names of the host's sockets that it can connect to. */
async function hostScanner(t: TestContext): Promise<readonly string[]> {
  const listen = async (options: ListenOptions) => {
    const server = createServer((socket) => socket.on('error', () => undefined).end()).listen(
      options,
    );
    t.after(() => server.close());
    await once(server, 'listening');
    // Only the addresses of the TCP servers are used.
    return server.address() as AddressInfo;
  };
  const name = `muster-${randomUUID()}`;
  const { port } = await listen({ host: '127.0.0.1', port: 0 });
  const { port: lanPort } = await listen({ host: lanAddress ?? '127.0.0.1', port: 0 });
  await listen({ path: `\0${name}` });
  const script = `
from socket import *
for name, family, address in [
    ('loopback', AF_INET, ('127.0.0.1', ${port})), ('any', AF_INET, ('0.0.0.0', ${port})),
    ('router', AF_INET, ('192.0.0.130', ${port})), ('resolver', AF_INET, ('192.0.0.131', ${port})),
    ('abstract', AF_UNIX, '\\0${name}'), ('lan', AF_INET, ('${lanAddress}', ${lanPort}))]:
  client = socket(family); client.settimeout(20 if name == 'lan' else 0.5)
  if client.connect_ex(address) == 0: print(name)`;
  return ['python3', '-c', script];
}

const needsLan = lanAddress === undefined ? { skip: 'the machine has no network' } : {};

test(
  "outbound access reaches neither the host's loopback nor its abstract sockets",
  needsLan,
  async (t) => {
    const world = await sharedWorld(t, execDriver);
    if (!needsOutbound(t, world)) return;
    const scanner = await hostScanner(t);
    assert.equal((await world.run(scanner, outbound)).stdout, 'lan\n');
    const onHost = await world.run(scanner, { ...outbound, network: 'host' });
    assert.match(onHost.stdout, /^loopback\n.*abstract\nlan\n$/s);
  },
);

test("datagrams that are forced onto the outbound interface do not reach the host's loopback", async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (!needsOutbound(t, world)) return;
  const server = createSocket('udp4').bind(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const { port } = server.address();
  const first = once(server, 'message');
  const script = `
from socket import *
import struct, time
target = ('127.0.0.1', ${port})
bound = socket(AF_INET, SOCK_DGRAM); bound.bind(('192.0.0.228', 0))
IP_PKTINFO = 8; info = struct.pack('i8x', if_nametoindex('tap0'))
for _ in range(5):
  bound.sendmsg([b'task'], [(IPPROTO_IP, IP_PKTINFO, info)], 0, target); time.sleep(0.05)`;
  const { exit, stderr } = await world.run(['python3', '-c', script], outbound);
  assert.equal(exit.exitCode, 0, stderr);
  server.send('host', port, '127.0.0.1');
  assert.equal(String((await first)[0]), 'host');
});

test(
  'a command that enters the sandbox gets the same network, and no privileges',
  needsLan,
  async (t) => {
    const world = await sharedWorld(t, execDriver);
    if (!needsOutbound(t, world)) return;
    const { key, started, exited } = await world.launch(['sleep', '600'], outbound);
    await started;
    const confined = `[ "$("$@")" = lan ] && [ "$(id -u)" != 0 ] && ! ls -l /proc/*/fd/ | grep 'user:\\|net:\\|egress'
    [ $? = 0 ] && grep -q '^CapPrm:.0*$' /proc/self/status`;
    const command = ['sh', '-c', confined, 'sh', ...(await hostScanner(t))];
    assert.equal(await world.driver.check(key, command, 60_000), null);
    await world.driver.signal(key, 'SIGKILL');
    await exited;
  },
);

/** The slirp4netns processes that this process started and that are still running. */
async function routers(): Promise<readonly number[]> {
  const found = [];
  for (const { pid, parentPid, isZombie } of await readProcessTable()) {
    if (parentPid !== process.pid || isZombie) continue;
    if ((await readFile(`/proc/${pid}/comm`, 'utf8').catch(() => '')) === 'slirp4netns\n')
      found.push(pid);
  }
  return found;
}

test('slirp4netns outlives the daemon and ends with its attempt', async (t) => {
  const world = await makeWorld(t, execDriver);
  if (!needsOutbound(t, world)) return;
  await until('earlier networks are closed', async () => (await routers()).length === 0);
  const script = 'until [ -e finish ]; do sleep 0.05; done';
  const { directory, started } = await world.launch(['sh', '-c', script], outbound);
  await started;
  await world.driver.stop();
  assert.equal((await routers()).length, 1);
  await writeFile(`${directory}/work/finish`, '');
  await until('slirp4netns has exited', async () => (await routers()).length === 0);
});
