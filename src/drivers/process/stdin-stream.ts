import { execFile } from 'node:child_process';
import { closeSync, constants, openSync, readSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { promisify } from 'node:util';
import { MusterError } from '../../lib/errors.ts';

const run = promisify(execFile);

/** Present once all of a streamed stdin was handed over: else a restart has cut it off. */
export const stdinCompleteFile = 'stdin.complete';
/** What a FIFO holds at most. */
const pipeBytes = 64 << 10;

/**
 * The daemon's end of an attempt's stdin, a FIFO. The end of input reaches the process when the
 * writer ends the stream. When the writer destroys it instead, the process goes on waiting: it must
 * not take a part for the whole. Everything is closed when the attempt is over.
 */
export class StdinStream {
  readonly stream: Writable;
  readonly #pipe: Fifo;
  readonly #directory: string;
  #fedBytes = 0;
  /** Once all of it was handed over: a reading end that shows what nobody has read. */
  #rest: number | undefined;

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
    // Destroyed at the end of the attempt; who writes sees it on its own stream.
    this.stream.on('error', () => undefined);
  }

  /** Until the process has opened its end, closing ours would throw away what is in the pipe. */
  async #finish(isOpened: Promise<void>): Promise<void> {
    await isOpened;
    if (this.#pipe.isClosed) return;
    await writeFile(join(this.#directory, stdinCompleteFile), '');
    this.#rest = this.#pipe.openReader();
    this.#pipe.close();
  }

  /** The attempt is over: how much it was given, if it has read nothing of it at all; else 0. */
  unreadBytes(): number {
    if (this.#rest === undefined || this.#fedBytes > pipeBytes) return 0;
    try {
      const left = readSync(this.#rest, Buffer.allocUnsafe(pipeBytes));
      return left === this.#fedBytes ? left : 0;
    } catch {
      // It is empty, and our own end is just being closed.
      return 0;
    }
  }

  /**
   * Makes the FIFO. Its mode lets the attempt's group open it, no one else.
   *
   * @throws UNAVAILABLE without mkfifo(1)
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
    const path = join(directory, 'stdin');
    await run(mkfifo, ['-m', '660', path]);
    return new StdinStream(new Fifo(path), directory, isOpened);
  }

  /**
   * The attempt is over. What it did not read is dropped, and that is all right: the marker says that
   * no restart has cut anything off.
   */
  async close(): Promise<void> {
    this.abandon();
    await writeFile(join(this.#directory, stdinCompleteFile), '');
  }

  /** The daemon stops: an attempt whose stdin is not complete will be found cut off. */
  abandon(): void {
    if (this.#rest !== undefined) closeSync(this.#rest);
    this.#rest = undefined;
    this.#pipe.close();
    this.stream.destroy();
  }
}

/** The writing end of a FIFO. Writing waits for room without holding up anything else. */
class Fifo {
  isClosed = false;
  readonly #fd: number;
  readonly #sink: Bun.FileSink;
  #written: Promise<unknown> = Promise.resolve();

  constructor(path: string) {
    // For reading, too: so it can be opened before the process has, and emptied when nobody reads.
    this.#fd = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
    this.#sink = Bun.file(this.#fd).writer();
  }

  /** For reading only: it keeps what is in it, and keeps nobody from seeing its end. None once closed. */
  openReader(): number | undefined {
    if (this.isClosed) return undefined;
    return openSync(`/proc/self/fd/${this.#fd}`, constants.O_NONBLOCK);
  }

  async write(bytes: Buffer): Promise<void> {
    if (this.isClosed) throw new Error('the attempt is over');
    this.#written = Promise.resolve(this.#sink.write(bytes)).then(() => this.#sink.flush());
    await this.#written;
  }

  /** What is still to be written is dropped. Idempotent. */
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

  /** A sink gives its descriptor back only when all was written: so it is read away here. Never rejects. */
  async #drop(isWritten: () => boolean): Promise<void> {
    const bytes = Buffer.allocUnsafe(64 << 10);
    await Promise.resolve();
    while (!isWritten()) {
      try {
        readSync(this.#fd, bytes);
      } catch {
        // Nothing is there just now.
      }
      await new Promise((resolve) => setImmediate(resolve));
    }
    await this.#sink.end();
    closeSync(this.#fd);
  }
}
