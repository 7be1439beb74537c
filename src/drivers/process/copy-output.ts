/**
 * The output copier, a helper process that `output-pipes.ts` starts. One process copies the output
 * of all attempts from pipes to files. It outlives the daemon as long as any attempt is running,
 * and removes its pipes before it exits.
 */

import { closeSync, constants, write } from 'node:fs';
import { basename, dirname } from 'node:path';
import { clearInterval, setInterval } from 'node:timers';
import { promisify } from 'node:util';
import { Directory } from '../../lib/linux/directory.ts';
import { openCLibrary } from '../../lib/system/libc.ts';
import { runProgram } from '../../lib/system/programs.ts';
import { openLog } from './oldest-output.ts';
import {
  type FromCopier,
  type OutputRequest,
  openPipe,
  pipePathsOf,
  type ToCopier,
  unwrittenFile,
} from './output-protocol.ts';

const writeSome = promisify(write);

/**
 * Poll interval for an ended attempt whose pipes are still open. That happens if one of its
 * processes escaped being killed.
 */
const openPipePollMs = 500;
/** After this many polls without new data, the attempt's output is considered complete. */
const openPipePollsMax = 4;
/**
 * The most that a pipe can buffer, unless root raises the limit. If more than this is read after an
 * attempt has ended, a surviving process is still writing.
 */
const pipeBytesMax = 1 << 20;
/** Interval between checks that the runners are alive, once the daemon has disconnected. */
const runnerPollMs = 1000;

interface CopyJob {
  readonly runnerPid: number;
  readonly streams: readonly CopiedStream[];
  endPollTimer: NodeJS.Timeout | undefined;
  isPipeStillOpen: boolean;
}

interface CopiedStream {
  readonly pipe: number;
  readonly file: number;
  readonly reader: ReadableStreamDefaultReader<Uint8Array>;
  readBytes: number;
  isWriting: boolean;
}

/** Active copy jobs, keyed by the path prefix of their pipes. */
const jobs = new Map<string, CopyJob>();
let pipeLibrary: { mkfifo(path: Buffer, mode: number): number } | undefined;
/** The pipes of runners that are between two attempts. */
const free = new Set<string>();
/** The directories in which this process has created pipes. */
const pipeDirectories = new Set<string>();
let hasDaemon = true;

// At system shutdown every process gets SIGTERM. Keep running to copy the attempts' final output.
process.on('SIGTERM', () => {});
// Messages come only from the daemon that started this process.
process.on('message', (message: ToCopier) => {
  if (message.kind === 'finish') finish(message.pipes);
  else if (message.kind === 'serve') void serve(message);
  else void remove([message.pipes]);
});
process.on('disconnect', () => {
  hasDaemon = false;
  void remove([...free]);
  const poll = () => {
    for (const [pipes, { runnerPid }] of jobs) if (!isRunning(runnerPid)) finish(pipes);
  };
  setInterval(poll, runnerPollMs).unref();
});

function sendToDaemon(message: FromCopier): void {
  if (process.connected) process.send?.(message);
}

/** Never rejects. */
async function serve(request: OutputRequest): Promise<void> {
  const { pipes, directory, runnerPid } = request;
  try {
    await preparePipes(request);
    const [out = 0, err = 0, stdout = 0, stderr = 0] = openAll([
      ...pipePathsOf(pipes).map((path) => () => openPipe(path, constants.O_RDONLY)),
      ...(['stdout', 'stderr'] as const).map((name) => () => {
        using attempt = Directory.open(directory);
        return openLog(attempt, name);
      }),
    ]);
    const streams = [startReading(out, stdout), startReading(err, stderr)];
    jobs.set(pipes, { runnerPid, streams, endPollTimer: undefined, isPipeStillOpen: false });
    sendToDaemon({ kind: 'ready', pipes });
    const areComplete = await Promise.all(streams.map(copy));
    if (areComplete.includes(false)) markOutputLost(directory);
    sendToDaemon({ kind: 'finished', pipes, areKept: await release(pipes) });
  } catch (error) {
    await release(pipes);
    const isDiskFull = error instanceof Error && 'code' in error && error.code === 'ENOSPC';
    sendToDaemon({ kind: 'failed', pipes, problem: String(error), isDiskFull });
  }
}

/**
 * Creates a runner's pipes, unless an earlier attempt or copier has left them. The pipes are given to the
 * runner's uid, because some programs call chmod on their stdout or stderr.
 */
async function preparePipes({ pipes, mkfifo, uid }: OutputRequest): Promise<void> {
  if (free.delete(pipes)) return;
  pipeDirectories.add(dirname(pipes));
  using directory = await Directory.create(dirname(pipes), 0o711);
  await directory.chmod('', 0o711);
  for (const path of pipePathsOf(pipes)) {
    // Fall back to the mkfifo program, which also reports why it fails.
    if (!directory.stat(basename(path)) && !makePipe(path))
      await runProgram(mkfifo, ['-m', '600', path]);
    if (uid !== undefined) await directory.chown(basename(path), uid, uid);
  }
}

/** Creates the marker file. It is empty, so it can be created even on a full disk. */
function markOutputLost(directory: string): void {
  using attempt = Directory.open(directory);
  closeSync(attempt.openDescriptor(unwrittenFile, 'file', constants.O_CREAT | constants.O_WRONLY));
}

/**
 * Creates a FIFO through libc, about 100 times faster than spawning mkfifo. Returns whether it
 * succeeded.
 */
function makePipe(path: string): boolean {
  try {
    pipeLibrary ??= openCLibrary({ mkfifo: { args: ['ptr', 'int'], returns: 'int' } });
    return pipeLibrary.mkfifo(Buffer.from(`${path}\0`), 0o600) === 0;
  } catch {
    // The C library cannot be loaded on every system.
    return false;
  }
}

/** Opens all the files, or closes those already opened and throws. */
function openAll(openers: readonly (() => number)[]): readonly number[] {
  const fds: number[] = [];
  try {
    for (const open of openers) fds.push(open());
    return fds;
  } catch (error) {
    for (const fd of fds) closeSync(fd);
    throw error;
  }
}

/**
 * Starts reading a pipe. The read waits for the first writer, and ends when the last writer closes
 * the pipe.
 */
function startReading(pipe: number, file: number): CopiedStream {
  const reader = Bun.file(pipe).stream().getReader();
  return { pipe, file, reader, readBytes: 0, isWriting: false };
}

/** Copies a pipe to its file until EOF. Resolves with whether every byte was written. */
async function copy(stream: CopiedStream): Promise<boolean> {
  const { pipe, file, reader } = stream;
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return true;
      stream.readBytes += value.length;
      stream.isWriting = true;
      for (let at = 0; at < value.length; ) at += (await writeSome(file, value, at)).bytesWritten;
      stream.isWriting = false;
    }
  } catch {
    // Stop reading and close the pipe, so that the attempt's further writes fail with SIGPIPE.
    await reader.cancel().catch(() => undefined);
    return false;
  } finally {
    stream.isWriting = false;
    closeSync(pipe);
    closeSync(file);
  }
}

/** Drains the pipes of an attempt that has ended. */
function finish(pipes: string): void {
  const job = jobs.get(pipes);
  if (!job || job.endPollTimer) return;
  // Open and close each pipe, so that the reader sees EOF even if the attempt never opened it.
  for (const path of pipePathsOf(pipes)) {
    try {
      closeSync(openPipe(path, constants.O_WRONLY));
    } catch {
      // The reader has already finished.
    }
  }
  const read = () => job.streams.reduce((sum, { readBytes }) => sum + readBytes, 0);
  const readBefore = read();
  let readLast = readBefore;
  let idlePolls = 0;
  job.endPollTimer = setInterval(() => {
    const isIdle = read() === readLast && !job.streams.some(({ isWriting }) => isWriting);
    readLast = read();
    idlePolls = isIdle ? idlePolls + 1 : 0;
    if (idlePolls < openPipePollsMax && readLast - readBefore <= 2 * pipeBytesMax) return;
    job.isPipeStillOpen = true;
    for (const { reader } of job.streams) void reader.cancel().catch(() => undefined);
  }, openPipePollMs);
}

/** Keeps the pipes for the runner's next attempt, unless a process may have them open. Never rejects. */
async function release(pipes: string): Promise<boolean> {
  const job = jobs.get(pipes);
  jobs.delete(pipes);
  clearInterval(job?.endPollTimer);
  const areKept = job !== undefined && !job.isPipeStillOpen && hasDaemon && areUnchanged(pipes);
  if (areKept) free.add(pipes);
  else await remove([pipes]);
  return areKept;
}

function areUnchanged(pipes: string): boolean {
  using directory = Directory.find(dirname(pipes));
  const modeOf = (path: string) => (directory?.stat(basename(path))?.mode ?? 0) & 0o7777;
  return pipePathsOf(pipes).every((path) => modeOf(path) === 0o600);
}

/**
 * Removes pipes. Once the daemon has disconnected, also removes the pipe directories that are
 * empty. Never rejects.
 */
async function remove(pairs: readonly string[]): Promise<void> {
  for (const pipes of pairs) free.delete(pipes);
  for (const path of [...pairs.flatMap(pipePathsOf), ...(hasDaemon ? [] : pipeDirectories)]) {
    using parent = Directory.find(dirname(path));
    // A directory may still contain other pipes.
    await parent?.remove(basename(path)).catch(() => undefined);
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
