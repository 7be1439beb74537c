/** A bounded queue that delivers records to a receiver in batches, and counts those that it drops. */
import { backoffMs } from '../../lib/backoff.ts';
import { errorText, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';

/** A connection to a receiver. */
export interface Sink<Item> {
  /**
   * Resolves with the number of records that the receiver rejected. Rejects with INVALID_ARGUMENT if the
   * receiver would never accept the batch. After any other error, the batch is sent again.
   */
  send(items: readonly Item[]): Promise<number>;
  /** Aborts a `send` in progress. */
  close(): void;
}

interface ExportQueueDeps<Item> {
  /** Names the records in log lines. */
  readonly signal: string;
  readonly sink: Sink<Item>;
  readonly bytesMax: number;
  readonly clock: Clock;
  readonly log: Log;
}

interface Entry<Item> {
  readonly item: Item;
  readonly bytes: number;
}

/** How long records are collected before a batch is sent. */
const batchDelayMs = 1000;
/** Well below the request limits of common receivers, which start at 1 MiB. */
const batchBytesMax = 256 << 10;
const retryDelayMsMax = 30_000;
const stopTimeoutMs = 1500;

export class ExportQueue<Item> {
  readonly #deps: ExportQueueDeps<Item>;
  #entries: Entry<Item>[] = [];
  /** The size of `#entries`. The batch that is being sent is not included. */
  #bytes = 0;
  #dropped = 0;
  /** The number of consecutive failed deliveries. */
  #failures = 0;
  #sending: Promise<void> | null = null;
  #cancelTimer: (() => void) | null = null;
  #isStopped = false;

  constructor(deps: ExportQueueDeps<Item>) {
    this.#deps = deps;
  }

  get dropped(): number {
    return this.#dropped;
  }

  add(item: Item): void {
    if (this.#isStopped) return;
    const bytes = Buffer.byteLength(JSON.stringify(item));
    this.#entries.push({ item, bytes });
    this.#bytes += bytes;
    this.#trim();
    if (this.#failures === 0 && this.#bytes >= batchBytesMax) void this.#flush();
    else this.#schedule();
  }

  /**
   * Applies backpressure to a producer that can wait. Resolves immediately while the receiver is failing,
   * so that the loss of records is counted here.
   */
  async ready(): Promise<void> {
    if (this.#failures === 0 && this.#bytes > this.#deps.bytesMax / 2) await this.#flush();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    const timeout = Promise.withResolvers<void>();
    const cancel = this.#deps.clock.after(stopTimeoutMs, timeout.resolve);
    await Promise.race([this.#flush().then(() => this.#flush()), timeout.promise]);
    cancel();
    this.#entries = [];
    this.#bytes = 0;
    this.#deps.sink.close();
  }

  #trim(): void {
    while (this.#bytes > this.#deps.bytesMax) {
      this.#bytes -= this.#entries.shift()?.bytes ?? this.#bytes;
      this.#dropped += 1;
    }
  }

  #schedule(): void {
    if (this.#isStopped || this.#sending || this.#cancelTimer || this.#entries.length === 0) return;
    const delayMs = backoffMs({ firstMs: batchDelayMs, maxMs: retryDelayMsMax }, this.#failures);
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => void this.#flush());
  }

  #flush(): Promise<void> {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
    this.#sending ??= this.#sendAll().finally(() => {
      this.#sending = null;
      this.#schedule();
    });
    return this.#sending;
  }

  /** Sends batches until the queue is empty or a delivery fails. Never rejects. */
  async #sendAll(): Promise<void> {
    const { sink, log, signal } = this.#deps;
    while (this.#entries.length > 0) {
      const batch = this.#takeBatch();
      try {
        const rejected = await sink.send(batch.map(({ item }) => item));
        this.#dropped += Math.min(rejected, batch.length);
      } catch (error) {
        if (toMusterError(error).code === 'INVALID_ARGUMENT') this.#dropped += batch.length;
        else this.#putBack(batch);
        this.#failures += 1;
        // Log once per outage. The line is itself a record, and must not cause an endless series of them.
        if (this.#failures === 1) log.warn('export failed', { signal, problem: errorText(error) });
        return;
      }
      if (this.#failures > 0) log.info('export resumed', { signal, dropped: this.#dropped });
      this.#failures = 0;
    }
  }

  #takeBatch(): readonly Entry<Item>[] {
    let count = 0;
    let bytes = 0;
    for (const entry of this.#entries) {
      if (count > 0 && bytes + entry.bytes > batchBytesMax) break;
      count += 1;
      bytes += entry.bytes;
    }
    this.#bytes -= bytes;
    return this.#entries.splice(0, count);
  }

  #putBack(batch: readonly Entry<Item>[]): void {
    this.#entries = [...batch, ...this.#entries];
    this.#bytes += batch.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#trim();
  }
}
