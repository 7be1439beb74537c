/** Computes the SHA-256 of a stream, in a thread if the stream is large. */
import { createHash } from 'node:crypto';
import { CopyThread, type SliceResult } from './local-file.ts';

/** A stream that ends within its first batch is hashed in less time than a thread needs to start. */
const batchBytes = 4 << 20;
const batchChunksMax = 4096;
/** Further streams are hashed on the event loop, so that slow senders cannot make them wait. */
const threadsMax = 4;
const threadUsers = new Set<StreamHash>();

export class StreamHash implements AsyncDisposable {
  readonly #inline = createHash('sha256');
  readonly #chunks: Uint8Array[] = [];
  #chunkBytes = 0;
  #thread: CopyThread | undefined;
  /** The batch that the thread reads until `#hashed` settles. */
  #shared = new SharedArrayBuffer(0);
  #hashed: Promise<SliceResult> | undefined;

  constructor() {
    if (threadUsers.size < threadsMax) threadUsers.add(this);
  }

  /** Waits if the thread has fallen behind. The chunk must not change afterwards. */
  async update(chunk: Uint8Array): Promise<void> {
    if (!threadUsers.has(this)) return void this.#inline.update(chunk);
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.length;
    if (this.#chunkBytes >= batchBytes || this.#chunks.length >= batchChunksMax)
      await this.#sendBatch();
  }

  /** Resolves with the hash in hexadecimal. */
  async digest(): Promise<string> {
    if (this.#thread) await this.#sendBatch();
    for (const chunk of this.#chunks) this.#inline.update(chunk);
    return (await this.#hashed)?.sha256 ?? this.#inline.digest('hex');
  }

  async #sendBatch(): Promise<void> {
    this.#thread ??= new CopyThread();
    await this.#hashed;
    if (this.#shared.byteLength < this.#chunkBytes)
      this.#shared = new SharedArrayBuffer(2 * this.#chunkBytes);
    const batch = new Uint8Array(this.#shared, 0, this.#chunkBytes);
    let at = 0;
    for (const chunk of this.#chunks.splice(0)) {
      batch.set(chunk, at);
      at += chunk.length;
    }
    this.#chunkBytes = 0;
    this.#hashed = this.#thread.process(batch);
    // The next `await` reports a failure.
    this.#hashed.catch(() => {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    threadUsers.delete(this);
    await this.#thread?.[Symbol.asyncDispose]();
  }
}
