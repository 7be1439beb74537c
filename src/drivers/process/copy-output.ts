import { execFile } from 'node:child_process';
import {
  appendFile,
  chmodSync,
  closeSync,
  constants,
  lchownSync,
  mkdirSync,
  openSync,
  rmdirSync,
  rmSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { clearInterval, setInterval } from 'node:timers';
import { promisify } from 'node:util';
import { openCLibrary } from '../../lib/system/libc.ts';
import {
  endsOf,
  type FromCopier,
  type OutputRequest,
  type ToCopier,
  unwrittenFile,
} from './output-protocol.ts';

const run = promisify(execFile);
const append = promisify(appendFile);

/** How often it looks at attempts that are over while somebody holds their pipes: only who hides does. */
const heldLookMs = 500;
/** After so many looks at which nothing has come, nothing of the attempt is left. */
const heldLooksMax = 4;
/** The same after so many bytes: more have no place in a pipe, unless root says so. */
const pipeBytesMax = 1 << 20;
/** Without a daemon: how often it looks whether the runners still live. */
const runnerLookMs = 1000;

/** For reading, whether somebody writes or not. */
const readFlags = constants.O_NONBLOCK;
/** What an attempt may have put in its place neither leads elsewhere nor holds anybody up. */
const appendFlags =
  constants.O_CREAT |
  constants.O_WRONLY |
  constants.O_APPEND |
  constants.O_NOFOLLOW |
  constants.O_NONBLOCK;

interface Copying {
  readonly runnerPid: number;
  readonly streams: readonly CopiedStream[];
  endLooks: NodeJS.Timeout | undefined;
  isHeld: boolean;
}

interface CopiedStream {
  readonly pipe: number;
  readonly file: number;
  readonly reader: ReadableStreamDefaultReader<Uint8Array>;
  readBytes: number;
  isWriting: boolean;
}

/**
 * The process that `output-pipes.ts` starts, one for all attempts: it copies what they print from pipes to
 * files. It outlives its daemon as long as one of them runs, and takes its pipes with it.
 */
const copyings = new Map<string, Copying>();
let pipeLibrary: { mkfifo(path: Buffer, mode: number): number } | undefined;
/** Pipes that nobody holds. */
const free = new Set<string>();
let hasDaemon = true;

// With the machine, everybody is asked to end; what attempts say to that is still to be copied.
process.on('SIGTERM', () => {});
// Only the daemon that started this process speaks here.
process.on('message', (message: ToCopier) => {
  if (message.kind === 'finish') finish(message.pipes);
  else void serve(message);
});
process.on('disconnect', () => {
  hasDaemon = false;
  for (const pipes of free) remove(pipes);
  const look = () => {
    for (const [pipes, { runnerPid }] of copyings) if (!isThere(runnerPid)) finish(pipes);
  };
  setInterval(look, runnerLookMs).unref();
});

function tell(message: FromCopier): void {
  if (process.connected) process.send?.(message);
}

/** Never rejects. */
async function serve(request: OutputRequest): Promise<void> {
  const { pipes, directory, runnerPid } = request;
  try {
    await provide(request);
    const files = [join(directory, 'stdout'), join(directory, 'stderr')];
    const [out = 0, err = 0, stdout = 0, stderr = 0] = openAll([
      ...endsOf(pipes).map((path) => ({ path, flags: readFlags })),
      ...files.map((path) => ({ path, flags: appendFlags })),
    ]);
    const streams = [startReading(out, stdout), startReading(err, stderr)];
    copyings.set(pipes, { runnerPid, streams, endLooks: undefined, isHeld: false });
    tell({ kind: 'ready', pipes });
    const areWhole = await Promise.all(streams.map(copy));
    // An empty file finds a place on a full disk, too.
    if (areWhole.includes(false)) await writeFile(join(directory, unwrittenFile), '');
    release(pipes);
    tell({ kind: 'finished', pipes });
  } catch (error) {
    release(pipes);
    tell({ kind: 'failed', pipes, problem: String(error) });
  }
}

/** Makes pipes, or takes those of an earlier attempt. They become the attempt's: some change their mode. */
async function provide({ pipes, mkfifo, uid, isUnderWay }: OutputRequest): Promise<void> {
  const ends = endsOf(pipes);
  if (!free.delete(pipes) && !isUnderWay) {
    mkdirSync(dirname(pipes), { recursive: true });
    chmodSync(dirname(pipes), 0o711);
    for (const path of ends) {
      rmSync(path, { force: true });
      // Where this fails, the program says why.
      if (!makePipe(path)) await run(mkfifo, ['-m', '600', path]);
    }
  }
  if (uid !== undefined) for (const path of ends) lchownSync(path, uid, uid);
}

/** Returns whether it is there now. To start a program for it takes a hundred times as long. */
function makePipe(path: string): boolean {
  try {
    pipeLibrary ??= openCLibrary({ mkfifo: { args: ['ptr', 'int'], returns: 'int' } });
    return pipeLibrary.mkfifo(Buffer.from(`${path}\0`), 0o600) === 0;
  } catch {
    // Not every system has one that we know.
    return false;
  }
}

/** All or none. */
function openAll(files: readonly { path: string; flags: number }[]): readonly number[] {
  const fds: number[] = [];
  try {
    for (const { path, flags } of files) fds.push(openSync(path, flags, 0o600));
    return fds;
  } catch (error) {
    for (const fd of fds) closeSync(fd);
    throw error;
  }
}

/** The end of a pipe is that of its last writer; before there is a first one, it waits. */
function startReading(pipe: number, file: number): CopiedStream {
  const reader = Bun.file(pipe).stream().getReader();
  return { pipe, file, reader, readBytes: 0, isWriting: false };
}

/** Resolves to whether every byte has found its place. */
async function copy(stream: CopiedStream): Promise<boolean> {
  const { pipe, file, reader } = stream;
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return true;
      stream.readBytes += value.length;
      stream.isWriting = true;
      await append(file, value);
      stream.isWriting = false;
    }
  } catch {
    // Whoever writes more is ended by SIGPIPE.
    await reader.cancel().catch(() => undefined);
    return false;
  } finally {
    stream.isWriting = false;
    closeSync(pipe);
    closeSync(file);
  }
}

/** The attempt is over: what is in its pipes now is all. */
function finish(pipes: string): void {
  const copying = copyings.get(pipes);
  if (!copying || copying.endLooks) return;
  // If it never came to open them, this is their first writer, and their last.
  for (const path of endsOf(pipes)) {
    try {
      closeSync(openSync(path, constants.O_WRONLY | constants.O_NONBLOCK));
    } catch {
      // It is copied already.
    }
  }
  const read = () => copying.streams.reduce((sum, { readBytes }) => sum + readBytes, 0);
  const readBefore = read();
  let readLast = readBefore;
  let idleLooks = 0;
  copying.endLooks = setInterval(() => {
    const isIdle = read() === readLast && !copying.streams.some(({ isWriting }) => isWriting);
    readLast = read();
    idleLooks = isIdle ? idleLooks + 1 : 0;
    if (idleLooks < heldLooksMax && readLast - readBefore <= 2 * pipeBytesMax) return;
    copying.isHeld = true;
    for (const { reader } of copying.streams) void reader.cancel().catch(() => undefined);
  }, heldLookMs);
}

/** They are taken back for the next attempt, unless somebody may still hold them. */
function release(pipes: string): void {
  const copying = copyings.get(pipes);
  copyings.delete(pipes);
  clearInterval(copying?.endLooks);
  if (!hasDaemon || !copying || copying.isHeld) return remove(pipes);
  for (const path of endsOf(pipes)) {
    if (process.getuid?.() === 0) lchownSync(path, 0, 0);
    chmodSync(path, 0o600);
  }
  free.add(pipes);
}

function remove(pipes: string): void {
  for (const path of endsOf(pipes)) rmSync(path, { force: true });
  try {
    rmdirSync(dirname(pipes));
  } catch {
    // There are others.
  }
}

function isThere(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
