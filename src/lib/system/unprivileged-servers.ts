/**
 * Runs as root, and starts the gateway and the memory servers as their own users.
 *
 * Those users cannot create files in the data directory. Root therefore creates each control socket, gives
 * its file to the daemon's user, and lets the server inherit the listening descriptor.
 */

import type { ChildProcess } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { closeSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { lchown, lstat, mkdir, readdir, realpath, rm, stat, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { nextBackoffMs } from '../backoff.ts';
import { MusterError } from '../errors.ts';
import { type Cgroups, readControl } from '../linux/cgroups.ts';
import { readProcessLimits } from '../linux/process-limits.ts';
import type { Clock } from '../ports/clock.ts';
import { listenUnixSocket } from './descriptor-passing.ts';
import { processUid, sendSignal } from './process-table.ts';
import {
  controlSocketPath,
  controlSocketPid,
  notStartedError,
  type RestartedKind,
  restartDirectory,
  restartedKinds,
  type ServerKind,
  type ServerLauncher,
  serverKinds,
  serverMemoryBytesMax,
  serverReady,
  spawnServer,
} from './server-process.ts';
import { serviceUids, subprocessUid } from './service-users.ts';
import { gpuGroups, unprivilegedCommand } from './unprivileged-command.ts';

const uids = {
  gw: subprocessUid('__gateway'),
  mem: subprocessUid('__memory'),
  gpu: subprocessUid('__memory'),
} as const;
const kinds = ['gw', 'mem', 'gpu'] as const;

/** The delay between restarts of a crashing server doubles from the first value up to the second. */
const restartMsMin = 1000;
const restartMsMax = 60_000;

export interface UnprivilegedServersDeps {
  readonly home: string;
  readonly clock: Clock;
  /**
   * The cgroups for the servers, separate from those of attempts. Without cgroups, only the
   * servers' own checks limit their memory.
   */
  readonly cgroups: Cgroups | undefined;
  /** The most that each memory server may lend. */
  readonly lentBytes: Readonly<Record<'mem' | 'gpu', number>>;
  /** Whether the memory server is configured with a port below 1024. */
  readonly isMemoryPortLow: boolean;
  /** Extra library directories for the GPU memory server, in LD_LIBRARY_PATH format. */
  readonly libraries: string | undefined;
}

export class UnprivilegedServers implements ServerLauncher {
  readonly socketUid = serviceUids.daemon;
  readonly #deps: UnprivilegedServersDeps;
  readonly #lastRestarts = new Map<
    RestartedKind,
    { readonly atMs: number; readonly delayMs: number }
  >();

  constructor(deps: UnprivilegedServersDeps) {
    this.#deps = deps;
  }

  /**
   * Prepares the data directory and the running servers for a new daemon. Rejects with INVALID_CONFIG if
   * another service user has created the directory for persistent regions.
   */
  async prepare(): Promise<void> {
    const { home } = this.#deps;
    await mkdir(join(home, 'run'), { recursive: true, mode: 0o711 });
    for (const kind of restartedKinds) {
      await mkdir(restartDirectory(home, kind), { recursive: true, mode: 0o700 });
      await lchown(restartDirectory(home, kind), uids[kind], uids[kind]);
    }
    await this.#deps.cgroups?.clean().catch(() => {});
    await this.#prepareRegions();
    for (const name of await readdir(home)) {
      const kind = kinds.find((each) => controlSocketPid(each, name) !== undefined);
      if (kind === undefined) continue;
      const pid = controlSocketPid(kind, name) ?? 0;
      if (this.#kindOf(pid) === kind) this.#raiseLimit(kind, pid);
    }
  }

  async start(kind: ServerKind, listeners: readonly number[] = []): Promise<number> {
    if (kind !== 'gpu') await this.forgetCrashes([kind]);
    return await this.#start(kind, listeners);
  }

  /**
   * Restarts the servers that have crashed, with backoff. Call it at intervals while the daemon is down.
   * Returns whether any server is running or waits for its restart. Never rejects.
   * @param terminated Aborted when this process has received SIGTERM.
   */
  async restartCrashed(terminated?: AbortSignal): Promise<boolean> {
    let hasServers = false;
    for (const kind of restartedKinds) {
      const pids = (await this.#restartFiles(kind))
        .filter((name) => /^\d{1,7}$/.test(name))
        .map(Number);
      hasServers ||= pids.length > 0;
      if (pids.length === 0 || pids.some((pid) => this.#kindOf(pid) === kind)) continue;
      const nowMs = this.#deps.clock.now();
      const { atMs = -Infinity, delayMs = 0 } = this.#lastRestarts.get(kind) ?? {};
      if (nowMs < atMs + delayMs) continue;
      const wasStable = nowMs - atMs > 2 * restartMsMax;
      const nextDelayMs = nextBackoffMs(
        { firstMs: restartMsMin, maxMs: restartMsMax },
        wasStable ? 0 : delayMs,
      );
      this.#lastRestarts.set(kind, { atMs: nowMs, delayMs: nextDelayMs });
      const restarted = await this.#start(kind, [], pids[0]).catch(() => undefined);
      if (restarted === undefined) continue;
      await this.forgetCrashes([kind]);
      // A shutdown looks like a crash, and would wait 90 seconds for a server that has missed its SIGTERM.
      if (terminated?.aborted) sendSignal(restarted, 'SIGTERM');
    }
    return hasServers;
  }

  /** Deletes the restart files of servers that have exited, because they are replaced or not needed. */
  async forgetCrashes(which: readonly RestartedKind[] = restartedKinds): Promise<void> {
    for (const kind of which) {
      for (const name of await this.#restartFiles(kind)) {
        if (this.#kindOf(Number.parseInt(name, 10)) === kind) continue;
        await unlink(join(restartDirectory(this.#deps.home, kind), name)).catch(() => {});
      }
    }
  }

  #restartFiles(kind: RestartedKind): Promise<readonly string[]> {
    return readdir(restartDirectory(this.#deps.home, kind)).catch(() => []);
  }

  async #start(
    kind: ServerKind,
    listeners: readonly number[],
    crashedPid?: number,
  ): Promise<number> {
    const { home, libraries, isMemoryPortLow } = this.#deps;
    if (kind === 'mem') await this.#prepareRegions();
    const user = {
      uid: uids[kind],
      groups: kind === 'gpu' ? gpuGroups() : [],
      bindsLowPorts: kind === 'gw' || (kind === 'mem' && isMemoryPortLow),
      home,
    };
    // Create the socket under a temporary name, because its final name contains the server's pid.
    const temporary = join(home, 'run', `s${randomInt(1_000_000)}`);
    const controlSocket = listenUnixSocket(temporary, serviceUids.daemon);
    if (controlSocket === undefined) throw notStartedError(kind);
    try {
      const wrap = (command: readonly string[]) => unprivilegedCommand(user, command);
      const child = spawnServer(home, kind, {
        libraries,
        wrap,
        controlSocket,
        listeners,
        crashedPid,
      });
      if (child.pid !== undefined) this.#adopt(kind, child, child.pid, temporary);
      return await serverReady(kind, child);
    } finally {
      closeSync(controlSocket);
      rmSync(temporary, { force: true });
    }
  }

  /** Ignores a process that is not one of this node's servers. */
  wake(pid: number): void {
    if (this.#kindOf(pid) !== undefined) sendSignal(pid, 'SIGCONT');
  }

  /** Deletes the files of all persistent regions. */
  async removeRegions(): Promise<void> {
    const directory = join(this.#deps.home, 'memory');
    // Unlink the entries without descending into them, because the `memory` user controls them.
    for (const name of await readdir(directory))
      await unlink(join(directory, name)).catch(() => {});
  }

  /** Publishes the control socket of a new server and limits its memory, until it exits. */
  #adopt(kind: ServerKind, child: ChildProcess, pid: number, socket: string): void {
    const path = controlSocketPath(this.#deps.home, kind, pid);
    try {
      renameSync(socket, path);
    } catch {
      // Kill the server. Without its socket, the daemon could never reach it or stop it.
      child.kill('SIGKILL');
      return;
    }
    this.#limit(kind, pid);
    child.once('exit', () => {
      void rm(path, { force: true }).catch(() => {});
      void this.#deps.cgroups?.clean().catch(() => {});
    });
  }

  #limit(kind: ServerKind, pid: number): void {
    try {
      const limits = { memoryBytes: this.#memoryBytesMax(kind) };
      const group = this.#deps.cgroups?.create(`server-${kind}-${pid}`, limits);
      for (const file of group?.joinFiles ?? []) writeFileSync(file, String(pid));
    } catch {
      // The server still checks its own memory usage.
    }
  }

  /**
   * Raises a running server's memory limit if the owner now lends more memory. The limit is never
   * lowered, because that could kill the server and lose its regions.
   */
  #raiseLimit(kind: ServerKind, pid: number): void {
    const read = (path: string) =>
      readControl('/', path.replace('proc/self/cgroup', `proc/${pid}/cgroup`));
    if (readProcessLimits(read).memoryBytes < this.#memoryBytesMax(kind)) this.#limit(kind, pid);
  }

  #memoryBytesMax(kind: ServerKind): number {
    return serverMemoryBytesMax(kind === 'gw' ? 0 : this.#deps.lentBytes[kind]);
  }

  /** Identifies a server by its arguments and its user. */
  #kindOf(pid: number): ServerKind | undefined {
    const commandLine = readCommandLine(pid);
    return kinds.find(
      (kind) =>
        commandLine.endsWith(
          ['', serverKinds[kind].subprocess, this.#deps.home, kind, ''].join('\0'),
        ) && processUid(pid) === uids[kind],
    );
  }

  /** Gives the directory of persistent regions to the `memory` user. An adopted node brings its files. */
  async #prepareRegions(): Promise<void> {
    const { memory } = serviceUids;
    const path = join(this.#deps.home, 'memory');
    // An existing entry is checked below.
    await mkdir(path, { mode: 0o700 }).catch(() => {});
    const { uid } = await lstat(path);
    if (uid !== 0 && uid !== memory && Object.values<number>(serviceUids).includes(uid)) {
      throw new MusterError('INVALID_CONFIG', `${path} must belong to root or to uid ${memory}`, {
        suggestion: 'check its content, then delete it',
      });
    }
    // The machine's owner may have moved the directory and left a symbolic link.
    const directory = await realpath(path);
    if ((await stat(directory)).uid === memory) return;
    // The directory is changed last, so that an interrupted run is resumed.
    for (const name of await readdir(directory))
      await lchown(join(directory, name), memory, memory);
    await lchown(directory, memory, memory);
  }
}

/** Returns '' if the process has exited. */
function readCommandLine(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    return '';
  }
}
