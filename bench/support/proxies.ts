/** Starts the gateway and the reverse proxies that the benchmarks compare it with. */

import { execFile, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { emptyAccessTable } from '../../src/apps/gateway/model/access.ts';
import type { ServiceReplica } from '../../src/apps/gateway/model/routes.ts';
import type { FromGateway, ToGateway } from '../../src/apps/gateway/ports.ts';
import { testCertificates } from '../../src/apps/gateway/testing/gateways.ts';
import { freePort, isPortTaken } from '../../src/execution/network/free-port.ts';
import { detachedProcesses } from '../../src/lib/system/detached-processes.ts';
import { readProcessStat, readProcessTable } from '../../src/lib/system/process-table.ts';
import {
  type ServerLauncher,
  sameUserLauncher,
  serverReady,
  spawnServer,
} from '../../src/lib/system/server-process.ts';
import { ensurePackages } from '../../tests/setup/prepare.js';
import { givenExecutable } from './executable.ts';

const execute = promisify(execFile);
export const connections = 64;
export const downloadBytes = 2 ** 30;

export const haproxyPair = 'haproxy, two processes';

export interface Proxy {
  readonly name: string;
  readonly port: number;
  /** Main process. Measurements include its child processes. */
  readonly pid: number;
  stop(): void;
}

/** Calls `use` while all proxies forward to one upstream server. */
export async function withProxies(
  use: (proxies: readonly Proxy[], server: Proxy, directory: string) => Promise<void>,
): Promise<void> {
  const packages = ['haproxy', 'caddy', 'nginx', 'wrk', 'nghttp2-client', 'g++'] as const;
  await ensurePackages(packages);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const stops: (() => void)[] = [];
  try {
    const { certificateFor } = await testCertificates();
    const web = await certificateFor('web');
    writeFileSync(join(directory, 'key.pem'), web.keyPem);
    writeFileSync(join(directory, 'cert.pem'), web.certificatePem);
    writeFileSync(join(directory, 'both.pem'), `${web.certificatePem}\n${web.keyPem}`);
    const server = await startServer(directory);
    stops.push(server.stop);
    const starts = [startHaproxy, startHaproxyPair, startCaddy, startNginx];
    const peers = await Promise.all(starts.map((startOne) => startOne(directory, server.port)));
    const gateways = await startGateways(directory, server.port);
    const proxies = [...peers, ...gateways];
    stops.push(...proxies.map(({ stop }) => stop));
    await use(proxies, server, directory);
  } finally {
    for (const stop of stops) stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

export async function processTree(pid: number): Promise<readonly number[]> {
  const table = await readProcessTable();
  return [pid, ...table.filter(({ parentPid }) => parentPid === pid).map((child) => child.pid)];
}

export async function cpuMs(pid: number): Promise<number> {
  const all = (await processTree(pid)).map((each) => readProcessStat(each)?.cpuMs ?? 0);
  return all.reduce((sum, ms) => sum + ms, 0);
}

/** Starts a process and waits until it listens on `port`. */
export async function start(
  name: string,
  port: number,
  command: readonly [string, ...string[]],
): Promise<Proxy> {
  const [program, ...args] = command;
  const child = spawn(program, args, { stdio: 'ignore' });
  child.once('exit', (status) => {
    if (status !== 0 && !child.killed) throw new Error(`${name} exited with status ${status}`);
  });
  while (!(await isPortTaken('127.0.0.1', port)))
    await new Promise((resolve) => setTimeout(resolve, 20));
  return { name, port, pid: child.pid ?? 0, stop: () => child.kill('SIGTERM') };
}

/** Starts the upstream server that all proxies forward to. */
async function startServer(directory: string): Promise<Proxy> {
  const port = await freePort('127.0.0.1');
  writeFileSync(join(directory, 'large'), '');
  // A sparse file uses no disk space.
  truncateSync(join(directory, 'large'), downloadBytes);
  const page = `location = / { return 200 "${'hello '.repeat(40)}"; }`;
  const site = `listen 127.0.0.1:${port}; root ${directory}; ${page}`;
  return await startNginxWith(directory, 'server', port, `server { ${site} }`);
}

function startNginx(directory: string, server: number): Promise<Proxy> {
  return freePort('127.0.0.1').then((port) => {
    const tls = `ssl_certificate ${directory}/cert.pem; ssl_certificate_key ${directory}/key.pem;`;
    const pass = `proxy_pass http://servers; proxy_http_version 1.1; proxy_set_header Connection "";`;
    return startNginxWith(
      directory,
      'nginx',
      port,
      `upstream servers { server 127.0.0.1:${server}; keepalive ${connections}; keepalive_requests 1000000; }
      server { listen 127.0.0.1:${port} ssl http2; ${tls} location / { ${pass} } }`,
    );
  });
}

export async function startNginxWith(
  directory: string,
  name: string,
  port: number,
  http: string,
): Promise<Proxy> {
  const file = join(directory, `${name}.conf`);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
    .map((kind) => `${kind}_temp_path ${directory}/${name}-${kind};`)
    .join(' ');
  writeFileSync(
    file,
    `user root; daemon off; worker_processes 2; pid ${directory}/${name}.pid; error_log stderr crit;
    events { worker_connections 4096; }
    http { access_log off; keepalive_requests 1000000; ${temporary} ${http} }`,
  );
  return await start(name, port, ['nginx', '-p', directory, '-c', file, '-e', 'stderr']);
}

/** Like a gateway with a remote replica, the first process reaches the second one over TLS. */
async function startHaproxyPair(directory: string, server: number): Promise<Proxy> {
  const back = await startHaproxy(directory, server);
  const front = await startHaproxy(directory, back.port, 'ssl verify none');
  const stop = () => {
    front.stop();
    back.stop();
  };
  return { ...front, name: haproxyPair, stop };
}

async function startHaproxy(directory: string, server: number, serverOptions = ''): Promise<Proxy> {
  const port = await freePort('127.0.0.1');
  const file = join(directory, `haproxy-${port}.cfg`);
  writeFileSync(
    file,
    `global
  maxconn 4096
defaults
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m
  option forwardfor
frontend web
  bind 127.0.0.1:${port} ssl crt ${directory}/both.pem alpn h2,http/1.1
  default_backend servers
backend servers
  http-reuse always
  server one 127.0.0.1:${server} ${serverOptions}
`,
  );
  return await start('haproxy', port, ['haproxy', '-q', '-db', '-f', file]);
}

async function startCaddy(directory: string, server: number): Promise<Proxy> {
  const port = await freePort('127.0.0.1');
  writeFileSync(
    join(directory, 'Caddyfile'),
    `{
  admin off
  auto_https off
  log {
    level ERROR
  }
}
https://:${port} {
  bind 127.0.0.1
  tls ${directory}/cert.pem ${directory}/key.pem
  reverse_proxy 127.0.0.1:${server}
}
`,
  );
  return await start('caddy', port, ['caddy', 'run', '--config', join(directory, 'Caddyfile')]);
}

/**
 * Starts two gateways: one on the replica's node, and one on another node that forwards to the
 * first.
 */
/** Starts the gateway from the executable that is to be measured, or else from these sources. */
function gatewayLauncher(directory: string): ServerLauncher {
  const launcher = sameUserLauncher(directory);
  const program = givenExecutable;
  if (program === undefined) return launcher;
  const wrap = (command: readonly string[]) =>
    [program, ...command.slice(command.indexOf('__gateway'))] as const;
  return {
    ...launcher,
    start: (kind, listeners) =>
      serverReady(kind, spawnServer(directory, kind, { libraries: undefined, listeners, wrap })),
  };
}

async function startGateways(directory: string, server: number): Promise<readonly Proxy[]> {
  const certificates = await testCertificates();
  const processes = detachedProcesses<ToGateway, FromGateway>(
    directory,
    'gw',
    gatewayLauncher(directory),
  );
  const [replicaNode, otherNode] = await Promise.all([certificates.node(), certificates.node()]);
  const replica: ServiceReplica = { id: 'task/1', node_id: replicaNode.nodeId, port: server };
  const startGateway = async (
    name: string,
    { nodeId, credentials }: typeof replicaNode,
    routed: ServiceReplica,
  ): Promise<Proxy> => {
    const gateway = await processes.start();
    const place = { host: '127.0.0.1', port: 0, ownPorts: [] };
    const routes = {
      services: [{ name: 'web', replicas: [routed] }],
      tunnel_access: { gateways: [otherNode.nodeId], replicas: [] },
    };
    const port = await new Promise<number>((resolve, reject) => {
      const onMessage = (message: FromGateway) => {
        if (message.kind === 'listening') resolve(message.port);
        if (message.kind === 'failed') reject(new Error(message.problem));
        if (message.kind !== 'certificate_wanted') return;
        const { service } = message;
        void certificates
          .certificateFor(service)
          .then((certificate) => gateway.send({ kind: 'certificate', service, certificate }));
      };
      gateway.listen(onMessage, () => reject(new Error('the gateway exited')));
      gateway.send({
        kind: 'listen',
        nodeId,
        place,
        takesOver: null,
        published: [],
        credentials,
        routes,
        access: emptyAccessTable,
      });
    });
    const pid = (await listenersOf(port))[0] ?? 0;
    return { name, port, pid, stop: () => gateway.send({ kind: 'end' }) };
  };
  const direct = await startGateway('muster', replicaNode, replica);
  const gateway = `127.0.0.1:${direct.port}`;
  return [direct, await startGateway('muster, another node', otherNode, { ...replica, gateway })];
}

async function listenersOf(port: number): Promise<readonly number[]> {
  const { stdout } = await execute('ss', ['-ltnpH', `sport = :${port}`]);
  return [...stdout.matchAll(/pid=(\d+)/g)].map(([, pid]) => Number(pid));
}
