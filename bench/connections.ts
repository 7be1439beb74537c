/** Benchmark of new connections through `muster forward` and `muster ssh`. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { succeeds } from '../src/lib/errors.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { until } from '../tests/support/until.ts';
import { cpuMsOf } from './support/cpu-time.ts';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { startPair } from './support/node.ts';
import { record } from './support/results.ts';
import { linkAddresses, startSlowLink } from './support/slow-link.ts';

const execute = promisify(execFile);
const rounds = 5;
/** As many processes as a desktop or a home server has, none of which may slow a connection. */
const bystanders = 300;
const ports = { server: 7001, own: 17_001, peer: 17_002 } as const;
const echoServer = [
  '/usr/bin/python3',
  '-c',
  `import socket
server = socket.create_server(('127.0.0.1', ${ports.server}))
while True:
    with server.accept()[0] as client: client.sendall(client.recv(1))`,
];

async function echo(port: number): Promise<void> {
  const socket = connect(port, '127.0.0.1');
  socket.write('x');
  if ((await socket.toArray()).length === 0) throw new Error(`no response on port ${port}`);
}

/**
 * CPU time of a forwarded connection and of an SSH command on another node, relative to OpenSSH. It covers
 * every process on both ends. It needs root.
 */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'iproute2', 'openssh-client', 'openssh-server', 'python3']);
  await using cleanup = new AsyncDisposableStack();
  const cwd = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rmSync(cwd, { recursive: true }));
  const muster = buildMuster(cwd);
  await execute('ssh-keygen', ['-t', 'ed25519', '-N', '', '-f', join(cwd, 'key')]);
  const { enter } = await startSlowLink(cleanup, cwd);
  const { nas } = await startPair(cleanup, {}, { ...linkAddresses, enter });
  const options = { cwd, env: { PATH: '/usr/bin:/bin', HOME: cwd, MUSTER_HOME: nas.home } };
  const call = (program: string, ...args: readonly string[]) => execute(program, args, options);
  const start = (program: string, ...args: readonly string[]) => {
    const child = spawn(program, args, { ...options, stdio: 'ignore' });
    const exited = once(child, 'exit');
    cleanup.defer(async () => void (child.kill() && (await exited)));
  };

  await call(muster, 'deploy', 'box', '--on', 'rig', '--grace', '1s', '--', ...echoServer);
  cleanup.defer(async () => void (await call(muster, 'stop', '-y', 'box')));
  const peerConfig = `Host rig
  HostName ${linkAddresses.far}
  IdentityFile ${cwd}/key
  UserKnownHostsFile /dev/null
  StrictHostKeyChecking no`;
  writeFileSync(join(cwd, 'config'), peerConfig + (await call(muster, 'ssh', 'config')).stdout);
  for (let started = 0; started < bystanders; started++) start('sleep', '3600');
  start('env', ...enter, ...echoServer);
  start(muster, 'forward', 'box', `${ports.own}:${ports.server}`);
  start('ssh', '-F', 'config', '-N', '-L', `${ports.peer}:127.0.0.1:${ports.server}`, 'rig');
  for (const port of [ports.own, ports.peer])
    await until(`port ${port} is forwarded`, () => succeeds(echo(port)));

  const ssh = (host: string) => () => call('ssh', '-F', 'config', '-n', host, 'true');
  const rows = [
    {
      work: 'a new connection through `muster forward`',
      peerName: '`ssh -L`',
      count: 100,
      own: () => echo(ports.own),
      peer: () => echo(ports.peer),
    },
    {
      work: '`ssh NAME.muster true`',
      peerName: 'OpenSSH',
      count: 5,
      own: ssh('box.muster'),
      peer: ssh('rig'),
    },
  ];
  for (const { work, peerName, count, own, peer } of rows) {
    const msEach = async (step: () => Promise<unknown>) =>
      (await cpuMsOf(async () => {
        for (let done = 0; done < count; done++) await step();
      })) / count;
    const ratios = [];
    for (let round = 0; round < rounds; round++) {
      const peerMs = await msEach(peer);
      const ms = await msEach(own);
      console.log(`${work}: ${ms.toFixed(1)} ms; ${peerName}: ${peerMs.toFixed(1)} ms`);
      ratios.push(ms / peerMs);
    }
    console.log(`${spread(ratios)} × the CPU time of ${peerName}, median of ${rounds} rounds`);
    record(`CPU time of ${work}, relative to ${peerName}`, median(ratios), '×');
  }
}
