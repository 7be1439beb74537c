import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, constants, existsSync, openSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { longRunningEnvironment, subprocessArguments } from '../../lib/executable.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { pause } from '../../lib/system/clock.ts';
import { readProcessStat, sendSignal } from '../../lib/system/process-table.ts';
import { type ExecHost, ownDirectoryName } from './host.ts';
import { endsOf, type FromCopier, type OutputRequest, type ToCopier } from './output-protocol.ts';
import type { Runner } from './runner.ts';

/** Each copying process has a folder for its pipes, named after its pid and start. */
const directoryPattern = /^pipes-(\d+)-(\d+)$/;
/** How long the copying process of an earlier daemon may take for the last bytes. */
const lastBytesMsMax = 5000;
const lookMs = 10;
/** How long it may take to end when it has nothing to do. */
const closeMsMax = 1000;

interface Use {
  readonly request: OutputRequest;
  readonly ready: PromiseWithResolvers<void>;
  readonly finished: PromiseWithResolvers<void>;
  state: 'asked' | 'ready' | 'finishing' | 'finished';
  /** Descriptors that keep its pipes open until somebody reads them again. */
  readonly readers: number[];
}

interface Copier {
  readonly child: ChildProcess;
  /** Of its pipes, below the folder of all attempts. */
  readonly directory: string;
  hasServed: boolean;
}

/**
 * Pipes for what attempts print. Into a file it could go without help, but who opens /dev/stdout to write
 * empties a file. One process copies for all attempts, and goes on without this one: see `copy-output.ts`.
 */
export class OutputPipes {
  readonly #host: ExecHost;
  readonly #mkfifo: string;
  readonly #clock: Clock;
  readonly #log: Log;
  /** By `OutputRequest.pipes`. */
  readonly #uses = new Map<string, Use>();
  #copier: Copier | undefined;

  constructor(host: ExecHost, mkfifo: string, clock: Clock, log: Log) {
    this.#host = host;
    this.#mkfifo = mkfifo;
    this.#clock = clock;
    this.#log = log;
  }

  /** Removes the pipes of copying processes that were killed. */
  async clean(): Promise<void> {
    const ownDirectory = join(this.#host.attemptsDirectory, ownDirectoryName);
    for (const name of await readdir(ownDirectory)) {
      if (!directoryPattern.test(name) || isCopierAlive(name)) continue;
      await rm(join(ownDirectory, name), { recursive: true, force: true });
    }
  }

  /**
   * Pipes for an attempt that this runner is going to execute.
   *
   * @returns their name below the folder of all attempts; `ready` resolves when they can be opened
   */
  open(directory: string, runner: Runner, uid: number | undefined) {
    this.#copier ??= this.#start();
    const { directory: pipesDirectory } = this.#copier;
    // Those of attempts that have ended are used again.
    let number = 0;
    while (this.#uses.has(this.#pathOf(join(pipesDirectory, String(number))))) number += 1;
    const name = join(pipesDirectory, String(number));
    const use: Use = {
      request: {
        kind: 'serve',
        pipes: this.#pathOf(name),
        directory,
        uid,
        runnerPid: runner.pid,
        mkfifo: this.#mkfifo,
        isUnderWay: false,
      },
      ready: Promise.withResolvers(),
      finished: Promise.withResolvers(),
      state: 'asked',
      readers: [],
    };
    // Who prepares the attempt may fail before it waits for this.
    use.ready.promise.catch(() => undefined);
    this.#uses.set(use.request.pipes, use);
    this.#tell(use.request);
    return { name, ready: use.ready.promise };
  }

  /** Resolves when all that the attempt has printed is in its files. Its processes must be gone. */
  async finish(name: string): Promise<void> {
    const pipes = this.#pathOf(name);
    const use = this.#uses.get(pipes);
    if (!use) return this.#untilGone(pipes);
    await use.ready.promise.catch(() => undefined);
    if (use.state !== 'finished') {
      use.state = 'finishing';
      this.#tell({ kind: 'finish', pipes });
      await use.finished.promise;
    }
    this.#uses.delete(pipes);
  }

  /** What an earlier daemon has started removes the pipes when it has copied everything. */
  async #untilGone(pipes: string): Promise<void> {
    const deadlineMs = this.#clock.now() + lastBytesMsMax;
    const [path] = endsOf(pipes);
    const [, pid] = directoryPattern.exec(basename(dirname(path))) ?? [];
    if (isCopierAlive(dirname(path))) sendSignal(Number(pid), 'SIGCONT');
    while (existsSync(path) && isCopierAlive(dirname(path)) && this.#clock.now() < deadlineMs) {
      await pause(this.#clock, lookMs);
    }
  }

  /** Lets it go on if somebody has stopped it: all attempts here would wait for it. */
  wake(): void {
    this.#copier?.child.kill('SIGCONT');
  }

  /** Lets the copying process go: it ends with the last attempt. */
  async stop(): Promise<void> {
    const child = this.#copier?.child;
    this.#copier = undefined;
    if (!child?.connected) return;
    const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
    child.disconnect();
    if (this.#uses.size === 0) await Promise.race([gone, pause(this.#clock, closeMsMax)]);
  }

  #start(): Copier {
    const child = spawn(process.execPath, subprocessArguments('__output', import.meta.url), {
      cwd: '/',
      // Nothing of the daemon's environment concerns it.
      env: longRunningEnvironment,
      // Signals for the daemon's group are not for it.
      detached: true,
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    });
    // It must not keep this process, which may end before it.
    child.unref();
    const { pid = 0 } = child;
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    const directory = join(ownDirectoryName, `pipes-${pid}-${startTicks}`);
    const copier: Copier = { child, directory, hasServed: false };
    const gone = () => {
      if (this.#copier === copier) this.#replace(copier);
    };
    child.on('exit', gone).on('error', gone);
    // Our own process wrote it.
    child.on('message', (message) => this.#heard(copier, message as FromCopier));
    return copier;
  }

  #tell(message: ToCopier): void {
    // Whoever has just died is replaced, and its successor told.
    if (!this.#copier?.child.connected) return;
    this.#copier.child.send(message, () => {});
    this.wake();
  }

  #heard(copier: Copier, message: FromCopier): void {
    const use = this.#uses.get(message.pipes);
    if (!use) return;
    for (const reader of use.readers.splice(0)) closeSync(reader);
    if (message.kind === 'failed') return this.#fail(use, message.problem);
    if (message.kind === 'ready') {
      copier.hasServed = true;
      if (use.state === 'asked') use.state = 'ready';
      return use.ready.resolve();
    }
    use.state = 'finished';
    use.finished.resolve();
  }

  #fail(use: Use, problem: string): void {
    this.#log.error('some of what an attempt has printed may be missing', {
      directory: use.request.directory,
      problem,
    });
    use.ready.reject(
      new MusterError(
        problem.includes('ENOSPC') ? 'STORAGE_FULL' : 'UNAVAILABLE',
        'nobody can take what the attempt prints',
        {
          details: problem,
          suggestion: 'is this node short of disk space, memory, processes or open files?',
        },
      ),
    );
    use.state = 'finished';
    use.finished.resolve();
  }

  /** Somebody has killed it, and what it was just copying is lost; the rest waits in the pipes. */
  #replace({ hasServed }: Copier): void {
    this.#copier = undefined;
    const left = [...this.#uses.values()].filter(({ state }) => state !== 'finished');
    if (left.length === 0) return;
    const problem = 'the process that copies it was killed';
    // One that dies before it serves anybody would do so again.
    if (!hasServed) return left.forEach((use) => this.#fail(use, problem));
    this.#log.error('some of what attempts have printed may be missing', { problem });
    this.#copier = this.#start();
    for (const { request, state, readers } of left) {
      const isUnderWay = state !== 'asked';
      // Without a reader, whoever writes is ended by SIGPIPE.
      if (isUnderWay) readers.push(...endsOf(request.pipes).flatMap(openReader));
      this.#tell({ ...request, isUnderWay });
      if (state === 'finishing') this.#tell({ kind: 'finish', pipes: request.pipes });
    }
  }

  #pathOf(name: string): string {
    return join(this.#host.attemptsDirectory, name);
  }
}

function openReader(pipe: string): number[] {
  try {
    return [openSync(pipe, constants.O_NONBLOCK)];
  } catch {
    // Then what happens to its writers cannot be helped.
    return [];
  }
}

/** @param directory of its pipes */
function isCopierAlive(directory: string): boolean {
  const [, pid, startTicks] = directoryPattern.exec(basename(directory)) ?? [];
  const stat = readProcessStat(Number(pid));
  return stat !== undefined && !stat.isZombie && stat.startTicks === Number(startTicks);
}
