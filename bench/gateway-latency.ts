/** Benchmark of the gateway's latency and downloads against other reverse proxies. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import {
  connections,
  cpuMs,
  downloadBytes,
  type Proxy,
  processTree,
  withProxies,
} from './support/proxies.ts';

const execute = promisify(execFile);
const latencyRequestsPerSecond = 1000;
/**
 * The proxies alternate, and the best round of each counts, because background load adds more
 * latency than any proxy does.
 */
const latencyRounds = 6;
const latencySeconds = 5;

/** The latency that the gateway adds, and a large download, compared with HAProxy, Caddy and nginx. */
export async function run(): Promise<void> {
  await withProxies(async (proxies, server, directory) => {
    await compareLatency(proxies, server, directory);
    for (const proxy of proxies) await download(proxy);
  });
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

if (import.meta.main) await run();
