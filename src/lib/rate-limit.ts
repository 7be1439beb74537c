/** Token bucket rate limiters. Times are in milliseconds. */

/** Allows `perSecond` tokens per second, with bursts of up to `burst`. */
export class TokenBucket {
  readonly #perMs: number;
  readonly #burst: number;
  #tokens: number;
  #at: number;

  constructor(perSecond: number, burst: number, now: number) {
    this.#perMs = perSecond / 1000;
    this.#burst = burst;
    this.#tokens = burst;
    this.#at = now;
  }

  /** Takes `count` tokens if all of them are available, and otherwise none. */
  take(now: number, count = 1): boolean {
    this.#fill(now);
    if (this.#tokens < count) return false;
    this.#tokens -= count;
    return true;
  }

  /** Takes as many whole tokens as are available, up to `count`, and returns how many it took. */
  takeUpTo(now: number, count: number): number {
    this.#fill(now);
    const taken = Math.min(count, Math.floor(this.#tokens));
    this.#tokens -= taken;
    return taken;
  }

  /**
   * Takes tokens even if that overdraws the bucket. Returns the milliseconds until the debt is
   * repaid.
   */
  spend(now: number, count: number): number {
    this.#fill(now);
    this.#tokens -= count;
    return Math.max(0, -this.#tokens / this.#perMs);
  }

  /** Returns the milliseconds until the bucket holds `count` tokens. A negative count allows debt. */
  msUntil(now: number, count: number): number {
    this.#fill(now);
    return Math.max(0, (count - this.#tokens) / this.#perMs);
  }

  /** Returns whether the bucket has refilled, which makes it equivalent to a new one. */
  isFull(now: number): boolean {
    this.#fill(now);
    return this.#tokens >= this.#burst;
  }

  #fill(now: number): void {
    this.#tokens = Math.min(this.#burst, this.#tokens + Math.max(0, now - this.#at) * this.#perMs);
    this.#at = now;
  }
}

/** Keeps one bucket per source. Sources beyond `sourcesMax` share a single bucket. */
export class SourceRates {
  readonly #buckets = new Map<string, TokenBucket>();
  readonly #sourcesMax: number;
  readonly #perSecond: number;
  readonly #burst: number;
  #shared: TokenBucket | undefined;

  constructor(perSecond: number, burst: number, sourcesMax: number) {
    this.#perSecond = perSecond;
    this.#burst = burst;
    this.#sourcesMax = sourcesMax;
  }

  take(now: number, source: string): boolean {
    return this.of(now, source).take(now);
  }

  /** Returns a source's bucket. Do not retain it: an idle bucket can be evicted and replaced. */
  of(now: number, source: string): TokenBucket {
    let bucket = this.#buckets.get(source);
    if (bucket === undefined && this.#ensureCapacity(now)) {
      bucket = new TokenBucket(this.#perSecond, this.#burst, now);
      this.#buckets.set(source, bucket);
    }
    return (bucket ??= this.#shared ??= new TokenBucket(this.#perSecond, this.#burst, now));
  }

  get size(): number {
    return this.#buckets.size;
  }

  #ensureCapacity(now: number): boolean {
    if (this.#buckets.size < this.#sourcesMax) return true;
    // Only the oldest bucket is considered for eviction.
    for (const [source, bucket] of this.#buckets) {
      if (!bucket.isFull(now)) return false;
      this.#buckets.delete(source);
      return true;
    }
    return false;
  }
}
