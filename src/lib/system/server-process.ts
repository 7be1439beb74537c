/** Describes the servers that outlive the daemon, and starts them as the current user. */

import type { ChildProcess } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError } from '../errors.ts';
import { startSurvivor } from '../linux/workload-scope.ts';
import { longRunningEnvironment, subprocessArguments } from '../subprocess.ts';
import { sendSignal } from './process-table.ts';

/**
 * The kinds of server, keyed by the prefix of their socket names. Prefixes are short so that the
 * names are no longer than `muster.sock`.
 *
 * `oomScore` is the `oom_score_adj`. The OOM killer chooses attempts (500 or 1000) first, then the memory
 * servers, then the gateway, and last the daemon, which restarts the servers.
 */
export const serverKinds = {
  gw: { subprocess: '__gateway', name: 'gateway', oomScore: 100 },
  mem: { subprocess: '__memory', name: 'memory server', oomScore: 200 },
  gpu: { subprocess: '__memory', name: 'GPU memory server', oomScore: 200 },
} as const;
export type ServerKind = keyof typeof serverKinds;

/** See `restart-file.ts`. The GPU memory server starts on demand and has no persistent regions. */
export const restartedKinds = ['gw', 'mem'] as const;
export type RestartedKind = (typeof restartedKinds)[number];

/** The environment variable with the pid of the crashed server that a new one replaces. */
export const crashedPidVariable = 'MUSTER_CRASHED_PID';

export function restartDirectory(home: string, kind: RestartedKind): string {
  return join(home, 'run', kind);
}

/** Whether a memory server has left persistent regions, or the marker of lost ones. */
export async function hasRegionFiles(home: string): Promise<boolean> {
  return (await readdir(join(home, 'memory')).catch(() => [])).length > 0;
}

/** The operations on servers that need root if the servers run as their own users. */
export interface ServerLauncher {
  /** The owner of the control sockets. A socket of any other user is ignored. */
  readonly socketUid: number | undefined;
  /** Resolves with the pid once the server accepts connections. Rejects with UNAVAILABLE. */
  start(kind: ServerKind, listeners?: readonly number[]): Promise<number>;
  /** Sends SIGCONT to a server. */
  wake(pid: number): void;
}

/** The descriptor at which a server that runs as its own user inherits its control socket. */
export const controlSocketFd = 3;
/** The descriptor of the first inherited listening socket. Any others follow it. */
export const firstListenerFd = 4;

/**
 * Disables Bun's GC timer, which collects three times a second under light load and delays
 * requests. JavaScriptCore still collects under allocation pressure, and `returnIdleMemory`
 * collects when idle.
 */
const gcEnvironment = { BUN_GC_TIMER_DISABLE: '1' };

/**
 * Delays returning freed memory to the OS by one second. Otherwise, every large write to a region
 * would map memory again, which takes as long as copying the data.
 */
const memoryEnvironment = { MIMALLOC_PURGE_DELAY: '1000' };

export function controlSocketPath(home: string, kind: ServerKind, pid: number): string {
  return join(home, `${kind}-${pid}`);
}

/** Returns the pid in the name of a control socket of this kind, or undefined for any other name. */
export function controlSocketPid(kind: ServerKind, name: string): number | undefined {
  const [, prefix, pid] = /^(\w+)-(\d{1,7})$/.exec(name) ?? [];
  return prefix === kind ? Number(pid) : undefined;
}

/**
 * Returns the memory limit of a server: 1 GiB for the runtime and its connections, plus twice the memory
 * that it lends, because resizing a region can copy it.
 */
export function serverMemoryBytesMax(lentBytes: number): number {
  return 2 ** 30 + 2 * lentBytes;
}

/**
 * Returns a launcher that starts the servers as the current user.
 * @param libraries Extra library directories for the GPU memory server, in LD_LIBRARY_PATH format.
 */
export function sameUserLauncher(home: string, libraries?: string): ServerLauncher {
  return {
    socketUid: process.getuid?.(),
    start: (kind, listeners) =>
      serverReady(kind, spawnServer(home, kind, { libraries, listeners })),
    wake: (pid) => sendSignal(pid, 'SIGCONT'),
  };
}

interface SpawnOptions {
  readonly libraries: string | undefined;
  /** Returns the command that runs the given command as another user. */
  readonly wrap?: (command: readonly string[]) => readonly [string, ...string[]];
  /** A listening socket for a server that cannot create its own. */
  readonly controlSocket?: number;
  readonly listeners?: readonly number[] | undefined;
  /** The crashed server whose configuration the new one restores. */
  readonly crashedPid?: number | undefined;
}

/** Spawns a server. The caller must pass it to `serverReady` in the same tick. */
export function spawnServer(home: string, kind: ServerKind, options: SpawnOptions): ChildProcess {
  const { libraries, wrap, controlSocket, listeners = [], crashedPid } = options;
  const { subprocess, oomScore } = serverKinds[kind];
  const command = [
    process.execPath,
    ...subprocessArguments(subprocess, import.meta.url),
    home,
    kind,
  ] as const;
  const [program, ...args] = wrap?.(command) ?? command;
  const child = startSurvivor(program, args, {
    cwd: '/',
    // Do not inherit the caller's environment.
    env: {
      ...longRunningEnvironment,
      ...gcEnvironment,
      ...(subprocess === '__memory' && memoryEnvironment),
      ...(crashedPid !== undefined && { [crashedPidVariable]: String(crashedPid) }),
      ...(kind === 'gpu' && libraries && { LD_LIBRARY_PATH: libraries }),
    },
    stdio: ['ignore', 'pipe', 'ignore', controlSocket ?? 'ignore', ...listeners],
  });
  try {
    writeFileSync(`/proc/${child.pid}/oom_score_adj`, String(oomScore));
  } catch {
    // The process has already exited, or the system has no oom_score_adj.
  }
  return child;
}

/** Resolves with the server's pid once it is listening. Rejects with UNAVAILABLE if it exits first. */
export async function serverReady(kind: ServerKind, child: ChildProcess): Promise<number> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  child.once('exit', () => resolve(false)).on('error', () => resolve(false));
  child.stdout?.once('data', () => resolve(true));
  const isReady = await promise;
  child.stdout?.destroy();
  child.unref();
  if (isReady && child.pid !== undefined) return child.pid;
  throw notStartedError(kind);
}

export function notStartedError(kind: ServerKind): MusterError {
  return new MusterError(
    'UNAVAILABLE',
    `the ${serverKinds[kind].name} of this node did not start`,
    {
      suggestion: 'check that this machine has free memory; Muster will retry',
    },
  );
}
