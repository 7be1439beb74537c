import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { connect, type MusterClient } from '../../src/client/client.ts';
import { longRunningEnvironment, subprocessArguments } from '../../src/lib/executable.ts';

/** A real daemon on loopback, in a folder that goes with it. */
export interface BenchNode {
  readonly home: string;
  readonly process: ChildProcess;
  readonly client: MusterClient;
  stop(): Promise<void>;
}

/** Starts a node and resolves when it is ready. @param env with `MUSTER_HOME`: again, where one was killed */
export async function startNode(
  bind: string,
  env: Record<string, string> = {},
): Promise<BenchNode> {
  const home = env['MUSTER_HOME'] ?? mkdtempSync(join(tmpdir(), 'muster-bench-'));
  chmodSync(home, 0o711);
  const child = spawn(
    process.execPath,
    [
      ...subprocessArguments('__daemon', import.meta.resolve('../../src/main.ts')),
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
  await ready(child);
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

async function ready(child: ChildProcess): Promise<void> {
  // The fourth descriptor is a pipe, see above.
  for await (const line of createInterface({ input: child.stdio[3] as Readable })) {
    if (line.includes('"ready"')) return;
    throw new Error(`the node did not start: ${line}`);
  }
  throw new Error('the node ended before it was ready');
}

/** Resident memory of a process, MB (10^6 bytes): now, or the most it ever had. */
export function residentMegabytes(pid: number, when: 'now' | 'peak' = 'now'): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const field = when === 'now' ? /VmRSS:\s+(\d+)/ : /VmHWM:\s+(\d+)/;
  return (Number(field.exec(status)?.[1] ?? 0) * 1024) / 1e6;
}

/** CPU time of a process, ms. */
export function cpuMilliseconds(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/** Bytes a process has caused to be written to disk. */
export function writtenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1] ?? 0);
}
