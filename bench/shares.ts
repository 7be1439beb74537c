/**
 * Benchmark of the path of a served share: the real relay, gateways and export table. An HTTP client and
 * nginx replace the two ends of NFS, because the path copies bytes unchanged and the host may lack NFS.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { testCertificates } from '../src/apps/gateway/testing/gateways.ts';
import { freePort } from '../src/execution/network/free-port.ts';
import { longRunningEnvironment, subprocessArguments } from '../src/lib/subprocess.ts';
import { readBootId, readProcessStat } from '../src/lib/system/process-table.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { median, spread } from './support/median.ts';
import { cpuMilliseconds, serverPid, startPair } from './support/node.ts';
import { start, startNginxWith } from './support/proxies.ts';
import { record } from './support/results.ts';

const rounds = 5;
const roundMs = 1500;
const readBytes = 1 << 20;
const readsInFlight = 4;
const ports = { relay: 2049, server: 2050, gateway: 18_443 };

/** A connection to the server, and the processes that carry it. */
interface Path {
  readonly socket: Socket;
  readonly pids: readonly number[];
}

/** Reads through a served share's tunnel, in turns with two HAProxy processes with TLS. It needs root. */
export async function run(): Promise<void> {
  await ensurePackages(['haproxy', 'nginx']);
  await using cleanup = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, 'block'), randomBytes(readBytes));
  const site = `server { listen 127.0.0.1:${ports.server}; sendfile on; root ${directory}; }`;
  const server = await startNginxWith(directory, 'server', ports.server, site);
  cleanup.defer(server.stop);
  const share = await openShare(cleanup, server.pid);
  const proxies = await openProxies(cleanup, directory);
  cleanup.defer(() => void [share.socket.destroy(), proxies.socket.destroy()]);
  const ratios: number[] = [];
  const costs: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const peer = await measure('haproxy', proxies);
    const own = await measure('muster', share);
    ratios.push(own.rate / peer.rate);
    costs.push(own.cost);
  }
  console.log(`${spread(ratios)} × as fast as HAProxy, with ${spread(costs)} s of CPU per GB`);
  record(
    'Reads of a served share: throughput relative to two HAProxy processes',
    median(ratios),
    '×',
  );
  record('Reads of a served share: CPU time per GB on both nodes, without NFS', median(costs), 's');
}

async function measure(name: string, { socket, pids }: Path) {
  const cpuMs = () => pids.reduce((sum, pid) => sum + cpuMilliseconds(pid), 0);
  const cpuBeforeMs = cpuMs();
  const startMs = performance.now();
  const megabytes = (await readFor(socket, roundMs)) / 1e6;
  const rate = (megabytes * 1000) / (performance.now() - startMs);
  const cost = (cpuMs() - cpuBeforeMs) / megabytes;
  console.log(`${name.padEnd(8)} ${rate.toFixed()} MB/s, ${cost.toFixed(2)} s of CPU per GB`);
  return { rate, cost };
}

/** Resolves with the number of bytes read, when all responses are complete. */
function readFor(socket: Socket, durationMs: number): Promise<number> {
  const request = 'GET /block HTTP/1.1\r\nhost: nas\r\n\r\n';
  const endMs = performance.now() + durationMs;
  let requests = readsInFlight;
  let receivedBytes = 0;
  let responseBytes = 0;
  socket.removeAllListeners('data').write(request.repeat(requests));
  return new Promise((resolve, reject) => {
    socket.once('close', () => reject(new Error('the connection has closed')));
    socket.on('data', (bytes: Buffer) => {
      responseBytes ||= bytes.indexOf('\r\n\r\n') + 4 + readBytes;
      receivedBytes += bytes.length;
      const pending = requests - Math.floor(receivedBytes / responseBytes);
      if (pending < readsInFlight && performance.now() < endMs) {
        requests += 1;
        socket.write(request);
      } else if (pending === 0) resolve(receivedBytes);
    });
  });
}

async function connectAndWarmUp(port: number): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  await once(socket, 'connect');
  await readFor(socket, 0);
  await readFor(socket, roundMs);
  return socket;
}

async function openShare(cleanup: AsyncDisposableStack, nginxPid: number): Promise<Path> {
  const { nas, rig } = await startPair(cleanup, { MUSTER_GATEWAY_PORT: String(ports.gateway) });
  // A node starts its gateway for its first replica.
  const spec = { command: ['sleep', 'infinity'], ports: { http: {} } };
  await nas.client.request('POST /services', { name: 'idle', replicas: 2, spec });
  cleanup.defer(
    async () => void (await nas.client.request('DELETE /services/:id', { id: 'idle' })),
  );
  const owner = await nas.client.request('GET /nodes/:id', { id: 'nas' });
  const reader = await nas.client.request('GET /nodes/:id', { id: 'rig' });
  const id = randomBytes(16).toString('hex');
  const server = { ...readProcessStat(nginxPid), bootId: await readBootId() };
  const table = join(nas.home, 'run', 'share-exports.json');
  await writeFile(
    table,
    `${JSON.stringify([{ id, nodeId: reader.id, address: '127.0.0.1', server, uses: [] }])}\n`,
  );
  const relay = await start('relay', ports.relay, [
    'env',
    ...Object.entries(longRunningEnvironment).map((entry) => entry.join('=')),
    ...['sh', '-c', 'exec "$@" 3<"$0"', join(rig.home, 'run'), process.execPath],
    ...subprocessArguments('__share', import.meta.resolve('../src/main.ts')),
    ...['relay', 'ro', `${id} ${owner.id} ${owner.address}:${ports.gateway}`],
  ]);
  cleanup.defer(relay.stop);
  const socket = await connectAndWarmUp(ports.relay);
  // The node would otherwise stop nginx as one of its own servers.
  await rm(table);
  return {
    socket,
    pids: [relay.pid, await serverPid(nas, '__gateway'), await serverPid(rig, '__gateway')],
  };
}

async function openProxies(cleanup: AsyncDisposableStack, directory: string): Promise<Path> {
  const { keyPem, certificatePem } = await (await testCertificates()).certificateFor('nas');
  await writeFile(join(directory, 'both.pem'), `${certificatePem}\n${keyPem}`);
  const startOne = async (bindOptions: string, target: string) => {
    const port = await freePort('127.0.0.1');
    const file = join(directory, `${port}.cfg`);
    const lines = ['global', 'maxconn 16', 'listen nfs', `bind 127.0.0.1:${port} ${bindOptions}`];
    await writeFile(file, `${lines.join('\n')}\nserver one 127.0.0.1:${target}\n`);
    const proxy = await start('haproxy', port, ['haproxy', '-q', '-db', '-f', file]);
    cleanup.defer(proxy.stop);
    return proxy;
  };
  const back = await startOne(`ssl crt ${directory}/both.pem`, `${ports.server}`);
  const front = await startOne('', `${back.port} ssl verify none`);
  return { socket: await connectAndWarmUp(front.port), pids: [back.pid, front.pid] };
}
