/** Streams stdin to a task, and sends it again from the start after a failover. */
import { Readable } from 'node:stream';
import { taskLimits } from '../domain/tasks/limits.ts';
import type { MusterError } from '../lib/errors.ts';
import { FailoverError, RateLimitError } from './errors.ts';
import { reconnecting } from './reconnecting.ts';
import type { Transport } from './transport.ts';

/** Keeps the start of a stream in memory, so that it can be read again. */
class ReplayBuffer {
  readonly #source: AsyncIterator<Buffer | string>;
  readonly #chunks: (Buffer | string)[] = [];
  /** The read from the source that is in progress. A new reader takes it over. */
  #pending: Promise<boolean> | null = null;
  #reader: Readable | null = null;
  readBytes = 0;

  constructor(source: AsyncIterable<Buffer | string>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  get canReplay(): boolean {
    return this.readBytes <= taskLimits.stdinReplayBytesMax;
  }

  /** Returns the stream from its start, and destroys the previous reader. Requires `canReplay`. */
  open(): Readable {
    this.#reader?.destroy();
    this.#reader = Readable.from(this.#read(), { objectMode: false });
    return this.#reader;
  }

  async *#read(): AsyncGenerator<Buffer | string | undefined> {
    const reader = this.#reader;
    for (let at = 0; reader === this.#reader;) {
      if (at < this.#chunks.length) {
        yield this.#chunks[at++];
        continue;
      }
      if (!this.canReplay) {
        this.#chunks.length = 0;
        at = 0;
      }
      this.#pending ??= this.#pull();
      if (!(await this.#pending)) return;
    }
  }

  /** Resolves with false at the end of the source. */
  async #pull(): Promise<boolean> {
    const next = await this.#source.next();
    if (next.done) return false;
    this.#pending = null;
    this.#chunks.push(next.value);
    this.readBytes += Buffer.byteLength(next.value);
    return true;
  }
}

/** See `MusterClient.sendStdin`. */
export async function sendStdin(
  transport: Transport,
  path: string,
  content: AsyncIterable<Buffer | string>,
  signal: AbortSignal | undefined,
): Promise<number> {
  const options = signal === undefined ? {} : { signal };
  const buffer = new ReplayBuffer(content);
  let hasFailedOver = false;
  async function* send(): AsyncGenerator<number> {
    const result = await transport.json<{ size_bytes: number }>({
      method: 'PUT',
      path,
      stream: buffer.open(),
      // Interactive input can be idle for hours, so disable the timeout.
      responseTimeoutMs: 0,
      ...options,
    });
    yield result.data.size_bytes;
  }
  let failure: MusterError | undefined;
  const onDisconnect = (error: MusterError) => {
    failure = error;
    // Resend only if nothing was consumed or the leader has changed. A controller rejects a second
    // stream once it has received part of the first.
    hasFailedOver ||= error instanceof FailoverError;
    const isUnread = buffer.readBytes === 0 || error instanceof RateLimitError;
    if (!buffer.canReplay || !(isUnread || hasFailedOver)) throw error;
  };
  const sendIfComplete = () => {
    // Check again, because a read that was in progress during the failure may since have overflowed the
    // replay buffer.
    if (failure && !buffer.canReplay) throw failure;
    return send();
  };
  return (await reconnecting(sendIfComplete, path, { ...options, onDisconnect }).next()).value;
}
