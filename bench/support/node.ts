/** Starts real daemons for benchmarks and reads their resource usage from /proc. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type MusterClient } from '../../src/client/client.ts';
import { longRunningEnvironment, subprocessArguments } from '../../src/lib/subprocess.ts';
import { givenExecutable } from './executable.ts';

/** A real daemon on loopback. Stopping it deletes its data directory. */
export interface BenchNode {
  readonly home: string;
  readonly process: ChildProcess;
  readonly client: MusterClient;
  stop(): Promise<void>;
}

/**
 * Starts a node and waits until it is ready. Set `MUSTER_HOME` in `env` to reuse a data directory.
 * @param prefix A command that executes the daemon, such as `nsenter`.
 */
export async function startNode(
  bind: string,
  env: Record<string, string> = {},
  prefix: readonly string[] = [],
): Promise<BenchNode> {
  const home = env['MUSTER_HOME'] ?? mkdtempSync(join(tmpdir(), 'muster-bench-'));
  chmodSync(home, 0o711);
  const [program, ...args] = [...prefix, givenExecutable ?? process.execPath];
  const child = spawn(
    program,
    [
      ...args,
      ...(givenExecutable === undefined
        ? subprocessArguments('__daemon', import.meta.resolve('../../src/main.ts'))
        : ['__daemon']),
      ...['--bind', bind, ...(env['MUSTER_JOIN'] ? ['--join'] : [])],
    ],
    {
      stdio: ['ignore', 'ignore', 'inherit', 'pipe'],
      env: {
        ...longRunningEnvironment,
        ...process.env,
        MUSTER_READY_FD: '3',
        ...env,
        MUSTER_HOME: home,
      },
    },
  );
  await ready(child).catch((error: unknown) => {
    child.kill('SIGTERM');
    throw error;
  });
  const client = await connect({ socketPath: join(home, 'muster.sock') });
  return {
    home,
    process: child,
    client,
    async stop() {
      await client.close();
      child.kill('SIGTERM');
      await once(child, 'exit');
      rmSync(home, { recursive: true, force: true });
    },
  };
}

/** The addresses of the controller and the worker, and the `prefix` for the worker. */
interface PairNetwork {
  readonly near?: string;
  readonly far?: string;
  readonly enter?: readonly string[];
}

/** Starts a controller and a worker, which run until `cleanup` is disposed of. */
export async function startPair(
  cleanup: AsyncDisposableStack,
  env: Record<string, string> = {},
  { near = '127.0.77.1', far = '127.0.77.2', enter = [] }: PairNetwork = {},
) {
  const nas = await startNode(near, { ...env, MUSTER_NAME: 'nas' });
  cleanup.defer(() => nas.stop());
  const { code } = await nas.client.request('POST /join/codes');
  const rig = await startNode(far, { ...env, MUSTER_NAME: 'rig', MUSTER_JOIN: code }, enter);
  cleanup.defer(() => rig.stop());
  return { nas, rig };
}

async function ready(child: ChildProcess): Promise<void> {
  // `startNode` makes file descriptor 3 a pipe.
  for await (const line of createInterface({ input: child.stdio[3] as Readable })) {
    if (line.includes('"ready"')) return;
    throw new Error(`the node did not start: ${line}`);
  }
  throw new Error('the node exited before it was ready');
}

/** Returns the current or peak resident memory of a process, in MB (10^6 bytes). */
export function residentMegabytes(pid: number, when: 'now' | 'peak' = 'now'): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const field = when === 'now' ? /VmRSS:\s+(\d+)/ : /VmHWM:\s+(\d+)/;
  return (Number(field.exec(status)?.[1] ?? 0) * 1024) / 1e6;
}

/** Returns the CPU time of a process, in ms. */
export function cpuMilliseconds(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/** Returns the number of bytes that a process has written to disk. */
export function writtenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1] ?? 0);
}

/** Returns the number of bytes that a process has read from files, including cached ones. */
export function readBytes(pid: number): number {
  return Number(/^rchar: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1] ?? 0);
}

/** Waits for a server process of the node and returns its pid. */
export async function serverPid(
  { home }: BenchNode,
  kind: '__gateway' | '__memory',
): Promise<number> {
  const isServer = (name: string) => {
    if (!/^\d+$/.test(name)) return false;
    try {
      const line = readFileSync(`/proc/${name}/cmdline`, 'latin1');
      return line.includes(kind) && line.includes(home);
    } catch {
      // The process has just exited.
      return false;
    }
  };
  for (;;) {
    const found = readdirSync('/proc').find(isServer);
    if (found !== undefined) return Number(found);
    await delay(20);
  }
}
