/** The driver's side of output capture: starts the output copier, and passes it pipes and logs. */

import type { ChildProcess } from 'node:child_process';
import { closeSync, constants, openSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type OutputLoss, outputLosses } from '../../../domain/tasks/output-loss.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { startSurvivor } from '../../../lib/linux/workload-scope.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { Slots } from '../../../lib/slots.ts';
import { longRunningEnvironment, subprocessArguments } from '../../../lib/subprocess.ts';
import { pause } from '../../../lib/system/clock.ts';
import {
  createSocketPair,
  sendMessage,
  tooManyFiles,
} from '../../../lib/system/descriptor-passing.ts';
import { readProcessStat, sendSignal } from '../../../lib/system/process-table.ts';
import { serviceUids, subprocessUid } from '../../../lib/system/service-users.ts';
import { driverDirectoryName } from '../host/host.ts';
import type { ExecHost } from '../host/host-types.ts';
import type { Runner } from '../runner/runner.ts';
import { openLog } from './oldest-output.ts';
import {
  areUnchanged,
  createPipes,
  isInUse,
  openPipe,
  openReader,
  readerOf,
  removePipes,
} from './output-fifos.ts';
import {
  droppingMarker,
  type FromCopier,
  pipePathsOf,
  type ToCopier,
  tagOf,
  unwrittenFile,
} from './output-protocol.ts';

/** The pipes of each copier have a directory, named after its pid and start time. */
const directoryPattern = /^pipes-(\d+)-(\d+)$/;
/** The root directory of every copier, in which it marks the attempts whose output is incomplete. */
const markersDirectory = `${driverDirectoryName}/unwritten`;
/** The number of requests whose descriptors may be in the copier's socket, which holds a few hundred. */
const requestsInFlightMax = 16;
/** How long to wait for an earlier daemon's copier to write the last bytes. */
const flushTimeoutMs = 5000;
const pollMs = 10;
/** How long to wait for an idle copier to exit. */
const closeMsMax = 1000;
const copierKilled = 'the output copier was killed';

/** The attempt that writes to a pair of pipes. */
interface PipeWriter {
  directory: string;
  /** See `CopyRequest`. */
  isStandby?: boolean;
  readonly isService: boolean;
  readonly uid: number | undefined;
  readonly runnerPid: number;
}

/** The copying of one attempt's output. */
interface Capture extends PipeWriter {
  /** Absolute path of the pipes, without their extensions. */
  readonly pipes: string;
  readonly ready: PromiseWithResolvers<void>;
  /** Resolves with whether no process has the pipes open any more. */
  readonly finished: PromiseWithResolvers<boolean>;
  state: 'requested' | 'ready' | 'finishing' | 'finished';
  /** The id of the request that the current copier has been sent. */
  requestId?: number | undefined;
  /** Read descriptors that keep the pipes open until a replacement copier takes over. */
  readonly readers: number[];
}

interface Copier {
  readonly child: ChildProcess;
  /** Carries the descriptors of requests. */
  readonly socket: number;
  /** The directory of its pipes, relative to the attempts directory. */
  readonly directory: string;
  /** The captures that it has been sent, by request id, each with the function that ends its flight. */
  readonly requests: Map<number, { readonly capture: Capture; readonly arrived: () => void }>;
  /** The attach streams that it is copying, by request id. */
  readonly streams: Map<number, (event: FromCopier['kind']) => void>;
  hasServed: boolean;
}

type OutputHost = Pick<ExecHost, 'attemptsDirectory' | 'uids'>;

/**
 * Pipes for the output of attempts. Redirecting straight to a file would need no helper, but a
 * program that opens /dev/stdout for writing would truncate that file. A single copier process
 * serves all attempts and outlives the daemon; see `confined-copier.ts`.
 *
 * Each runner has its own pair of pipes, so a descriptor that an attempt has passed on never receives the
 * output of another account. A capture goes through the states requested → ready → finishing → finished. It
 * skips to `finished` when all writers close the pipes or the copier fails.
 */
export class OutputPipes {
  readonly #host: OutputHost;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #onLost: (directory: string) => void;
  /** Keyed by `Capture.pipes`. */
  readonly #captures = new Map<string, Capture>();
  /** The pipes of this daemon's runners that have not exited. */
  readonly #owned = new Set<string>();
  readonly #inFlight = new Slots(requestsInFlightMax);
  #copier: Copier | undefined;
  #lastRequestId = 0;
  #isStopped = false;

  /** @param onLost Called with the directory of an attempt whose pipes will never be read again. */
  constructor(host: OutputHost, clock: Clock, log: Log, onLost: (directory: string) => void) {
    this.#onLost = onLost;
    this.#host = host;
    this.#clock = clock;
    this.#log = log;
  }

  /** Prepares the copier's directory, and removes the pipes of earlier copiers that no attempt uses. */
  async start(): Promise<void> {
    using root = Directory.open(this.#host.attemptsDirectory);
    await root.makeDirectory(markersDirectory, 0o700);
    if (this.#host.uids) await root.chown(markersDirectory, serviceUids.output, serviceUids.output);
    using driverDirectory = root.openDirectory(driverDirectoryName);
    for (const name of await driverDirectory.list()) {
      if (!directoryPattern.test(name) || isCopierAlive(name)) continue;
      const path = this.#pathOf(join(driverDirectoryName, name));
      using directory = Directory.find(path);
      const pipes = (await directory?.list()) ?? [];
      if (!pipes.some((pipe) => isInUse(join(path, pipe)))) await driverDirectory.removeTree(name);
    }
  }

  /**
   * Captures the output of an attempt that this runner will execute.
   *
   * @returns The name of the pipes relative to the attempts directory, and `ready`, which resolves when they
   *   can be opened.
   */
  open(directory: string, runner: Runner, { isStandby = false, isService = false } = {}) {
    const name = this.nameFor(runner);
    const pipes = this.#pathOf(name);
    if (!this.#owned.has(pipes)) {
      this.#owned.add(pipes);
      void runner.gone.then(async () => {
        this.#owned.delete(pipes);
        if (!this.#captures.has(pipes) && !this.#isStopped) await removePipes(pipes);
      });
    }
    const capture = this.#add(
      pipes,
      { directory, isStandby, isService, uid: runner.uid, runnerPid: runner.pid },
      'requested',
    );
    void this.#request(capture);
    return { name, ready: capture.ready.promise };
  }

  /**
   * Has the copier read a service's attach stream. The caller closes its own descriptors afterwards.
   * @param name Identifies the stream for `lossOf`.
   * @param fds See `streamDescriptors`.
   * @param onEnded Called when the stream or the copier has ended.
   * @throws UNAVAILABLE if the copier has not taken the stream
   */
  async copyStream(name: string, fds: readonly number[], onEnded: () => void): Promise<void> {
    using _ = await this.#inFlight.take();
    if (this.#isStopped) throw new MusterError('UNAVAILABLE', 'the exec driver is stopping');
    const { socket, streams } = (this.#copier ??= this.#startCopier());
    const id = ++this.#lastRequestId;
    const ready = Promise.withResolvers<void>();
    streams.set(id, (event) => {
      if (event === 'ready') return ready.resolve();
      streams.delete(id);
      ready.reject(new MusterError('UNAVAILABLE', 'the output copier has not taken the stream'));
      onEnded();
    });
    for (const fd of fds) sendMessage(socket, { byte: tagOf(id), fd });
    this.#send({ kind: 'stream', id, lossMarker: name });
    await ready.promise;
  }

  /** Starts the copying of a standby capture, whose logs have moved to `directory`. */
  resume(name: string, directory: string): void {
    const capture = this.#captures.get(this.#pathOf(name));
    if (!capture) return;
    capture.directory = directory;
    capture.isStandby = false;
    if (capture.state === 'finished') this.#onLost(directory);
    else if (capture.requestId !== undefined) this.#send({ kind: 'resume', id: capture.requestId });
  }

  /** The name of a runner's pipes. It changes when the copier is replaced. */
  nameFor({ identity: { pid, startTicks } }: Runner): string {
    this.#copier ??= this.#startCopier();
    return join(this.#copier.directory, `${pid}-${startTicks}`);
  }

  /**
   * Takes over the pipes of an adopted attempt if their copier has died. Call this periodically: that
   * copier is not a child of this process, so its exit raises no event.
   */
  reattach(name: string, writer: PipeWriter): void {
    const pipes = this.#pathOf(name);
    if (this.#captures.has(pipes) || isCopierAlive(dirname(pipes))) return;
    // An earlier daemon may already have replaced the copier that created the pipes.
    if (!pipePathsOf(pipes).every((pipe) => readerOf(pipe) === 'none')) return;
    this.#log.error('attempt output may be incomplete', { problem: copierKilled });
    this.#handOver(this.#add(pipes, writer, 'ready'));
  }

  #add(pipes: string, writer: PipeWriter, state: Capture['state']): Capture {
    const capture: Capture = {
      pipes,
      ...writer,
      state,
      readers: [],
      ready: Promise.withResolvers(),
      finished: Promise.withResolvers(),
    };
    // Avoid an unhandled rejection, because the caller may fail before it awaits this promise.
    capture.ready.promise.catch(() => undefined);
    this.#captures.set(pipes, capture);
    return capture;
  }

  /**
   * Resolves when all of the attempt's output is in its files. The attempt's processes must have
   * exited, and its runner must not have started another attempt. The result is whether the runner's next
   * attempt gets the same pipes.
   */
  async finish(name: string, directory: string): Promise<boolean> {
    const pipes = this.#pathOf(name);
    const capture = this.#captures.get(pipes);
    const areClosed = await (capture ? this.#drain(capture) : this.#untilFlushed(pipes));
    await this.#takeLossMarker(basename(pipes), directory);
    const areKept = areClosed && this.#owned.has(pipes) && areUnchanged(pipes);
    this.#captures.delete(pipes);
    if (!areKept) await removePipes(pipes);
    return areKept;
  }

  async #drain(capture: Capture): Promise<boolean> {
    await capture.ready.promise.catch(() => undefined);
    if (capture.state !== 'finished') {
      capture.state = 'finishing';
      this.#requestFinish(capture);
    }
    return await capture.finished.promise;
  }

  #requestFinish({ pipes, requestId }: Capture): void {
    if (requestId === undefined) return;
    // Let the copier see EOF even if the attempt never opened the pipes.
    for (const pipe of pipePathsOf(pipes)) readerOf(pipe);
    this.#send({ kind: 'finish', id: requestId });
  }

  /** Waits for an earlier daemon's copier, which closes the pipes when it has copied everything. */
  async #untilFlushed(pipes: string): Promise<false> {
    const deadlineMs = this.#clock.now() + flushTimeoutMs;
    if (isCopierAlive(dirname(pipes))) sendSignal(copierPidOf(pipes), 'SIGCONT');
    const isRead = () => pipePathsOf(pipes).map(readerOf).includes('some');
    while (isRead() && this.#clock.now() < deadlineMs) await pause(this.#clock, pollMs);
    return false;
  }

  /** Why the copier currently drops the output of a service, if it does. */
  lossOf(name: string): OutputLoss | undefined {
    using markers = Directory.find(this.#pathOf(markersDirectory));
    return outputLosses.find((cause) => markers?.stat(droppingMarker(basename(name), cause)));
  }

  /** Moves the copier's marker to the attempt's directory, where it lasts until the attempt is retired. */
  async #takeLossMarker(marker: string, directory: string): Promise<void> {
    using markers = Directory.open(this.#pathOf(markersDirectory));
    if (!markers.stat(marker)) return;
    using attempt = Directory.open(directory);
    await attempt.writeFile(unwrittenFile, '', 0o600);
    await markers.removeTreeSafely(marker);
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
    this.#isStopped = true;
    const copier = this.#copier;
    this.#copier = undefined;
    if (!copier?.child.connected) return;
    const { child, socket, directory, streams } = copier;
    const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
    child.disconnect();
    closeSync(socket);
    if (streams.size > 0 || this.#captures.values().some(({ isStandby }) => !isStandby)) return;
    await Promise.race([gone, pause(this.#clock, closeMsMax)]);
    using root = Directory.find(this.#host.attemptsDirectory);
    // The next daemon removes what remains.
    await root?.removeTreeSafely(directory).catch(() => undefined);
  }

  #startCopier(): Copier {
    using markers = Directory.open(this.#pathOf(markersDirectory));
    const [socket, theirs] = createSocketPair() ?? [];
    if (socket === undefined || theirs === undefined) throw tooManyFiles();
    const uid = this.#host.uids ? String(subprocessUid('__output')) : '';
    let child: ChildProcess;
    try {
      child = startSurvivor(
        process.execPath,
        [...subprocessArguments('__output', import.meta.url), uid],
        {
          cwd: '/',
          // The copier needs none of the daemon's environment.
          env: longRunningEnvironment,
          stdio: ['ignore', 'ignore', 'ignore', markers.fd, theirs, 'ipc'],
        },
      );
    } catch (error) {
      closeSync(socket);
      throw error;
    } finally {
      closeSync(theirs);
    }
    // The daemon may exit before the copier does.
    child.unref();
    const { pid = 0 } = child;
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    const directory = join(driverDirectoryName, `pipes-${pid}-${startTicks}`);
    const copier: Copier = {
      child,
      socket,
      directory,
      requests: new Map(),
      streams: new Map(),
      hasServed: false,
    };
    const gone = () => {
      if (this.#copier === copier) this.#replace(copier);
      for (const report of copier.streams.values()) report('failed');
    };
    child.on('exit', gone).on('error', gone);
    // The copier has no privileges, but its messages can only name a request that it has been sent.
    child.on('message', (message) => this.#onMessage(copier, message as FromCopier | null));
    return copier;
  }

  /** Passes a capture to the copier. Never rejects. */
  async #request(capture: Capture): Promise<void> {
    const slot = await this.#inFlight.take();
    try {
      if (capture.state === 'requested') await createPipes(capture.pipes, capture.uid);
      if (this.#isStopped) throw new MusterError('UNAVAILABLE', 'the exec driver is stopping');
      const copier = (this.#copier ??= this.#startCopier());
      const id = ++this.#lastRequestId;
      // If the copier has just died, the descriptors cannot be sent, and `#replace` repeats the request.
      sendDescriptors(copier.socket, tagOf(id), capture);
      capture.requestId = id;
      copier.requests.set(id, { capture, arrived: () => slot[Symbol.dispose]() });
      const { pipes, isService, isStandby = false } = capture;
      this.#send({ kind: 'copy', id, lossMarker: basename(pipes), isStandby, isService });
      if (capture.state === 'finishing') this.#requestFinish(capture);
    } catch (error) {
      slot[Symbol.dispose]();
      this.#fail(capture, toMusterError(error));
    }
  }

  #send(message: ToCopier): void {
    if (!this.#copier?.child.connected) return;
    this.#copier.child.send(message, () => {});
    this.wake();
  }

  #onMessage(copier: Copier, message: FromCopier | null): void {
    if (message) copier.streams.get(message.id)?.(message.kind);
    const request = message && copier.requests.get(message.id);
    if (!request) return;
    const { capture } = request;
    copier.requests.set(message.id, { capture, arrived() {} });
    request.arrived();
    if (message.kind === 'ready') {
      for (const reader of capture.readers.splice(0)) closeSync(reader);
      copier.hasServed = true;
      if (capture.state === 'requested') capture.state = 'ready';
      return capture.ready.resolve();
    }
    copier.requests.delete(message.id);
    if (message.kind !== 'finished') return this.#fail(capture, tooManyFiles());
    capture.state = 'finished';
    capture.finished.resolve(!message.isPipeStillOpen);
  }

  #fail(capture: Capture, { code, message, details }: MusterError): void {
    const problem = [message, details].filter(Boolean).join(': ');
    for (const reader of capture.readers.splice(0)) closeSync(reader);
    if (capture.state === 'ready') this.#onLost(capture.directory);
    this.#log.error('attempt output may be incomplete', { directory: capture.directory, problem });
    capture.ready.reject(
      new MusterError(
        code === 'STORAGE_FULL' ? code : 'UNAVAILABLE',
        'cannot capture the output of the attempt',
        {
          details: problem,
          suggestion:
            'check the disk space, memory, process limit and open file limit on this node',
        },
      ),
    );
    capture.state = 'finished';
    capture.finished.resolve(false);
  }

  /**
   * Starts a new copier after the previous one was killed. Data that the old copier had read but
   * not yet written is lost. The new copier reads the rest from the pipes.
   */
  #replace({ socket, requests, hasServed }: Copier): void {
    this.#copier = undefined;
    if (hasServed && requests.size > 0)
      this.#log.error('attempt output may be incomplete', { problem: copierKilled });
    for (const { capture, arrived } of requests.values()) {
      arrived();
      // Do not restart a copier that died before serving any request, because it would die again.
      if (hasServed) this.#handOver(capture);
      else this.#fail(capture, new MusterError('UNAVAILABLE', copierKilled));
    }
    requests.clear();
    closeSync(socket);
  }

  /** Passes the pipes of a dead copier to the current one. */
  #handOver(capture: Capture): void {
    capture.requestId = undefined;
    // Hold the pipes open until the new copier takes over. Without a reader, SIGPIPE would kill
    // the writers.
    if (capture.state !== 'requested')
      capture.readers.push(...pipePathsOf(capture.pipes).flatMap(openReader));
    void this.#request(capture);
  }

  #pathOf(name: string): string {
    return join(this.#host.attemptsDirectory, name);
  }
}

/** Opens and sends the descriptors in `copyDescriptors`. The copier detects those that do not arrive. */
function sendDescriptors(
  socket: number,
  byte: number,
  { pipes, directory, runnerPid, isStandby }: Capture,
): void {
  using attempt = Directory.open(directory);
  using opened = new DisposableStack();
  const hold = (fd: number) => opened.adopt(fd, closeSync);
  const fds = [
    ...pipePathsOf(pipes).map((path) => hold(openPipe(path, constants.O_RDONLY))),
    hold(openLog(attempt, 'stdout')),
    hold(openLog(attempt, 'stderr')),
    // A descriptor that cannot be read stands for a runner that has already exited.
    hold(openRunnerStat(runnerPid) ?? openLog(attempt, 'stdout')),
    ...(isStandby ? pipePathsOf(pipes) : []).map((path) =>
      hold(openPipe(path, constants.O_WRONLY)),
    ),
  ];
  for (const fd of fds) sendMessage(socket, { byte, fd });
}

function openRunnerStat(pid: number): number | undefined {
  try {
    return openSync(`/proc/${pid}/stat`, 'r');
  } catch {
    return undefined;
  }
}

/** Returns the pid of the copier that created a pair of pipes. */
export function copierPidOf(pipes: string): number {
  return Number(directoryPattern.exec(basename(dirname(pipes)))?.[1]);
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
