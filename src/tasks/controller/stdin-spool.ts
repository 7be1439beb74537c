/**
 * Spools streamed stdin on the controller's disk, between the submitter and the node.
 *
 * States of a spool: `awaited` (no sender yet), `open` (receiving), `complete` (EOF is durable),
 * `broken` (interrupted; the task is cancelled) and `ended` (the task has finished; the files are
 * deleted).
 *
 * Invariants: a spool has at most one sender. It returns from `open` to `awaited` only if no byte
 * was stored. Readers see EOF only in `complete`.
 */
import { type FileHandle, mkdir, open, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { isTaskId } from '../../lib/ids.ts';
import { Notifier } from '../../lib/notifier.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { taskLimits } from '../limits.ts';
import { isTerminal } from '../model/states.ts';
import type { Queue } from './queue.ts';
import type { Sender, Uploads } from './uploads.ts';

const endSuffix = '.end';
const readBytesMax = 64 << 10;
/** Bytes received between checks of free disk space. */
const uncheckedBytesMax = 1 << 20;

/** The state of a spool; see the file header. */
type Phase = 'awaited' | 'open' | 'complete' | 'broken' | 'ended';

interface Spool {
  readonly taskId: string;
  phase: Phase;
  /** Bytes written to the file. */
  sizeBytes: number;
  /** The highest offset that any reader has reached. */
  consumedBytes: number;
  readonly changes: Notifier;
}

/** Space accounting for the disk that holds the spool directory. */
export type SpoolDisk = Pick<Uploads, 'isDiskLow' | 'charge' | 'release'>;

/**
 * Keeps each task's stdin in `<directory>/<task id>` until the task finishes, because a retry reads
 * it again from the start. An empty `<task id>.end` file marks EOF.
 */
export class StdinSpool {
  readonly #directory: string;
  readonly #queue: Queue;
  readonly #clock: Clock;
  readonly #disk: SpoolDisk;
  readonly #spools = new Map<string, Spool>();
  #isStopped = false;

  constructor(directory: string, queue: Queue, clock: Clock, disk: SpoolDisk) {
    this.#directory = directory;
    this.#queue = queue;
    this.#clock = clock;
    this.#disk = disk;
  }

  /**
   * Restores spools after a restart. A partly received stream cannot be completed, so its task is
   * cancelled. A stream that had not started is awaited again.
   */
  async start(): Promise<void> {
    this.#isStopped = false;
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const files = new Set(await readdir(this.#directory));
    for (const file of files) {
      const taskId = file.replace(endSuffix, '');
      const spool = isTaskId(taskId) ? await this.#spool(taskId) : undefined;
      if (spool === undefined || spool.phase === 'ended') {
        await rm(join(this.#directory, file), { force: true });
      } else if (file === taskId) {
        await this.#restore(spool, files.has(taskId + endSuffix));
      }
    }
  }

  /** Interrupts all readers and writers. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const spool of this.#spools.values()) spool.changes.notify();
  }

  /**
   * Stores the stream as the task's stdin, and resolves with its size once EOF is durable. Applies
   * backpressure when the sender is far ahead of the readers. An interrupted stream cancels the
   * task, unless no byte had arrived, in which case the client may retry.
   * @throws CONFLICT if stdin was already sent or the task finished first; PAYLOAD_TOO_LARGE,
   *   STORAGE_FULL or UNAVAILABLE.
   */
  async write(taskId: string, content: Readable, sender: Sender): Promise<number> {
    const spool = await this.#spool(taskId);
    if (spool.phase === 'ended') throw taskEnded();
    if (spool.phase !== 'awaited') {
      throw new MusterError('CONFLICT', 'the stdin of this task was already sent', {
        details: `the stream is ${spool.phase}`,
        suggestion: 'submit the task again to send different input',
      });
    }
    spool.phase = 'open';
    try {
      await this.#receive(spool, content, sender);
      return spool.sizeBytes;
    } catch (error) {
      const failure = toMusterError(error);
      await this.#onStreamFailure(spool, failure);
      throw failure;
    }
  }

  /**
   * Yields the task's stdin from the start, as it arrives, until EOF. If no sender connects in
   * time, the task is cancelled.
   * @throws UNAVAILABLE if the stream is interrupted or the signal aborts; CONFLICT if the task has
   *   finished.
   */
  async *read(taskId: string, signal: AbortSignal): AsyncGenerator<Buffer> {
    const spool = await this.#spool(taskId);
    const wake = () => spool.changes.notify();
    signal.addEventListener('abort', wake, { once: true });
    let file: FileHandle | undefined;
    let offset = 0;
    try {
      for (;;) {
        const changed = spool.changes.next();
        this.#checkReadable(spool, signal);
        if (offset < spool.sizeBytes) {
          file ??= await open(join(this.#directory, taskId), 'r');
          const chunk = await readAt(file, offset, spool.sizeBytes);
          offset += chunk.length;
          yield chunk;
          if (offset > spool.consumedBytes) {
            spool.consumedBytes = offset;
            spool.changes.notify();
          }
        } else if (spool.phase === 'complete') return;
        else await this.#waitForChange(spool, changed);
      }
    } finally {
      signal.removeEventListener('abort', wake);
      await file?.close();
    }
  }

  /** Waits for a change, and enforces the timeout for a sender to connect. */
  async #waitForChange(spool: Spool, changed: Promise<void>): Promise<void> {
    const cancelTimeout = this.#clock.after(taskLimits.stdinSenderTimeoutMs, () =>
      this.#onSenderTimeout(spool),
    );
    try {
      await changed;
    } finally {
      cancelTimeout();
    }
  }

  async #restore(spool: Spool, isComplete: boolean): Promise<void> {
    spool.sizeBytes = (await stat(join(this.#directory, spool.taskId))).size;
    if (spool.sizeBytes === 0 && !isComplete) return;
    spool.phase = isComplete ? 'complete' : 'broken';
    if (!isComplete) await this.#cancel(spool, 'the controller restarted');
  }

  async #receive(spool: Spool, content: Readable, sender: Sender): Promise<void> {
    const path = join(this.#directory, spool.taskId);
    const file = await open(path, 'w', 0o600);
    let uncheckedBytes = uncheckedBytesMax;
    try {
      const chunks = content.iterator();
      for (;;) {
        const chunk = await this.#nextChunk(spool, chunks);
        if (chunk === undefined) break;
        if (spool.sizeBytes + chunk.length > taskLimits.blobBytesMax) throw tooLarge();
        uncheckedBytes += chunk.length;
        if (uncheckedBytes > uncheckedBytesMax) {
          uncheckedBytes = 0;
          if (this.#disk.isDiskLow) throw diskFull();
        }
        this.#disk.charge(sender, spool.taskId, chunk.length);
        await file.writeFile(chunk);
        spool.sizeBytes += chunk.length;
        spool.changes.notify();
        await this.#waitForReaders(spool);
      }
      await file.sync();
      await writeFile(path + endSuffix, '', { mode: 0o600 });
      await this.#syncDirectory();
    } finally {
      await file.close();
      if (spool.phase === 'ended') await this.#removeFiles(spool);
    }
    if (spool.phase === 'open') spool.phase = 'complete';
    spool.changes.notify();
  }

  /** A new file's directory entry is durable only after the directory is synced. */
  async #syncDirectory(): Promise<void> {
    await using directory = await open(this.#directory, 'r');
    await directory.sync();
  }

  /**
   * Resolves with the next chunk, or undefined at EOF. Throws as soon as the task finishes, even if
   * the sender is idle. The stream is not destroyed, so a response can still be sent on its
   * connection.
   */
  async #nextChunk(spool: Spool, chunks: AsyncIterator<Buffer>): Promise<Buffer | undefined> {
    const next = chunks.next();
    next.catch(() => undefined);
    for (;;) {
      const changed = spool.changes.next();
      this.#checkWritable(spool);
      const result = await Promise.race([next, changed]);
      if (result !== undefined) return result.done ? undefined : result.value;
    }
  }

  /** Backpressure: resolves once the readers are within `stdinBufferBytesMax` of the sender. */
  async #waitForReaders(spool: Spool): Promise<void> {
    for (;;) {
      const changed = spool.changes.next();
      this.#checkWritable(spool);
      if (spool.sizeBytes - spool.consumedBytes <= taskLimits.stdinBufferBytesMax) return;
      await changed;
    }
  }

  #checkWritable(spool: Spool): void {
    if (spool.phase === 'ended') throw taskEnded();
    if (this.#isStopped) throw stopping();
  }

  #onSenderTimeout(spool: Spool): void {
    if (spool.phase !== 'awaited') return;
    const reason = `no input was sent within ${taskLimits.stdinSenderTimeoutMs / 60_000} minutes`;
    void this.#onStreamFailure(spool, new MusterError('TIMEOUT', reason));
  }

  /**
   * Handles a failed stream: allows a retry if no byte arrived, and otherwise cancels the task.
   * Never rejects.
   */
  async #onStreamFailure(spool: Spool, failure: MusterError): Promise<void> {
    if (spool.phase === 'ended' || this.#isStopped) return;
    spool.phase = spool.phase === 'open' && spool.sizeBytes === 0 ? 'awaited' : 'broken';
    spool.changes.notify();
    if (spool.phase === 'broken') await this.#cancel(spool, failure.message);
  }

  /**
   * Cancels the spool's task. Ignores errors, because the task may have finished or the controller
   * may be stopping.
   */
  async #cancel(spool: Spool, reason: string): Promise<void> {
    await this.#queue.cancel(spool.taskId, `stdin was cut off: ${reason}`).catch(() => undefined);
  }

  #checkReadable(spool: Spool, signal: AbortSignal): void {
    if (spool.phase === 'ended') throw taskEnded();
    if (signal.aborted || this.#isStopped) throw stopping();
    if (spool.phase === 'broken') {
      throw new MusterError('UNAVAILABLE', 'the stdin of this task was cut off');
    }
  }

  /** The task's spool, created on first use. Its phase is `ended` if the task has finished. */
  async #spool(taskId: string): Promise<Spool> {
    const known = this.#spools.get(taskId);
    if (known !== undefined) return known;
    const spool: Spool = {
      taskId,
      phase: 'awaited',
      sizeBytes: 0,
      consumedBytes: 0,
      changes: new Notifier(),
    };
    this.#spools.set(taskId, spool);
    const unwatch = this.#queue.watch(taskId, (task) => {
      if (isTerminal(task.state)) this.#drop(spool, unwatch);
    });
    const task = await this.#queue.task(taskId);
    if (task === undefined || isTerminal(task.state)) this.#drop(spool, unwatch);
    return spool;
  }

  #drop(spool: Spool, unwatch: () => void): void {
    unwatch();
    spool.phase = 'ended';
    spool.changes.notify();
    this.#spools.delete(spool.taskId);
    void this.#removeFiles(spool);
  }

  /** Never rejects. Files that cannot be removed now are removed at the next start. */
  async #removeFiles(spool: Spool): Promise<void> {
    const path = join(this.#directory, spool.taskId);
    for (const file of [path, path + endSuffix]) {
      await rm(file, { force: true }).catch(() => undefined);
    }
    this.#disk.release([spool.taskId]);
  }
}

async function readAt(file: FileHandle, offset: number, end: number): Promise<Buffer> {
  const buffer = Buffer.allocUnsafe(Math.min(readBytesMax, end - offset));
  const { bytesRead } = await file.read(buffer, 0, buffer.length, offset);
  if (bytesRead === 0) throw new MusterError('INTERNAL', 'the stdin spool file was truncated');
  return buffer.subarray(0, bytesRead);
}

function taskEnded(): MusterError {
  return new MusterError('CONFLICT', 'the task ended before its stdin was fully received');
}

function stopping(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller is stopping');
}

function diskFull(): MusterError {
  return new MusterError('STORAGE_FULL', 'the disk is full', {
    details: "the remaining space is reserved for the controller's own data",
    suggestion: "free some space on the controller's disk",
  });
}

function tooLarge(): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the stdin is too large', {
    details: `the limit is ${taskLimits.blobBytesMax} bytes`,
  });
}
