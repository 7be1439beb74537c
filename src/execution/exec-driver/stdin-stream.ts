/** Streams an attempt's stdin through a FIFO. */

import { closeSync, constants, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import type { Usage } from '../../domain/tasks/outcome.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { runProgram } from '../../lib/system/programs.ts';

/**
 * A marker that is created once all of stdin has been delivered. If it is missing, a restart
 * interrupted the stream.
 */
export const stdinCompleteFile = 'stdin.complete';
export const stdinDisconnected = 'standard input was disconnected by a restart';
/** The capacity of a FIFO. */
const pipeBytes = 64 << 10;

export type StdinUsage = Pick<Usage, 'stdin_read' | 'stdin_unread_bytes'>;

/**
 * The daemon's end of an attempt's stdin FIFO. The process sees EOF when the writer ends the
 * stream. If the writer destroys the stream instead, the process keeps waiting, so that it cannot
 * mistake partial input for complete input. Everything is closed when the attempt ends.
 */
export class StdinStream {
  readonly stream: Writable;
  readonly #pipe: Fifo;
  readonly #directory: string;
  #fedBytes = 0;
  /** A read descriptor for measuring unread input, opened once all input has been delivered. */
  #unreadFd: number | undefined;

  private constructor(pipe: Fifo, directory: string, isOpened: Promise<void>) {
    this.#pipe = pipe;
    this.#directory = directory;
    this.stream = new Writable({
      write: (chunk: Buffer, _encoding, done) => {
        this.#fedBytes += chunk.length;
        void pipe.write(chunk).then(() => done(), done);
      },
      final: (done) => void this.#finish(isOpened).then(() => done(), done),
    });
    // Ignore the error from destroying the stream when the attempt ends. The writer gets it through
    // its own listener.
    this.stream.on('error', () => undefined);
  }

  /**
   * Waits for the process to open the FIFO, because closing it earlier would discard the buffered
   * data.
   */
  async #finish(isOpened: Promise<void>): Promise<void> {
    await isOpened;
    if (this.stream.destroyed) return;
    this.#markComplete();
    this.#unreadFd = this.#pipe.openReader();
    this.#pipe.close();
  }

  /** Whether the process has not yet been given end of file. */
  get isOpen(): boolean {
    return !this.#pipe.isClosed;
  }

  #markComplete(): void {
    using attempt = Directory.open(this.#directory);
    closeSync(
      attempt.openDescriptor(stdinCompleteFile, 'file', constants.O_WRONLY | constants.O_CREAT),
    );
  }

  /** After the attempt has ended, returns what is known about whether it read its input. */
  usage(): StdinUsage {
    if (this.#unreadFd === undefined || this.#fedBytes === 0) return {};
    if (this.#fedBytes > pipeBytes) return { stdin_read: true };
    try {
      const left = readSync(this.#unreadFd, Buffer.allocUnsafe(pipeBytes));
      return left === this.#fedBytes ? { stdin_unread_bytes: left } : { stdin_read: true };
    } catch {
      // The pipe is empty, and the write end has not finished closing.
      return { stdin_read: true };
    }
  }

  /**
   * Creates the FIFO, accessible only to the daemon and the attempt's group.
   *
   * @throws UNAVAILABLE if mkfifo(1) is not installed
   */
  static async create(
    directory: string,
    mkfifo: string | undefined,
    isOpened: Promise<void>,
  ): Promise<StdinStream> {
    if (mkfifo === undefined) {
      throw new MusterError('UNAVAILABLE', 'stdin cannot be streamed: mkfifo is not installed', {
        suggestion: 'apt install coreutils',
      });
    }
    await runProgram(mkfifo, ['-m', '660', join(directory, 'stdin')]);
    using attempt = Directory.open(directory);
    return new StdinStream(new Fifo(attempt, 'stdin'), directory, isOpened);
  }

  /**
   * Closes the stream after the attempt has ended, discarding unread input. Creates
   * `stdinCompleteFile`, so that a later daemon does not treat the attempt as interrupted.
   */
  close(): void {
    this.abandon();
    this.#markComplete();
  }

  /**
   * Closes the stream without creating `stdinCompleteFile`. If that file is missing, the next
   * daemon treats the attempt as interrupted.
   */
  abandon(): void {
    if (this.#unreadFd !== undefined) closeSync(this.#unreadFd);
    this.#unreadFd = undefined;
    this.#pipe.close();
    this.stream.destroy();
  }
}

/** The write end of a FIFO, with non-blocking backpressure. */
class Fifo {
  isClosed = false;
  readonly #fd: number;
  readonly #sink: Bun.FileSink;
  #written: Promise<unknown> = Promise.resolve();

  constructor(directory: Directory, name: string) {
    // Open read-write, so that the open does not wait for a reader and `#drop` can drain the pipe.
    this.#fd = directory.openDescriptor(name, 'FIFO', constants.O_RDWR);
    this.#sink = Bun.file(this.#fd).writer();
  }

  /**
   * Opens a read-only descriptor, which preserves buffered data without preventing EOF. Undefined
   * once closed.
   */
  openReader(): number | undefined {
    if (this.isClosed) return undefined;
    return openSync(`/proc/self/fd/${this.#fd}`, constants.O_NONBLOCK);
  }

  async write(bytes: Buffer): Promise<void> {
    if (this.isClosed) throw new Error('the attempt has ended');
    this.#written = Promise.resolve(this.#sink.write(bytes)).then(() => this.#sink.flush());
    await this.#written;
  }

  /** Discards pending writes and closes the FIFO. Idempotent. */
  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    let isWritten = false;
    const settled = () => {
      isWritten = true;
    };
    void this.#written.then(settled, settled);
    void this.#drop(() => isWritten);
  }

  /**
   * Drains the pipe, because the sink releases its descriptor only after all writes complete. Never
   * rejects.
   */
  async #drop(isWritten: () => boolean): Promise<void> {
    const bytes = Buffer.allocUnsafe(64 << 10);
    await Promise.resolve();
    while (!isWritten()) {
      try {
        readSync(this.#fd, bytes);
      } catch {
        // The pipe is empty at the moment.
      }
      await new Promise((resolve) => setImmediate(resolve));
    }
    await this.#sink.end();
    closeSync(this.#fd);
  }
}
