/** Benchmark of deploying many services. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, rmSync } from 'node:fs';
import { request } from 'node:https';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { musterCommand } from '../tests/support/muster-program.ts';
import { pssMegabytes } from './support/memory.ts';
import { cpuMilliseconds, startNode } from './support/node.ts';
import { record } from './support/results.ts';

const count = 100;
/** Time for a process to release memory after a busy period. */
const settleMs = 60_000;
const windowMs = 30_000;
const address = '127.0.0.74';

/** Time until 100 services respond through the gateway, and the gateway's idle cost afterwards. */
export async function run(): Promise<void> {
  const node = await startNode(address);
  const { home, client } = node;
  try {
    const names = Array.from({ length: count }, (_, index) => `s${index}`);
    const command = ['python3', '-m', 'http.server', '$PORT'];
    const startMs = performance.now();
    const spec = { command, ports: { http: {} } };
    await Promise.all(names.map((name) => client.request('POST /services', { name, spec })));
    let url: string | null = null;
    while (url === null) ({ url } = await client.request('GET /services/:id', { id: 's0' }));
    const port = Number(new URL(url).port || 443);
    await Promise.all(names.map((name) => waitUntilServing(port, name)));
    const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
    console.log(`${count} services deployed and responding: ${seconds} s`);
    record(`Time until ${count} newly deployed services all respond`, Number(seconds), 's', {
      max: 30,
    });

    await delay(settleMs);
    const pid = gatewayOf(home);
    const before = cpuMilliseconds(pid);
    await delay(windowMs);
    const share = (100 * (cpuMilliseconds(pid) - before)) / windowMs;
    console.log(
      `idle gateway: ${pssMegabytes(pid).toFixed(0)} MB, ${share.toFixed(2)} % of a core`,
    );
    record(`Idle gateway memory with ${count} services`, pssMegabytes(pid), 'MB', { max: 40 });
  } finally {
    const [program, ...entry] = musterCommand;
    const env = { ...process.env, MUSTER_HOME: home };
    const exited = once(node.process, 'exit');
    await promisify(execFile)(program, [...entry, 'down', '--kill-tasks'], { env });
    await exited;
    await client.close();
    rmSync(home, { recursive: true, force: true });
  }
}

async function waitUntilServing(port: number, name: string): Promise<void> {
  while (!(await isServing(port, `${name}.local`))) await delay(100);
}

function isServing(port: number, host: string): Promise<boolean> {
  return new Promise((resolve) => {
    const options = { host: address, port, servername: host, rejectUnauthorized: false };
    request({ ...options, headers: { host }, agent: false }, (response) => {
      response.resume();
      resolve(response.statusCode === 200);
    })
      .on('error', () => resolve(false))
      .end();
  });
}

/** Returns the gateway's pid, which is part of its socket's name. */
function gatewayOf(home: string): number {
  const [name = ''] = readdirSync(home).filter((each) => /^gw-\d+$/.test(each));
  return Number(name.slice(3));
}

/**
 * Returns the proportional set size (PSS), which includes a share of pages such as the executable.
 */
if (import.meta.main) await run();
