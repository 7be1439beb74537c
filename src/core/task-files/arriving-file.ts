/** Reads a file while the blob store is still writing it, so that a slow reader cannot delay the writer. */
import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';

const chunkBytes = 256 << 10;
/** The wait at the end of the data. A gigabit link delivers 2 MB in this time. */
const pollMs = 20;

/** The store writes in order, so every byte before the end of the file is final. */
export class ArrivingFile {
  readonly path: string;
  state: 'arriving' | 'stored' | 'rejected' = 'arriving';
  readonly #clock: Clock;

  constructor(path: string, clock: Clock) {
    this.path = path;
    this.#clock = clock;
  }

  /** See `ArrivingBlob`. */
  async open(): Promise<Readable> {
    const file = await open(this.path).catch(() => {
      throw new MusterError('NOT_FOUND', 'the upload has ended');
    });
    const read = async (at: number) => {
      const buffer = Buffer.allocUnsafe(chunkBytes);
      return buffer.subarray(0, (await file.read(buffer, 0, chunkBytes, at)).bytesRead);
    };
    const stream = Readable.from(this.#chunks(read), { objectMode: false });
    return stream.once('close', () => void file.close().catch(() => {}));
  }

  async *#chunks(read: (at: number) => Promise<Buffer>): AsyncGenerator<Buffer> {
    for (let at = 0; this.state !== 'rejected'; ) {
      const isComplete = this.state === 'stored';
      const chunk = await read(at);
      at += chunk.length;
      if (chunk.length > 0) yield chunk;
      else if (isComplete) return;
      else await pause(this.#clock, pollMs);
    }
    throw new MusterError('UNAVAILABLE', 'the upload has failed');
  }
}
