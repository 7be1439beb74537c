/** Limits the combined rate of a node's bulk transfers. */
import { TokenBucket } from './rate-limit.ts';

interface Clock {
  now(): number;
  after(delayMs: number, run: () => void): unknown;
}

/** Each transfer moves this fraction of a second's bytes at a time, so that all of them make progress. */
const slicesPerSecond = 50;
/** The burst, in slices. It compensates for timers that fire late. */
const burstSlices = 5;

/** One budget that concurrent transfers, in both directions, take turns to use. */
export class TransferCap {
  readonly #clock: Clock;
  readonly #bucket: TokenBucket;
  readonly #sliceBytes: number;

  constructor(bytesPerSecond: number, clock: Clock) {
    this.#clock = clock;
    this.#sliceBytes = Math.ceil(bytesPerSecond / slicesPerSecond);
    this.#bucket = new TokenBucket(bytesPerSecond, burstSlices * this.#sliceBytes, clock.now());
  }

  /** Resolves when the cap allows this many bytes. */
  async pace(bytes: number): Promise<void> {
    for (let left = bytes; left > 0; left -= this.#sliceBytes) {
      const waitMs = this.#bucket.spend(this.#clock.now(), Math.min(left, this.#sliceBytes));
      if (waitMs > 0) await new Promise<void>((resolve) => this.#clock.after(waitMs, resolve));
    }
  }

  /** Yields a chunk in slices, each when the cap allows it. */
  async *slices(chunk: Uint8Array): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < chunk.length; at += this.#sliceBytes) {
      const slice = chunk.subarray(at, at + this.#sliceBytes);
      await this.pace(slice.length);
      yield slice;
    }
  }
}
