/** Tests that unprivileged processes obtain sockets in attempts' networks, and nothing else. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, readdirSync, readFileSync } from 'node:fs';
import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { connect, createServer, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { until } from '../../../tests/support/until.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { MachineLoopback } from './connect-loopback.ts';
import { clientAddress } from './model.ts';
import { AttemptNetworks, loopbackTarget } from './network-namespaces.ts';
import { NetworkSocketClient } from './socket-client.ts';
import { networkSocketPath, type SocketClientRole } from './socket-protocol.ts';
import { serveNetworkSockets } from './socket-server.ts';

const options = { skip: process.getuid?.() !== 0 && 'creating network namespaces requires root' };

/** Creates a namespace with the link `db`. Port 20001 is mapped to a server, and 20002 to a closed port. */
async function rig(t: TestContext) {
  const home = await mkdtemp(join(tmpdir(), 'muster-sockets-'));
  await chmod(home, 0o711);
  const script = 'ip link set lo up; echo up; exec sleep 600';
  const attempt = spawn('unshare', ['--net', 'sh', '-c', script]);
  await once(attempt.stdout, 'data');
  const { pid = 0 } = attempt;
  const networks = new AttemptNetworks(home);
  networks.link(pid, { db: 5432 });
  networks.mapPort(20_001, pid, 80);
  networks.mapPort(20_002, pid, 81);
  const state = { server: serveNetworkSockets(home, networks) };
  const client = new NetworkSocketClient(home, 'gateway');
  t.after(async () => {
    client.close();
    state.server.close();
    attempt.kill('SIGKILL');
    await rm(home, { recursive: true });
  });
  const inside = (code: string) =>
    spawn('nsenter', [`--net=/proc/${pid}/ns/net`, 'perl', '-MIO::Socket', '-e', code]);
  const web = inside(
    '$s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:80", Listen => 999); $| = 1; print 1; print {$s->accept} "web" while 1',
  );
  t.after(() => web.kill('SIGKILL'));
  await once(web.stdout, 'data');
  const get = async () => await text(new Socket({ fd: (await client.connect(20_001)) ?? -1 }));
  return {
    home,
    pid,
    networks,
    state,
    client,
    inside,
    get,
    id: networks.linkedNetworks()[0]?.id ?? '',
  };
}

/** Responds with the client's address: on TCP and UDP port 82 over IPv4, and on TCP port 83 over IPv6. */
const echoPeer = `use IO::Socket::IP; use IO::Select;
$udp = IO::Socket::INET->new(LocalPort => 82, Proto => "udp");
$all = IO::Select->new($udp, IO::Socket::INET->new(LocalPort => 82, Listen => 9),
  IO::Socket::IP->new(LocalHost => "::", LocalPort => 83, V6Only => 1, GetAddrInfoFlags => 0, Listen => 9));
$| = 1; print 1;
while (($s) = $all->can_read) {
  if ($s == $udp) { $s->recv($_, 9); $s->send($s->peerhost) }
  else { $c = $s->accept; print $c $c->peerhost; close $c }
}`;

for (const [kind, address, setUp] of [
  ['a container', loopbackTarget, 'true'],
  [
    'a container with ip_nonlocal_bind',
    loopbackTarget,
    'echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind',
  ],
  ['a member of a project', '10.192.0.7', 'ip address add 10.192.0.7/32 dev lo'],
] as const) {
  test(`the clients of ${kind} have none of its own addresses`, options, async (t) => {
    const { pid, networks, client, inside } = await rig(t);
    const shell = (line: string) => text(inside(`exec "sh", "-c", "${line}"`).stdout);
    await shell(setUp);
    const ownAddresses = await shell('ip -o address');
    const server = inside(echoPeer);
    t.after(() => server.kill('SIGKILL'));
    await once(server.stdout, 'data');
    networks.mapPort(20_003, pid, 82, address);
    networks.mapPort(20_004, pid, 83, loopbackTarget);
    networks.mapPort(20_005, pid, 82);
    const loopback = new MachineLoopback(client);
    const reply = Promise.withResolvers<Uint8Array>();
    const flow = await loopback.datagrams(20_003, {
      received: reply.resolve,
      failed: reply.reject,
    });
    t.after(() => flow.close());
    flow.send(Buffer.from('?'));
    assert.equal(Buffer.from(await reply.promise).toString(), clientAddress.ipv4);
    const peerAt = async (port: number) => await text(await loopback.socket(port));
    assert.deepEqual(
      [await peerAt(20_003), await peerAt(20_004), await peerAt(20_005)],
      [clientAddress.ipv4, clientAddress.ipv6, clientAddress.ipv4],
    );
    assert.equal(await shell('ip -o address'), ownAddresses);
  });
}

test('a client connects to mapped ports, also while the server is replaced', options, async (t) => {
  const { home, networks, state, client, get } = await rig(t);
  assert.deepEqual(new Set(await Promise.all(Array.from({ length: 300 }, get))), new Set(['web']));
  assert.equal(state.server.clientCount, 1);
  await assert.rejects(client.connect(20_002), /nothing is listening on port 81/);
  assert.equal(await client.connect(22), undefined);
  const unanswered = get();
  state.server.close();
  const held = get();
  state.server = serveNetworkSockets(home, networks);
  assert.deepEqual(await Promise.all([unanswered, held]), ['web', 'web']);
  client.close();
  await until('the client has disconnected', () => state.server.clientCount === 0);
});

test(
  'only recorded links are opened, and their sockets do not belong to root',
  options,
  async (t) => {
    const { pid, client, inside, id } = await rig(t);
    const server = createServer((socket) => socket.end('db')).listen({
      fd: await client.listen(id, 'db'),
    });
    t.after(() => server.close());
    assert.equal(
      await text(inside('$s = IO::Socket::INET->new("127.0.77.1:5432"); print <$s>').stdout),
      'db',
    );
    const row = /014D007F:1538 \S+ 0A(?: +\S+){3} +(\d+)/.exec(
      readFileSync(`/proc/${pid}/net/tcp`, 'latin1'),
    );
    assert.equal(Number(row?.[1]), serviceUids.gateway);
    // A replacement gateway listens at the same address.
    closeSync(await client.listen(id, 'db'));
    for (const [network, service] of [
      [id, 'other'],
      [`${pid}:1`, 'db'],
      ['1:1', 'db'],
    ] as const) {
      await assert.rejects(client.listen(network, service), { code: 'UNAVAILABLE' });
    }
  },
);

test('each network socket accepts only its own user', options, async (t) => {
  const { home } = await rig(t);
  const code = 'print IO::Socket::UNIX->new($_) ? "yes " : "no " for @ARGV';
  const paths = [networkSocketPath(home, 'daemon'), networkSocketPath(home, 'gateway')];
  const reach = async (uid: number) => {
    const user = [`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];
    return (
      await promisify(execFile)('setpriv', [...user, 'perl', '-MIO::Socket', '-e', code, ...paths])
    ).stdout;
  };
  const { daemon, gateway, memory } = serviceUids;
  assert.deepEqual(await Promise.all([daemon, gateway, memory].map(reach)), [
    'yes no ',
    'no yes ',
    'no no ',
  ]);
});

test('a hostile client is disconnected and leaks no descriptors', options, async (t) => {
  const { home, state, get, id } = await rig(t);
  assert.equal(await get(), 'web');
  const openFiles = () => readdirSync('/proc/self/fd').length;
  const before = openFiles();
  const attacks: readonly (readonly [SocketClientRole, string])[] = [
    ['daemon', `listen ${id} db\n`],
    ['gateway', 'connect ../../etc/passwd\n'],
    ['gateway', 'listen ../1:1 db\n'],
    ['gateway', 'x'.repeat(100_000)],
    ['gateway', 'connect 20002\n'.repeat(10_000)],
  ];
  for (const [role, request] of attacks) {
    const socket = connect(networkSocketPath(home, role)).on('error', () => {});
    socket.resume().write(request);
    await until('the server has disconnected the client', () => socket.destroyed);
  }
  assert.equal(state.server.clientCount, 1);
  assert.equal(await get(), 'web');
  await until('all descriptors are closed', () => openFiles() <= before);
});
