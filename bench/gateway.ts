/** Benchmark of the HTTPS gateway against other reverse proxies. */

import { execFile, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { emptyAccessTable } from '../src/apps/gateway/model/access.ts';
import type { ServiceReplica } from '../src/apps/gateway/model/routes.ts';
import type { FromGateway, ToGateway } from '../src/apps/gateway/ports.ts';
import { testCertificates } from '../src/apps/gateway/testing/gateways.ts';
import { freePort, isPortTaken } from '../src/execution/network/free-port.ts';
import { detachedProcesses } from '../src/lib/system/detached-processes.ts';
import { readProcessStat, readProcessTable } from '../src/lib/system/process-table.ts';
import { sameUserLauncher } from '../src/lib/system/server-process.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { record } from './support/results.ts';

const execute = promisify(execFile);
const connections = 64;
const seconds = 3;
const downloadBytes = 2 ** 30;
const latencyRequestsPerSecond = 1000;
/**
 * The proxies alternate, and the best round of each counts, because background load adds more
 * latency than any proxy does.
 */
const latencyRounds = 6;
const latencySeconds = 5;

const haproxyPair = 'haproxy, two processes';

interface Proxy {
  readonly name: string;
  readonly port: number;
  /** Main process. Measurements include its child processes. */
  readonly pid: number;
  stop(): void;
}

/**
 * TLS requests through the gateway from 64 connections, compared with HAProxy, Caddy and nginx. All
 * proxies use the same upstream server. On a busy machine, CPU time per request is the most
 * reliable figure.
 */
export async function run(): Promise<void> {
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
    await compare(proxies);
    await compareHttp2(proxies);
    await compareLatency(proxies, server, directory);
    for (const proxy of proxies) await download(proxy);
  } finally {
    for (const stop of stops) stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function compare(proxies: readonly Proxy[]): Promise<void> {
  for (const proxy of proxies) await load(proxy, 1);
  const rates = new Map<string, number>();
  for (const proxy of proxies) {
    const before = await cpuMs(proxy.pid);
    const { rate, requests, p50, p99 } = await load(proxy, seconds);
    const micros = ((await cpuMs(proxy.pid)) - before) / requests;
    rates.set(proxy.name, rate);
    const relativeTo = (peer: string) => rate / (rates.get(peer) ?? 0);
    console.log(
      `${proxy.name.padEnd(24)} ${Math.round(rate).toLocaleString('en').padStart(8)} requests/s` +
        `  ${relativeTo('haproxy').toFixed(2)} of HAProxy  ${(micros * 1000).toFixed(1)} µs CPU each  p50 ${p50}  p99 ${p99}`,
    );
    if (!proxy.name.startsWith('muster')) continue;
    const isLocal = proxy.name === 'muster';
    record(
      `Gateway throughput with TLS and a ${isLocal ? 'local' : 'remote'} replica, relative to ${isLocal ? 'HAProxy' : 'two HAProxy processes'}`,
      relativeTo(isLocal ? 'haproxy' : haproxyPair),
      '×',
      { min: 0.8 },
    );
  }
}

/** HTTP/2, as browsers use it: 16 connections with four concurrent requests each. */
async function compareHttp2(proxies: readonly Proxy[]): Promise<void> {
  for (const proxy of proxies) await loadHttp2(proxy, 2);
  const rates = new Map<string, number>();
  for (const proxy of proxies) {
    const before = await cpuMs(proxy.pid);
    const { rate, requests } = await loadHttp2(proxy, seconds);
    const micros = (((await cpuMs(proxy.pid)) - before) / requests) * 1000;
    rates.set(proxy.name, rate);
    const relativeTo = (peer: string) => rate / (rates.get(peer) ?? 0);
    console.log(
      `${proxy.name.padEnd(24)} ${Math.round(rate).toLocaleString('en').padStart(8)} HTTP/2 requests/s` +
        `  ${relativeTo('haproxy').toFixed(2)} of HAProxy  ${micros.toFixed(1)} µs CPU each`,
    );
    if (proxy.name !== 'muster') continue;
    record('Gateway throughput with HTTP/2, relative to HAProxy', relativeTo('haproxy'), '×');
    record('Gateway throughput with HTTP/2, relative to Caddy', relativeTo('caddy'), '×', {
      min: 1.5,
    });
  }
}

async function loadHttp2({ port }: Proxy, forSeconds: number) {
  const options = ['-c16', '-m4', `-D${forSeconds}`, '-H', ':authority: web.local'];
  const { stdout } = await execute('h2load', [...options, `https://127.0.0.1:${port}/`]);
  const [, requests] = /status codes: (\d+) 2xx, 0 3xx, 0 4xx, 0 5xx/.exec(stdout) ?? [];
  if (requests === undefined || !stdout.includes('protocol: h2')) throw new Error(stdout);
  return { rate: Number(requests) / forSeconds, requests: Number(requests) };
}

/** Measures the latency that each proxy adds to the upstream's, at a rate well below saturation. */
async function compareLatency(proxies: readonly Proxy[], server: Proxy, directory: string) {
  const program = join(directory, 'latency');
  const source = fileURLToPath(import.meta.resolve('./support/latency.c'));
  await execute('gcc', ['-O2', '-o', program, source, '-l:libssl.so.3', '-lm']);
  const all = [server, ...proxies].map((proxy) => ({ proxy, rounds: [] as Latency[] }));
  for (let round = 0; round < latencyRounds; round++) {
    for (const { proxy, rounds } of all)
      rounds.push(await measureLatency(program, proxy, proxy === server ? 'tcp' : 'tls'));
  }
  const found = all.map(({ proxy, rounds }) => {
    const best = (metric: keyof Latency) => Math.min(...rounds.map((each) => each[metric]));
    return { name: proxy.name, p50: best('p50'), p99: best('p99'), cpu: best('cpu') };
  });
  const [direct, peer, ...others] = found;
  if (direct === undefined || peer === undefined) return;
  console.log(`upstream alone: p50 ${direct.p50}, p99 ${direct.p99} µs`);
  for (const { name, cpu, ...times } of [peer, ...others]) {
    const columns = (['p50', 'p99'] as const).map((metric) => {
      const added = times[metric] - direct[metric];
      const peers = peer[metric] - direct[metric];
      return `${metric} ${added} µs, ${(added / peers).toFixed(2)} of HAProxy`;
    });
    console.log(
      `${name.padEnd(24)} adds at ${latencyRequestsPerSecond} requests/s: ${columns.join('; ')}; ${cpu.toFixed()} µs CPU each`,
    );
  }
}

/** All values are in µs. */
interface Latency {
  readonly p50: number;
  readonly p99: number;
  readonly cpu: number;
}

async function measureLatency(
  program: string,
  { port, pid }: Proxy,
  kind: 'tcp' | 'tls',
): Promise<Latency> {
  const before = await cpuMs(pid);
  const argv = [port, kind, connections, latencyRequestsPerSecond, latencySeconds * 1000];
  const running = execute(program, argv.map(String));
  running.child.stdin?.end('GET / HTTP/1.1\r\nHost: web.local\r\n\r\n');
  const [responses = 0, p50 = 0, p99 = 0] = (await running).stdout.split(' ').map(Number);
  return { p50, p99, cpu: (((await cpuMs(pid)) - before) / responses) * 1000 };
}

async function load({ port }: Proxy, forSeconds: number) {
  const options = ['-t1', `-c${connections}`, `-d${forSeconds}s`, '--latency'];
  const argv = [...options, '-H', 'Host: web.local', `https://127.0.0.1:${port}/`];
  const { stdout } = await execute('wrk', argv);
  const found = (pattern: RegExp) => pattern.exec(stdout)?.[1] ?? '';
  if (/Non-2xx/.test(stdout)) throw new Error(stdout);
  return {
    rate: Number(found(/Requests\/sec:\s*([\d.]+)/)),
    requests: Number(found(/(\d+) requests in/)),
    p50: found(/^ +50% +(\S+)/m),
    p99: found(/^ +99% +(\S+)/m),
  };
}

/** Downloads 1 GiB and reports throughput, CPU time and the proxy's memory usage afterwards. */
async function download({ name, port, pid }: Proxy): Promise<void> {
  const before = await cpuMs(pid);
  const url = `https://127.0.0.1:${port}/large`;
  const { stdout } = await execute('curl', [
    ...[
      '-sk',
      '-H',
      'Host: web.local',
      '-o',
      '/dev/null',
      '-w',
      '%{size_download} %{time_total}',
      url,
    ],
  ]);
  const [size = 0, time = 0] = stdout.split(' ').map(Number);
  if (size !== downloadBytes) throw new Error(`${name}: ${size} bytes of ${downloadBytes}`);
  const memory = (await processTree(pid)).map(memoryBytes);
  const megabytes = Math.round(memory.reduce((sum, bytes) => sum + bytes, 0) / 1e6);
  const cpu = Math.round((await cpuMs(pid)) - before);
  console.log(
    `${name.padEnd(24)} 1 GiB at ${Math.round(size / time / 1e6)} MB/s  ${cpu} ms CPU  then ${megabytes} MB`,
  );
}

function memoryBytes(pid: number): number {
  const text = readFileSync(`/proc/${pid}/smaps_rollup`, 'latin1');
  return Number(/^Pss:\s+(\d+)/m.exec(text)?.[1]) * 1024;
}

async function processTree(pid: number): Promise<readonly number[]> {
  const table = await readProcessTable();
  return [pid, ...table.filter(({ parentPid }) => parentPid === pid).map((child) => child.pid)];
}

async function cpuMs(pid: number): Promise<number> {
  const all = (await processTree(pid)).map((each) => readProcessStat(each)?.cpuMs ?? 0);
  return all.reduce((sum, ms) => sum + ms, 0);
}

/** Starts a process and waits until it listens on `port`. */
async function start(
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

async function startNginxWith(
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
async function startGateways(directory: string, server: number): Promise<readonly Proxy[]> {
  const certificates = await testCertificates();
  const processes = detachedProcesses<ToGateway, FromGateway>(
    directory,
    'gw',
    sameUserLauncher(directory),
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

if (import.meta.main) await run();
