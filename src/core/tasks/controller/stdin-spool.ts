/**
 * Spools streamed stdin on the controller's disk, between the submitter and the node.
 *
 * States of a spool: `awaited` (no sender yet), `open` (receiving), `complete` (EOF was received),
 * `broken` (interrupted; the task is cancelled) and `ended` (the task has finished; the files are
 * deleted).
 *
 * Invariants: a spool has at most one sender. It returns from `open` to `awaited` only if no byte
 * was stored. Readers see EOF only in `complete`. The store has a record of the stream before its
 * first byte is read, and the sender's EOF is acknowledged only when that record names a blob.
 */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import { Notifier } from '../../../lib/notifier.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Blobs } from '../../task-files/ports/blobs.ts';
import type { Queue } from './queue.ts';
import type { Sender, Uploads } from './uploads.ts';

const collection = 'stdin';
const readBytesMax = 64 << 10;
/** Bytes received between checks of free disk space. */
const uncheckedBytesMax = 1 << 20;

/** The state of a spool; see the file header. */
type Phase = 'awaited' | 'open' | 'complete' | 'broken' | 'ended';

/** The stored record of a stream that has started. `sha256` is null until it is complete. */
interface StdinRecord {
  readonly sha256: string | null;
}

interface Spool {
  readonly taskId: string;
  phase: Phase;
  /** Bytes written to the file. */
  sizeBytes: number;
  /** The highest offset that any reader has reached. */
  consumedBytes: number;
  readonly changes: Notifier;
  /** Whether the store has a record of the stream. */
  isRecorded: boolean;
  /** The blob with the complete stream, once it is stored. It replaces the file. */
  sha256: string | null;
  /** Whether the record names that blob. */
  isDurable: boolean;
  /** Settles when the sender's request has stopped changing the file, the blob and the record. */
  writing: Promise<unknown>;
}

/** Space accounting for the disk that holds the spool directory. */
export type SpoolDisk = Pick<Uploads, 'isDiskLow' | 'charge' | 'release'>;

export interface StdinDeps {
  /** The absolute path of the spool directory. */
  readonly directory: string;
  readonly queue: Queue;
  readonly clock: Clock;
  readonly disk: SpoolDisk;
  readonly store: Pick<Store, 'documents' | 'commit'>;
  readonly blobs: Pick<Blobs, 'put' | 'get'>;
  hasSeveralControllers(): boolean;
  /** Called with the blob of a task that has finished. */
  releaseFile(sha256: string): void;
}

/**
 * Keeps each task's stdin until the task finishes, because a retry reads it again from the start. A
 * stream is received into `<directory>/<task id>`, and becomes a blob at EOF, so that it survives a
 * change of leader like an input file.
 */
export class StdinSpool {
  readonly #deps: StdinDeps;
  readonly #spools = new Map<string, Spool>();
  #isStopped = false;

  constructor(deps: StdinDeps) {
    this.#deps = deps;
  }

  /**
   * Restores spools after a restart or a failover. A stream that had not started is awaited again.
   * With several controllers, so is a partly received one, because clients send it again after a
   * failover. Otherwise its task is cancelled.
   */
  async start(): Promise<void> {
    const { directory, store } = this.#deps;
    const partial = this.#deps.hasSeveralControllers() ? 'awaited' : 'broken';
    this.#isStopped = false;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const files = await readdir(directory);
    for (const file of files) await rm(join(directory, file), { force: true });
    for (const { id, body } of await store.documents(collection)) {
      // Only this class writes the collection.
      const { sha256 } = body as StdinRecord;
      const spool = await this.#spool(id);
      Object.assign(spool, { sha256, isRecorded: true, isDurable: sha256 !== null });
      if (spool.phase === 'ended') await this.#discard(spool);
      else spool.phase = sha256 === null ? partial : 'complete';
      if (spool.phase === 'broken') await this.#cancel(spool, 'the controller restarted');
    }
  }

  /** The blobs that hold the stdin of unfinished tasks. */
  neededFiles(): readonly string[] {
    return [...this.#spools.values()].flatMap(({ sha256 }) => sha256 ?? []);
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
    // The next leader would wait for this stream again, so the client must not give up yet.
    if (
      spool.isRecorded &&
      !spool.isDurable &&
      this.#deps.hasSeveralControllers() &&
      spool.phase !== 'awaited'
    )
      throw new MusterError('UNAVAILABLE', 'an earlier stream of this stdin is not stored yet', {
        suggestion: 'try again after that upload has ended',
      });
    if (spool.phase !== 'awaited') {
      throw new MusterError('CONFLICT', 'the stdin of this task was already sent', {
        details: `the stream is ${spool.phase}`,
        suggestion: 'submit the task again to send different input',
      });
    }
    spool.phase = 'open';
    try {
      const receiving = this.#receive(spool, content, sender);
      spool.writing = succeeds(receiving);
      await receiving;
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
        if (file === undefined && spool.sha256 !== null)
          return yield* this.#readBlob(spool, spool.sha256, signal);
        if (offset < spool.sizeBytes) {
          file ??= await open(this.#pathOf(spool), 'r');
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
    const cancelTimeout = this.#deps.clock.after(taskLimits.stdinSenderTimeoutMs, () =>
      this.#onSenderTimeout(spool),
    );
    try {
      await changed;
    } finally {
      cancelTimeout();
    }
  }

  #pathOf({ taskId }: Spool): string {
    return join(this.#deps.directory, taskId);
  }

  async #record(spool: Spool, body: StdinRecord): Promise<void> {
    spool.isRecorded = true;
    await this.#deps.store.commit([{ kind: 'document.put', collection, id: spool.taskId, body }]);
  }

  async #receive(spool: Spool, content: Readable, sender: Sender): Promise<void> {
    const { disk } = this.#deps;
    const hash = createHash('sha256');
    await using file = await open(this.#pathOf(spool), 'w', 0o600);
    let uncheckedBytes = uncheckedBytesMax;
    const chunks = content.iterator();
    for (;;) {
      const chunk = await this.#nextChunk(spool, chunks);
      if (chunk === undefined) break;
      if (spool.sizeBytes + chunk.length > taskLimits.blobBytesMax) throw tooLarge();
      uncheckedBytes += chunk.length;
      if (uncheckedBytes > uncheckedBytesMax) {
        uncheckedBytes = 0;
        if (disk.isDiskLow) throw diskFull();
      }
      disk.charge(sender, spool.taskId, chunk.length);
      if (!spool.isRecorded) await this.#record(spool, { sha256: null });
      await file.writeFile(chunk);
      hash.update(chunk);
      spool.sizeBytes += chunk.length;
      spool.changes.notify();
      await this.#waitForReaders(spool);
    }
    if (spool.phase !== 'open') return;
    // Mark the stream complete before storing the blob, so that the task does not wait for that write.
    spool.phase = 'complete';
    spool.changes.notify();
    await this.#storeBlob(spool, hash.digest('hex'));
  }

  async #storeBlob(spool: Spool, sha256: string): Promise<void> {
    const content = createReadStream(this.#pathOf(spool));
    await this.#deps.blobs
      .put(sha256, content, taskLimits.blobBytesMax)
      .finally(() => content.destroy());
    spool.sha256 = sha256;
    await this.#record(spool, { sha256 });
    spool.isDurable = true;
    await rm(this.#pathOf(spool), { force: true });
  }

  async *#readBlob(
    spool: Spool,
    sha256: string,
    signal: AbortSignal,
  ): AsyncGenerator<Buffer, void> {
    const content = await this.#deps.blobs.get(sha256);
    if (content === undefined) {
      await this.#onStreamFailure(
        spool,
        new MusterError('NOT_FOUND', 'its stored copy is missing'),
      );
      throw cutOff();
    }
    // A stream without an encoding yields buffers.
    for await (const chunk of content.stream as AsyncIterable<Buffer>) {
      this.#checkReadable(spool, signal);
      yield chunk;
    }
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
    await this.#deps.queue
      .cancel(spool.taskId, `stdin was cut off: ${reason}`)
      .catch(() => undefined);
  }

  #checkReadable(spool: Spool, signal: AbortSignal): void {
    if (spool.phase === 'ended') throw taskEnded();
    if (signal.aborted || this.#isStopped) throw stopping();
    if (spool.phase === 'broken') throw cutOff();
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
      isRecorded: false,
      isDurable: false,
      sha256: null,
      writing: Promise.resolve(),
    };
    this.#spools.set(taskId, spool);
    const unwatch = this.#deps.queue.watch(taskId, (task) => {
      if (isTerminal(task.state)) this.#drop(spool, unwatch);
    });
    const task = await this.#deps.queue.task(taskId);
    if (task === undefined || isTerminal(task.state)) this.#drop(spool, unwatch);
    return spool;
  }

  #drop(spool: Spool, unwatch: () => void): void {
    unwatch();
    spool.phase = 'ended';
    spool.changes.notify();
    this.#spools.delete(spool.taskId);
    void this.#discard(spool);
  }

  /** Never rejects. Whatever cannot be removed now is removed at the next start. */
  async #discard(spool: Spool): Promise<void> {
    const { store, disk } = this.#deps;
    await spool.writing;
    await succeeds(rm(this.#pathOf(spool), { force: true }));
    disk.release([spool.taskId]);
    if (!spool.isRecorded || this.#isStopped) return;
    await succeeds(store.commit([{ kind: 'document.delete', collection, id: spool.taskId }]));
    if (spool.sha256 !== null) this.#deps.releaseFile(spool.sha256);
  }
}

function cutOff(): MusterError {
  return new MusterError('UNAVAILABLE', 'the stdin of this task was cut off');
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
    reason: { code: 'disk_full' },
    details: "the remaining space is reserved for the controller's own data",
    suggestion: "free some space on the controller's disk",
  });
}

function tooLarge(): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the stdin is too large', {
    details: `the limit is ${taskLimits.blobBytesMax} bytes`,
  });
}
