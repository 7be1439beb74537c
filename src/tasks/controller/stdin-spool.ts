import { type FileHandle, mkdir, open, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { isTaskId } from '../../lib/ids.ts';
import { limits } from '../../lib/limits.ts';
import { Notifier } from '../../lib/notifier.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isTerminal } from '../model/states.ts';
import type { Queue } from './queue.ts';
import type { Sender, Uploads } from './uploads.ts';

const endSuffix = '.end';
const readBytesMax = 64 << 10;
/** Received between two looks at what is free. */
const uncheckedBytesMax = 1 << 20;

/**
 * What a task's stdin is at: nobody sends yet; somebody does; its end was sent; it broke off; or the task
 * is over and nobody needs it.
 */
type Phase = 'awaited' | 'open' | 'complete' | 'broken' | 'over';

interface Spool {
  readonly taskId: string;
  phase: Phase;
  /** Bytes in the file. */
  sizeBytes: number;
  /** Bytes the furthest reader has taken. */
  takenBytes: number;
  readonly changes: Notifier;
}

/** Which the folder is on. */
export type SpoolDisk = Pick<Uploads, 'isDiskLow' | 'take' | 'release'>;

/**
 * Streamed stdin on its way from the submitter to the node. It is kept in a file until the task is over,
 * because a retry reads it again from the start: `<folder>/<task id>`, with an empty `<task id>.end`
 * beside it once its end was sent.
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
   * Takes up the files of an earlier run. A stream of which a part had come never will be whole: its task
   * is cancelled. One that had not begun is waited for again.
   */
  async start(): Promise<void> {
    this.#isStopped = false;
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const files = new Set(await readdir(this.#directory));
    for (const file of files) {
      const taskId = file.replace(endSuffix, '');
      const spool = isTaskId(taskId) ? await this.#spool(taskId) : undefined;
      if (spool === undefined || spool.phase === 'over') {
        await rm(join(this.#directory, file), { force: true });
      } else if (file === taskId) {
        await this.#restore(spool, files.has(taskId + endSuffix));
      }
    }
  }

  /** Lets go of all readers and writers. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const spool of this.#spools.values()) spool.changes.notify();
  }

  /**
   * Takes the stream as the task's stdin and resolves with its size once its end is stored. Holds the
   * sender back when it is far ahead of the readers. A stream that breaks off cancels the task, unless no
   * byte had come: then it may be sent again.
   * Rejects with CONFLICT (a stream was sent before; the task ended first), PAYLOAD_TOO_LARGE,
   * STORAGE_FULL, UNAVAILABLE.
   */
  async write(taskId: string, content: Readable, sender: Sender): Promise<number> {
    const spool = await this.#spool(taskId);
    if (spool.phase === 'over') throw endedFirst();
    if (spool.phase !== 'awaited') {
      throw new MusterError('CONFLICT', 'the stdin of this task was already sent', {
        details: `it is ${spool.phase}`,
        suggestion: 'submit the task again to send other input',
      });
    }
    spool.phase = 'open';
    try {
      await this.#receive(spool, content, sender);
      return spool.sizeBytes;
    } catch (error) {
      const failure = toMusterError(error);
      await this.#breakOff(spool, failure);
      throw failure;
    }
  }

  /**
   * The stdin of the task from its start, as it comes, up to its end. Throws UNAVAILABLE when it breaks
   * off or the signal says so, CONFLICT when the task is over. A sender that never comes cancels the task.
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
          if (offset > spool.takenBytes) {
            spool.takenBytes = offset;
            spool.changes.notify();
          }
        } else if (spool.phase === 'complete') return;
        else await this.#patiently(spool, changed);
      }
    } finally {
      signal.removeEventListener('abort', wake);
      await file?.close();
    }
  }

  /** Waits for a change. A task that waits for a sender does so only for so long. */
  async #patiently(spool: Spool, changed: Promise<void>): Promise<void> {
    const stopWaiting = this.#clock.after(limits.stdinSenderMs, () => this.#giveUp(spool));
    try {
      await changed;
    } finally {
      stopWaiting();
    }
  }

  async #restore(spool: Spool, isWhole: boolean): Promise<void> {
    spool.sizeBytes = (await stat(join(this.#directory, spool.taskId))).size;
    if (spool.sizeBytes === 0 && !isWhole) return;
    spool.phase = isWhole ? 'complete' : 'broken';
    if (!isWhole) await this.#cancel(spool, 'the controller restarted');
  }

  async #receive(spool: Spool, content: Readable, sender: Sender): Promise<void> {
    const path = join(this.#directory, spool.taskId);
    const file = await open(path, 'w', 0o600);
    let uncheckedBytes = uncheckedBytesMax;
    try {
      const pieces = content.iterator();
      for (;;) {
        const piece = await this.#nextPiece(spool, pieces);
        if (piece === undefined) break;
        if (spool.sizeBytes + piece.length > limits.blobBytesMax) throw tooLarge();
        uncheckedBytes += piece.length;
        if (uncheckedBytes > uncheckedBytesMax) {
          uncheckedBytes = 0;
          if (this.#disk.isDiskLow) throw diskFull();
        }
        this.#disk.take(sender, spool.taskId, piece.length);
        await file.writeFile(piece);
        spool.sizeBytes += piece.length;
        spool.changes.notify();
        await this.#holdBack(spool);
      }
      await file.sync();
      await writeFile(path + endSuffix, '', { mode: 0o600 });
      await this.#syncDirectory();
    } finally {
      await file.close();
      if (spool.phase === 'over') await this.#removeFiles(spool);
    }
    if (spool.phase === 'open') spool.phase = 'complete';
    spool.changes.notify();
  }

  /** Names of files are durable only once their folder is flushed. */
  async #syncDirectory(): Promise<void> {
    await using directory = await open(this.#directory, 'r');
    await directory.sync();
  }

  /**
   * Undefined at the end. Throws as soon as the task is over, also when the sender is idle; the stream is
   * left as it is then, so that an answer can still be sent over it.
   */
  async #nextPiece(spool: Spool, pieces: AsyncIterator<Buffer>): Promise<Buffer | undefined> {
    const next = pieces.next();
    next.catch(() => undefined);
    for (;;) {
      const changed = spool.changes.next();
      this.#checkWritable(spool);
      const result = await Promise.race([next, changed]);
      if (result !== undefined) return result.done ? undefined : result.value;
    }
  }

  /** Resolves once the readers are near enough. */
  async #holdBack(spool: Spool): Promise<void> {
    for (;;) {
      const changed = spool.changes.next();
      this.#checkWritable(spool);
      if (spool.sizeBytes - spool.takenBytes <= limits.stdinAheadBytesMax) return;
      await changed;
    }
  }

  #checkWritable(spool: Spool): void {
    if (spool.phase === 'over') throw endedFirst();
    if (this.#isStopped) throw stopping();
  }

  #giveUp(spool: Spool): void {
    if (spool.phase !== 'awaited') return;
    const why = `nobody sent it within ${limits.stdinSenderMs / 60_000} minutes`;
    void this.#breakOff(spool, new MusterError('TIMEOUT', why));
  }

  /** What was lost cannot be sent again; where nothing had come, nothing is. Never rejects. */
  async #breakOff(spool: Spool, failure: MusterError): Promise<void> {
    if (spool.phase === 'over' || this.#isStopped) return;
    spool.phase = spool.phase === 'open' && spool.sizeBytes === 0 ? 'awaited' : 'broken';
    spool.changes.notify();
    if (spool.phase === 'broken') await this.#cancel(spool, failure.message);
  }

  /** The task may be over by now, or the controller be stopping: then there is nothing to cancel. */
  async #cancel(spool: Spool, why: string): Promise<void> {
    await this.#queue.cancel(spool.taskId, `its stdin was cut off: ${why}`).catch(() => undefined);
  }

  #checkReadable(spool: Spool, signal: AbortSignal): void {
    if (spool.phase === 'over') throw endedFirst();
    if (signal.aborted || this.#isStopped) throw stopping();
    if (spool.phase === 'broken') {
      throw new MusterError('UNAVAILABLE', 'the stdin of this task was cut off');
    }
  }

  /** The task's spool, made when first asked for; `over` when the task is. */
  async #spool(taskId: string): Promise<Spool> {
    const known = this.#spools.get(taskId);
    if (known !== undefined) return known;
    const spool: Spool = {
      taskId,
      phase: 'awaited',
      sizeBytes: 0,
      takenBytes: 0,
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
    spool.phase = 'over';
    spool.changes.notify();
    this.#spools.delete(spool.taskId);
    void this.#removeFiles(spool);
  }

  /** What cannot be removed now, the next start removes. Never rejects. */
  async #removeFiles(spool: Spool): Promise<void> {
    const path = join(this.#directory, spool.taskId);
    for (const file of [path, path + endSuffix]) {
      await rm(file, { force: true }).catch(() => undefined);
    }
    this.#disk.release([spool.taskId]);
  }
}

async function readAt(file: FileHandle, offset: number, end: number): Promise<Buffer> {
  const wanted = Buffer.allocUnsafe(Math.min(readBytesMax, end - offset));
  const { bytesRead } = await file.read(wanted, 0, wanted.length, offset);
  if (bytesRead === 0) throw new MusterError('INTERNAL', 'the file of a stdin became shorter');
  return wanted.subarray(0, bytesRead);
}

function endedFirst(): MusterError {
  return new MusterError('CONFLICT', 'the task ended before its stdin did');
}

function stopping(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller is stopping');
}

function diskFull(): MusterError {
  return new MusterError('STORAGE_FULL', 'the disk is full', {
    details: 'what little is left is kept for what else must be stored',
    suggestion: 'free some space on the disk of the controller',
  });
}

function tooLarge(): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the stdin is too large', {
    details: `at most ${limits.blobBytesMax} bytes are taken`,
  });
}
