/**
 * The process that supervises one attempt of the portable driver. It outlives the daemon, writes the logs,
 * and enforces the lease and the limits on output and disk space.
 *
 * States: waiting → running → exited. A waiting runner exits, and leaves no files, if its daemon exits
 * or another daemon tries to adopt it. Otherwise it writes `claimFile` first and `exitFile` last.
 */
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, openSync, renameSync, writeFileSync } from 'node:fs';
import { lstat, readdir } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { basename, join } from 'node:path';
import { finished } from 'node:stream/promises';
import { isWindows } from '../../../lib/operating-system.ts';
import { createSystemClock, pause } from '../../../lib/system/clock.ts';
import { readJsonLines, writeJsonLine } from '../../../lib/system/detached-processes.ts';
import type { DriverExit } from '../../ports.ts';
import { JobObject } from './job-object.ts';
import {
  type AttemptSignal,
  type Claim,
  claimFile,
  exitFile,
  type Request,
  type Response,
  type RunnerLaunch,
} from './model/protocol.ts';
import type { ProcessTree } from './ports.ts';
import { ProcessGroup } from './process-group.ts';

/** Timers stop while the machine sleeps, so the lease is polled instead. */
const pollMs = 100;
const measureMs = 5000;
/** How long to wait for killed processes, and then for output that an escaped process keeps open. */
const cleanupMs = 2000;
const daemonsMax = 4;

type Ending = Pick<DriverExit, 'exitCode'> & Partial<DriverExit>;
const leaseExpired: Ending = {
  exitCode: null,
  reason: 'the lease of the attempt expired',
  interrupted: true,
};

/** Resolves when the process should exit. */
export async function main(
  [directory = '', address = '']: readonly string[],
  systemEnv: Readonly<Record<string, string | undefined>>,
): Promise<number> {
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const)
    process.on(signal, () => {});
  const tree = isWindows ? new JobObject(systemEnv) : new ProcessGroup(basename(directory));
  const runner = new Runner(directory, tree);
  const server = createServer((socket) => runner.serve(socket));
  server.maxConnections = daemonsMax;
  await once(server.listen(address), 'listening');
  process.stdin
    .on('error', () => {})
    .on('close', () => runner.exitIfWaiting())
    .resume();
  process.stdout.on('error', () => {}).write('ready\n');
  await runner.done.promise;
  server.close();
  return 0;
}

class Runner {
  readonly done = Promise.withResolvers<void>();
  readonly #clock = createSystemClock();
  readonly #directory: string;
  readonly #tree: ProcessTree;
  #start: { readonly wallMs: number; readonly ms: number } | undefined;
  #child: ChildProcessWithoutNullStreams | undefined;
  /** The connection that streams standard input, until it has sent all of it. */
  #feeder: Socket | undefined;
  #leaseEndMs: number | null = null;
  /** Replaces the command's own exit status, because the runner has ended the command. */
  #ending: Ending | undefined;
  /** After a signal that can be handled, descendants may finish their shutdown. */
  #isGraceful = false;
  #usage = { cpuMs: 0, memoryBytes: 0, memoryPeakBytes: 0 };

  constructor(directory: string, tree: ProcessTree) {
    this.#directory = directory;
    this.#tree = tree;
  }

  exitIfWaiting(): void {
    if (this.#start === undefined) this.done.resolve();
  }

  serve(socket: Socket): void {
    socket.on('error', () => {});
    socket.on('close', () => {
      if (this.#feeder !== socket) return;
      const reason = 'standard input was disconnected by a restart';
      this.#kill({ exitCode: null, reason, interrupted: true });
    });
    readJsonLines<Request & { id: number }>(socket, (request) => {
      this.#handle(request, socket).then(
        (response) => writeJsonLine(socket, { ...response, id: request.id }),
        () => this.done.resolve(),
      );
    });
  }

  async #handle(request: Request, socket: Socket): Promise<Omit<Response, 'id'>> {
    switch (request.kind) {
      case 'launch':
        if (this.#start === undefined) this.#launch(request.launch, socket);
        return this.#started();
      case 'adopt':
        this.exitIfWaiting();
        return this.#started();
      case 'signal':
        this.#signal(request.signal);
        return {};
      case 'pause':
        this.#tree.setPaused(request.isPaused);
        return {};
      case 'lease':
        if (this.#leaseEndMs !== null) this.#leaseEndMs = this.#clock.now() + request.remainingMs;
        return {};
      case 'measure':
        this.#measure();
        return { usage: this.#usage };
      case 'endStdin':
        this.#feeder = undefined;
        this.#child?.stdin.end();
        return {};
      case 'stdin':
        return await new Promise((resolve) => {
          const written = (error: unknown) => resolve({ isClosed: Boolean(error) });
          this.#child?.stdin.write(Buffer.from(request.base64, 'base64'), written);
        });
    }
  }

  #started(): Omit<Response, 'id'> {
    if (this.#start === undefined || this.#child?.pid === undefined) return {};
    return {
      started: { startedAt: this.#start.wallMs, ageMs: this.#clock.now() - this.#start.ms },
    };
  }

  #launch(launch: RunnerLaunch, socket: Socket): void {
    const startedAt = this.#clock.wallNow();
    this.#start = { wallMs: startedAt, ms: this.#clock.now() };
    this.#write(claimFile, { pid: process.pid, startedAt });
    if (launch.hasStdin) this.#feeder = socket;
    if (launch.leaseMs !== null) this.#leaseEndMs = this.#clock.now() + launch.leaseMs;
    void this.#run(launch)
      .then((ending) => {
        const { cpuMs, memoryPeakBytes } = this.#usage;
        this.#write(exitFile, {
          interrupted: false,
          ...ending,
          startedAt,
          endedAt: this.#clock.wallNow(),
          usage: memoryPeakBytes > 0 ? { cpu_ms: cpuMs, memory_peak_bytes: memoryPeakBytes } : {},
          isolationLevel: 'none',
        });
      })
      // Without the file, as on a full disk, the driver reports the attempt as interrupted.
      .catch(() => this.#tree.signal('SIGKILL'))
      .then(() => this.done.resolve());
  }

  /** Starts the command before its first `await`, so that later requests find it running. */
  async #run(launch: RunnerLaunch): Promise<Ending> {
    const open = (name: string) => openSync(join(this.#directory, name), 'a', 0o600);
    const logs = { stdout: open('stdout'), stderr: open('stderr') };
    mkdirSync(join(this.#directory, 'tmp'), { recursive: true });
    if (launch.leaseMs !== null && launch.leaseMs <= 0) return leaseExpired;
    let child: ChildProcessWithoutNullStreams;
    try {
      child = this.#tree.spawn(launch.command, join(this.#directory, 'work'), launch.env);
      if (child.pid === undefined) await once(child, 'spawn');
    } catch (error) {
      return notStarted(launch.command[0] ?? '', error);
    }
    this.#child = child;
    child.stdin.on('error', () => {});
    if (!launch.hasStdin) child.stdin.end();
    const copies = (['stdout', 'stderr'] as const).map((name) => {
      let leftBytes = launch.outputBytes;
      child[name].on('data', (chunk: Buffer) => {
        const kept = chunk.subarray(0, leftBytes);
        leftBytes -= kept.length;
        try {
          appendFileSync(logs[name], kept);
        } catch {
          this.#kill({
            exitCode: null,
            reason: `the node cannot store ${name}`,
            interrupted: true,
          });
        }
        if (kept.length < chunk.length)
          this.#killAtLimit(`output limit of ${launch.outputBytes} bytes exceeded`);
      });
      return finished(child[name]).catch(() => {});
    });
    this.#watchLease().catch(() => this.#kill(leaseExpired));
    // A failed measurement must not end the attempt.
    this.#watchUsage(launch.diskBytes).catch(() => {});
    const own = await new Promise<Ending>((resolve) => {
      child.once('exit', (code, signal) =>
        resolve(
          signal ? { exitCode: null, signal } : exitedWith(this.#tree.exitCode?.() ?? code ?? 0),
        ),
      );
    });
    const ending = this.#ending;
    this.#feeder = undefined;
    while (this.#isGraceful && this.#measure() > 0) await pause(this.#clock, pollMs);
    for (let waitedMs = 0; this.#measure() > 0 && waitedMs < cleanupMs; waitedMs += pollMs) {
      this.#tree.signal('SIGKILL');
      await pause(this.#clock, pollMs);
    }
    await Promise.race([Promise.all(copies), pause(this.#clock, cleanupMs)]);
    // Check `#ending` again, because the command can exit before the output that exceeds the limit has
    // been read.
    return ending ?? (this.#ending?.interrupted === false ? this.#ending : own);
  }

  async #watchLease(): Promise<void> {
    while (this.#leaseEndMs !== null) {
      if (this.#clock.now() >= this.#leaseEndMs) return this.#kill(leaseExpired);
      await pause(this.#clock, pollMs);
    }
  }

  async #watchUsage(diskBytes: number | null): Promise<void> {
    for (;;) {
      await pause(this.#clock, measureMs);
      this.#measure();
      if (diskBytes !== null && (await treeBytes(this.#directory)) > diskBytes)
        return this.#killAtLimit(`disk limit of ${diskBytes} bytes exceeded`);
    }
  }

  /** Updates the usage, and returns the number of processes. */
  #measure(): number {
    const { processes, cpuMs, memoryBytes } = this.#tree.measure();
    this.#usage = {
      cpuMs: Math.max(cpuMs, this.#usage.cpuMs),
      memoryBytes,
      memoryPeakBytes: Math.max(memoryBytes, this.#usage.memoryPeakBytes),
    };
    return processes;
  }

  #signal(signal: AttemptSignal): void {
    const isTerminated = this.#tree.signal(signal);
    if (isTerminated) this.#ending ??= { exitCode: null, signal };
    if (isTerminated || signal === 'SIGKILL') this.#isGraceful = false;
    else if (signal === 'SIGTERM' || signal === 'SIGINT') this.#isGraceful = true;
  }

  #killAtLimit(reason: string): void {
    this.#kill({ exitCode: null, signal: 'SIGKILL', reason, interrupted: false });
  }

  #kill(ending: Ending): void {
    if (this.#ending !== undefined) return;
    this.#ending = ending;
    this.#signal('SIGKILL');
  }

  #write(name: string, record: Claim | DriverExit): void {
    const path = join(this.#directory, name);
    writeFileSync(`${path}.new`, JSON.stringify(record), { mode: 0o600 });
    renameSync(`${path}.new`, path);
  }
}

/** A result holds exit codes up to 255, but those of Windows have 32 bits. */
function exitedWith(code: number): Ending {
  if (code <= 255) return { exitCode: code };
  return { exitCode: 255, reason: `exit code ${code} (0x${code.toString(16).toUpperCase()})` };
}

/** Uses the exit codes of a POSIX shell on every system. */
function notStarted(program: string, error: unknown): Ending {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  const other = error instanceof Error ? error.message : String(error);
  const problem = code === 'ENOENT' ? 'not found' : code === 'EACCES' ? 'permission denied' : other;
  return {
    exitCode: code === 'ENOENT' ? 127 : 126,
    reason: `the command could not be started: ${program.slice(0, 200)}: ${problem.slice(0, 400)}`,
    neverRan: true,
  };
}

/** The total size of the files in a directory tree. It follows no links. */
async function treeBytes(root: string): Promise<number> {
  let bytes = 0;
  const pending = [root];
  for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
    const found = await lstat(path).catch(() => undefined);
    if (found?.isDirectory())
      for (const name of await readdir(path).catch(() => [])) pending.push(join(path, name));
    else bytes += found?.size ?? 0;
  }
  return bytes;
}
