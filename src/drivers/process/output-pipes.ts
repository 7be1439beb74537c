/**
 * The daemon's side of output capture: starts the output copier and allocates pipes for attempts.
 */

import type { ChildProcess } from 'node:child_process';
import { closeSync, constants, readSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { longRunningEnvironment, subprocessArguments } from '../../lib/subprocess.ts';
import { pause } from '../../lib/system/clock.ts';
import { readProcessStat, sendSignal } from '../../lib/system/process-table.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { driverDirectoryName } from './host.ts';
import type { ExecHost } from './host-types.ts';
import {
  type FromCopier,
  type OutputRequest,
  openPipe,
  pipePathsOf,
  type ToCopier,
} from './output-protocol.ts';
import type { Runner } from './runner.ts';

/** Each copier has a directory for its pipes, named after its pid and start time. */
const directoryPattern = /^pipes-(\d+)-(\d+)$/;
/** How long to wait for an earlier daemon's copier to write the last bytes. */
const flushTimeoutMs = 5000;
const pollMs = 10;
/** How long to wait for an idle copier to exit. */
const closeMsMax = 1000;
const copierKilled = 'the output copier was killed';

/** The attempt that writes to a pair of pipes. */
type PipeWriter = Pick<OutputRequest, 'directory' | 'uid' | 'runnerPid'>;

interface PipePair {
  readonly request: OutputRequest;
  readonly ready: PromiseWithResolvers<void>;
  /** Resolves with whether the pipes still exist. */
  readonly finished: PromiseWithResolvers<boolean>;
  state: 'requested' | 'ready' | 'finishing' | 'finished';
  /** Read descriptors that keep the pipes open until a replacement copier takes over. */
  readonly readers: number[];
}

interface Copier {
  readonly child: ChildProcess;
  /** The directory of its pipes, relative to the attempts directory. */
  readonly directory: string;
  hasServed: boolean;
}

/**
 * Pipes for the output of attempts. Redirecting straight to a file would need no helper, but a
 * program that opens /dev/stdout for writing would truncate that file. A single copier process
 * serves all attempts and outlives the daemon; see `copy-output.ts`.
 *
 * Each runner has its own pair of pipes, so a descriptor that an attempt has passed on never receives the
 * output of another account. For each attempt, the pair goes through the states
 * requested → ready → finishing → finished. It skips to `finished` when all writers close it or the
 * copier fails.
 */
export class OutputPipes {
  readonly #host: ExecHost;
  readonly #mkfifo: string;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #onLost: (directory: string) => void;
  /** Keyed by `OutputRequest.pipes`. */
  readonly #pairs = new Map<string, PipePair>();
  /** Whether the runner of a pair has exited, with the same keys. */
  readonly #hasRunnerExited = new Map<string, boolean>();
  #copier: Copier | undefined;

  /** @param onLost Called with the directory of an attempt whose pipes will never be read again. */
  constructor(
    host: ExecHost,
    mkfifo: string,
    clock: Clock,
    log: Log,
    onLost: (directory: string) => void,
  ) {
    this.#onLost = onLost;
    this.#host = host;
    this.#mkfifo = mkfifo;
    this.#clock = clock;
    this.#log = log;
  }

  /** Removes the pipes of copiers that were killed, unless an attempt still uses one of them. */
  async clean(): Promise<void> {
    using driverDirectory = Directory.open(join(this.#host.attemptsDirectory, driverDirectoryName));
    for (const name of await driverDirectory.list()) {
      if (!directoryPattern.test(name) || isCopierAlive(name)) continue;
      const path = this.#pathOf(join(driverDirectoryName, name));
      using directory = Directory.find(path);
      const pipes = (await directory?.list()) ?? [];
      if (!pipes.some((pipe) => isInUse(join(path, pipe)))) await driverDirectory.removeTree(name);
    }
  }

  /**
   * Allocates pipes for an attempt that this runner will execute.
   *
   * @returns Their name relative to the attempts directory, and `ready`, which resolves when they
   *   can be opened.
   */
  open(directory: string, runner: Runner) {
    const name = this.nameFor(runner);
    const pipes = this.#pathOf(name);
    if (!this.#hasRunnerExited.has(pipes)) {
      this.#hasRunnerExited.set(pipes, false);
      void runner.gone.then(() => {
        this.#hasRunnerExited.set(pipes, true);
        this.#discardIfUnused(pipes);
      });
    }
    const writer = { directory, uid: runner.uid, runnerPid: runner.pid };
    const pair = this.#addPair(name, writer, 'requested');
    this.#send(pair.request);
    return { name, ready: pair.ready.promise };
  }

  /** The name of a runner's pipes. It changes when the copier is replaced. */
  nameFor({ identity: { pid, startTicks } }: Runner): string {
    this.#copier ??= this.#start();
    return join(this.#copier.directory, `${pid}-${startTicks}`);
  }

  #discardIfUnused(pipes: string): void {
    if (!this.#hasRunnerExited.get(pipes) || this.#pairs.has(pipes)) return;
    this.#hasRunnerExited.delete(pipes);
    this.#send({ kind: 'discard', pipes });
  }

  /**
   * Takes over the pipes of an adopted attempt if their copier has died. Call this periodically: that
   * copier is not a child of this process, so its exit raises no event.
   */
  reattach(name: string, writer: PipeWriter): void {
    const pipes = this.#pathOf(name);
    if (this.#pairs.has(pipes) || isCopierAlive(dirname(pipes))) return;
    // An earlier daemon may already have replaced the copier that created the pipes.
    if (!pipePathsOf(pipes).every((pipe) => readerOf(pipe) === 'none')) return;
    this.#log.error('attempt output may be incomplete', { problem: copierKilled });
    this.#hasRunnerExited.set(pipes, true);
    this.#handOver(this.#addPair(name, writer, 'ready'));
  }

  #addPair(name: string, writer: PipeWriter, state: PipePair['state']): PipePair {
    const pipes = this.#pathOf(name);
    const pair: PipePair = {
      request: { kind: 'serve', pipes, ...writer, mkfifo: this.#mkfifo },
      ready: Promise.withResolvers(),
      finished: Promise.withResolvers(),
      state,
      readers: [],
    };
    // Avoid an unhandled rejection, because the caller may fail before it awaits this promise.
    pair.ready.promise.catch(() => undefined);
    this.#pairs.set(pipes, pair);
    return pair;
  }

  /**
   * Resolves when all of the attempt's output is in its files. The attempt's processes must have
   * exited. The result is whether the runner's next attempt gets the same pipes.
   */
  async finish(name: string): Promise<boolean> {
    const pipes = this.#pathOf(name);
    const pair = this.#pairs.get(pipes);
    if (!pair) return await this.#untilGone(pipes).then(() => false);
    await pair.ready.promise.catch(() => undefined);
    if (pair.state !== 'finished') {
      pair.state = 'finishing';
      this.#send({ kind: 'finish', pipes });
    }
    const areKept = await pair.finished.promise;
    this.#pairs.delete(pipes);
    this.#discardIfUnused(pipes);
    return areKept;
  }

  /**
   * Waits for an earlier daemon's copier, which removes the pipes when it has copied everything.
   */
  async #untilGone(pipes: string): Promise<void> {
    const deadlineMs = this.#clock.now() + flushTimeoutMs;
    const [path] = pipePathsOf(pipes);
    const [, pid] = directoryPattern.exec(basename(dirname(path))) ?? [];
    if (isCopierAlive(dirname(path))) sendSignal(Number(pid), 'SIGCONT');
    using directory = Directory.find(dirname(path));
    while (
      directory?.stat(basename(path)) &&
      isCopierAlive(dirname(path)) &&
      this.#clock.now() < deadlineMs
    ) {
      await pause(this.#clock, pollMs);
    }
  }

  /**
   * Sends SIGCONT to the copier. If it had been suspended with SIGSTOP, every attempt on this node
   * would block.
   */
  wake(): void {
    this.#copier?.child.kill('SIGCONT');
  }

  /** Disconnects from the copier, which exits after the last attempt ends. */
  async stop(): Promise<void> {
    const child = this.#copier?.child;
    this.#copier = undefined;
    if (!child?.connected) return;
    const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
    child.disconnect();
    if (this.#pairs.size === 0) await Promise.race([gone, pause(this.#clock, closeMsMax)]);
  }

  #start(): Copier {
    const child = startProgram(process.execPath, subprocessArguments('__output', import.meta.url), {
      cwd: '/',
      // The copier needs none of the daemon's environment.
      env: longRunningEnvironment,
      // Keep it out of the daemon's process group, so that it does not receive the group's signals.
      detached: true,
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    });
    // The daemon may exit before the copier does.
    child.unref();
    const { pid = 0 } = child;
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    const directory = join(driverDirectoryName, `pipes-${pid}-${startTicks}`);
    const copier: Copier = { child, directory, hasServed: false };
    const gone = () => {
      if (this.#copier === copier) this.#replace(copier);
    };
    child.on('exit', gone).on('error', gone);
    // The message comes from our own child process.
    child.on('message', (message) => this.#onMessage(copier, message as FromCopier));
    return copier;
  }

  #send(message: ToCopier): void {
    // If the copier has just died, `#replace` resends the request to its replacement.
    if (!this.#copier?.child.connected) return;
    this.#copier.child.send(message, () => {});
    this.wake();
  }

  #onMessage(copier: Copier, message: FromCopier): void {
    const pair = this.#pairs.get(message.pipes);
    if (!pair) return;
    for (const reader of pair.readers.splice(0)) closeSync(reader);
    if (message.kind === 'failed') return this.#fail(pair, message.problem, message.isDiskFull);
    if (message.kind === 'ready') {
      copier.hasServed = true;
      if (pair.state === 'requested') pair.state = 'ready';
      return pair.ready.resolve();
    }
    pair.state = 'finished';
    pair.finished.resolve(message.areKept);
  }

  #fail(pair: PipePair, problem: string, isDiskFull = false): void {
    for (const reader of pair.readers.splice(0)) closeSync(reader);
    if (pair.state === 'ready') this.#onLost(pair.request.directory);
    this.#log.error('attempt output may be incomplete', {
      directory: pair.request.directory,
      problem,
    });
    pair.ready.reject(
      new MusterError(
        isDiskFull ? 'STORAGE_FULL' : 'UNAVAILABLE',
        'cannot capture the output of the attempt',
        {
          details: problem,
          suggestion:
            'check the disk space, memory, process limit and open file limit on this node',
        },
      ),
    );
    pair.state = 'finished';
    pair.finished.resolve(false);
  }

  /**
   * Starts a new copier after the previous one was killed. Data that the old copier had read but
   * not yet written is lost. The new copier reads the rest from the pipes.
   */
  #replace({ hasServed }: Copier): void {
    this.#copier = undefined;
    const unfinished = [...this.#pairs.values()].filter(({ state }) => state !== 'finished');
    if (unfinished.length === 0) return;
    // Do not restart a copier that died before serving any request, because it would die again.
    if (!hasServed) return unfinished.forEach((pair) => this.#fail(pair, copierKilled));
    this.#log.error('attempt output may be incomplete', { problem: copierKilled });
    for (const pair of unfinished) this.#handOver(pair);
  }

  /** Passes the pipes of a dead copier to the current one. */
  #handOver({ request, state, readers }: PipePair): void {
    // Hold the pipes open until the new copier takes over. Without a reader, SIGPIPE would kill
    // the writers.
    if (state !== 'requested') readers.push(...pipePathsOf(request.pipes).flatMap(openReader));
    this.#copier ??= this.#start();
    this.#send(request);
    if (state === 'finishing') this.#send({ kind: 'finish', pipes: request.pipes });
  }

  #pathOf(name: string): string {
    return join(this.#host.attemptsDirectory, name);
  }
}

function openReader(pipe: string): number[] {
  try {
    return [openPipe(pipe, constants.O_RDONLY)];
  } catch {
    // The pipe cannot be opened, so its writers may get SIGPIPE.
    return [];
  }
}

/** Whether a process has the pipe open for reading. `unknown` if it is missing or inaccessible. */
function readerOf(pipe: string): 'some' | 'none' | 'unknown' {
  try {
    closeSync(openPipe(pipe, constants.O_WRONLY));
    return 'some';
  } catch (error) {
    return errorCode(error) === 'ENXIO' ? 'none' : 'unknown';
  }
}

/** Whether a process has the pipe open. If its copier is dead, this can discard one byte. */
function isInUse(pipe: string): boolean {
  if (readerOf(pipe) === 'some') return true;
  const [reader] = openReader(pipe);
  if (reader === undefined) return false;
  try {
    return readSync(reader, Buffer.alloc(1)) > 0;
  } catch (error) {
    // Reading an empty pipe fails only while it has a writer.
    return errorCode(error) === 'EAGAIN';
  } finally {
    closeSync(reader);
  }
}

function errorCode(error: unknown): unknown {
  return error instanceof Error && 'code' in error ? error.code : undefined;
}

/**
 * Whether the copier that owns this pipe directory is running. The directory's name has its pid and
 * start time.
 */
function isCopierAlive(directory: string): boolean {
  const [, pid, startTicks] = directoryPattern.exec(basename(directory)) ?? [];
  const stat = readProcessStat(Number(pid));
  return stat !== undefined && !stat.isZombie && stat.startTicks === Number(startTicks);
}
