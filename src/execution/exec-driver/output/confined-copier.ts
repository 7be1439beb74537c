/**
 * The output copier, a confined process that `output-pipes.ts` starts. One process copies the output of all
 * attempts from pipes and from Docker's attach streams to files, which it receives as descriptors. It
 * outlives the daemon as long as any attempt is running.
 */

import { closeSync, readSync, unlinkSync, writeFileSync } from 'node:fs';
import { clearInterval, setInterval } from 'node:timers';
import { outputLosses } from '../../../domain/tasks/output-loss.ts';
import { confine, confinement } from '../../../lib/system/confine.ts';
import { receiveMessage } from '../../../lib/system/descriptor-passing.ts';
import { AttachFrames } from './attach-frames.ts';
import { LogWriter } from './log-writer.ts';
import {
  type CopyRequest,
  copyDescriptors,
  droppingMarker,
  type FromCopier,
  type StreamRequest,
  standbyDescriptors,
  streamDescriptors,
  type ToCopier,
  tagOf,
} from './output-protocol.ts';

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
  /** The descriptor of the runner's /proc/PID/stat. */
  readonly runner: number;
  streams: readonly CopiedStream[];
  /** See `standbyDescriptors`. */
  readonly writers: number[];
  resume(): void;
  endPollTimer: NodeJS.Timeout | undefined;
  isPipeStillOpen: boolean;
}

interface CopiedStream {
  readonly pipe: number;
  readonly file: number;
  readonly log: LogWriter;
  readonly reader: ReadableStreamDefaultReader<Uint8Array>;
  readBytes: number;
  isWriting: boolean;
}

/** Active copy jobs, by the id of their request. */
const jobs = new Map<number, CopyJob>();
/** Descriptors that have arrived before their request, oldest first. */
const received: { readonly byte: number; readonly fd?: number }[] = [];

// Load the C library while it can still be reached.
receiveDescriptors();
const root = confine();

// At system shutdown every process gets SIGTERM. Keep running to copy the attempts' final output.
process.on('SIGTERM', () => {});
// Messages come only from the driver that started this process.
process.on('message', (message: ToCopier) => {
  if (message.kind === 'copy') void serve(message);
  else if (message.kind === 'stream') void serveStream(message);
  else if (message.kind === 'resume') jobs.get(message.id)?.resume();
  else finish(message.id);
});
process.on('disconnect', () => {
  for (const job of jobs.values()) job.resume();
  const poll = () => {
    for (const [id, { runner }] of jobs) if (!isRunning(runner)) finish(id);
  };
  setInterval(poll, runnerPollMs).unref();
});

function sendToDriver(message: FromCopier): void {
  if (process.connected) process.send?.(message);
}

function receiveDescriptors(): void {
  for (;;) {
    const message = receiveMessage(confinement.socketFd);
    if (typeof message !== 'object') return;
    received.push(message);
  }
}

/** Returns those descriptors of a request that have arrived. Requests come in the same order. */
function takeDescriptors(id: number): readonly number[] {
  receiveDescriptors();
  const others = received.findIndex(({ byte }) => byte !== tagOf(id));
  return received.splice(0, others < 0 ? received.length : others).flatMap(({ fd }) => fd ?? []);
}

/** Never rejects. */
async function serve({ id, lossMarker, isStandby, isService }: CopyRequest): Promise<void> {
  const fds = takeDescriptors(id);
  if (fds.length < copyDescriptors.length + (isStandby ? standbyDescriptors.length : 0)) {
    for (const fd of fds) closeSync(fd);
    return sendToDriver({ kind: 'failed', id });
  }
  const [outPipe = -1, errPipe = -1, stdout = -1, stderr = -1, runner = -1, ...writers] = fds;
  const { promise: resumed, resolve: resume } = Promise.withResolvers<void>();
  const job: CopyJob = {
    runner,
    streams: [],
    writers,
    resume,
    endPollTimer: undefined,
    isPipeStillOpen: false,
  };
  jobs.set(id, job);
  sendToDriver({ kind: 'ready', id });
  if (isStandby) await resumed;
  const showLoss = isService
    ? () =>
        markDropping(
          lossMarker,
          job.streams.map(({ log }) => log),
        )
    : undefined;
  job.streams = [startReading(outPipe, stdout, showLoss), startReading(errPipe, stderr, showLoss)];
  // A copier that was killed may have left a marker.
  showLoss?.();
  await Promise.all(job.streams.map((stream) => copy(stream, lossMarker)));
  if (job.streams.some(({ log }) => log.loss)) {
    markDropping(lossMarker, []);
    setMarker(lossMarker, true);
  }
  jobs.delete(id);
  clearInterval(job.endPollTimer);
  for (const fd of [runner, ...writers]) closeSync(fd);
  sendToDriver({ kind: 'finished', id, isPipeStillOpen: job.isPipeStillOpen });
}

/** Never rejects. If the stream ends while its container is running, the driver attaches again. */
async function serveStream({ id, lossMarker }: StreamRequest): Promise<void> {
  const fds = takeDescriptors(id);
  if (fds.length < streamDescriptors.length) {
    for (const fd of fds) closeSync(fd);
    return sendToDriver({ kind: 'failed', id });
  }
  const [socket = -1, outFile = -1, errFile = -1] = fds;
  const showLoss = (): void => markDropping(lossMarker, [stdout, stderr]);
  const stdout = new LogWriter(outFile, showLoss);
  const stderr = new LogWriter(errFile, showLoss);
  // A copier that was killed may have left a marker.
  showLoss();
  sendToDriver({ kind: 'ready', id });
  const frames = new AttachFrames();
  try {
    for await (const chunk of Bun.file(socket).stream()) {
      const output = frames.split(chunk);
      await stdout.append(output.stdout);
      await stderr.append(output.stderr);
    }
  } catch {
    // Docker has reset the connection.
  }
  for (const log of [stdout, stderr]) log.end();
  markDropping(lossMarker, []);
  for (const fd of fds) closeSync(fd);
  sendToDriver({ kind: 'finished', id, isPipeStillOpen: false });
}

/**
 * Starts reading a pipe. The read waits for the first writer, and ends when the last writer closes
 * the pipe.
 */
function startReading(pipe: number, file: number, onLossChanged?: () => void): CopiedStream {
  const reader = Bun.file(pipe).stream().getReader();
  const log = new LogWriter(file, onLossChanged);
  return { pipe, file, log, reader, readBytes: 0, isWriting: false };
}

/** Copies a pipe to its file until EOF. A closed pipe shows a later daemon that the file is complete. */
async function copy(stream: CopiedStream, lossMarker: string): Promise<void> {
  const { pipe, file, log, reader } = stream;
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      stream.readBytes += value.length;
      stream.isWriting = true;
      await log.append(value);
      stream.isWriting = false;
    }
  } catch {
    setMarker(lossMarker, true);
    // Stop reading and close the pipe, so that the task's further writes fail with SIGPIPE.
    await reader.cancel().catch(() => undefined);
  } finally {
    stream.isWriting = false;
    log.end();
    closeSync(pipe);
    closeSync(file);
  }
}

function markDropping(lossMarker: string, logs: readonly LogWriter[]): void {
  const losses = logs.map(({ loss }) => loss);
  for (const cause of outputLosses)
    setMarker(droppingMarker(lossMarker, cause), losses.includes(cause));
}

/** A marker is empty, so it can be created even on a full disk. */
function setMarker(name: string, isSet: boolean): void {
  try {
    if (isSet) writeFileSync(root + name, '');
    else unlinkSync(root + name);
  } catch {
    // The marker was not set, or the disk has no free inode either. A task still sees its writes fail, and
    // the log of a service still marks the gap.
  }
}

/** Stops waiting for the writers of an ended attempt, once its pipes are drained. */
function finish(id: number): void {
  const job = jobs.get(id);
  if (!job || job.endPollTimer) return;
  for (const fd of job.writers.splice(0)) closeSync(fd);
  job.resume();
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

function isRunning(runner: number): boolean {
  try {
    const stat = Buffer.alloc(64);
    return /\) [^Z]/.test(stat.toString('latin1', 0, readSync(runner, stat, 0, stat.length, 0)));
  } catch {
    return false;
  }
}
