/** Benchmark of the gateway's throughput against other reverse proxies. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { connections, cpuMs, haproxyPair, type Proxy, withProxies } from './support/proxies.ts';
import { record } from './support/results.ts';

const execute = promisify(execFile);
const seconds = 3;

/**
 * TLS requests through the gateway from 64 connections, compared with HAProxy, Caddy and nginx. All
 * proxies use the same upstream server. On a busy machine, CPU time per request is the most
 * reliable figure.
 */
export async function run(): Promise<void> {
  await withProxies(async (proxies) => {
    await compare(proxies);
    await compareHttp2(proxies);
  });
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
    );
    if (isLocal)
      record('Gateway throughput with HTTP/1.1, relative to Caddy', relativeTo('caddy'), '×', {
        min: 1,
      });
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
      min: 1,
    });
  }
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

async function loadHttp2({ port }: Proxy, forSeconds: number) {
  const options = ['-c16', '-m4', `-D${forSeconds}`, '-H', ':authority: web.local'];
  const { stdout } = await execute('h2load', [...options, `https://127.0.0.1:${port}/`]);
  const [, requests] = /status codes: (\d+) 2xx, 0 3xx, 0 4xx, 0 5xx/.exec(stdout) ?? [];
  if (requests === undefined || !stdout.includes('protocol: h2')) throw new Error(stdout);
  return { rate: Number(requests) / forSeconds, requests: Number(requests) };
}

if (import.meta.main) await run();
