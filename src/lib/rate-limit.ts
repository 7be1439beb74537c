/** Lets so many through per second, and a burst of them at once. */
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

  /** All or nothing. */
  take(now: number, count = 1): boolean {
    this.#fill(now);
    if (this.#tokens < count) return false;
    this.#tokens -= count;
    return true;
  }

  /** As many as there are, up to so many; whole ones. */
  takeSome(now: number, wanted: number): number {
    this.#fill(now);
    const taken = Math.min(wanted, Math.floor(this.#tokens));
    this.#tokens -= taken;
    return taken;
  }

  /** Takes them in any case. Returns for how many ms nothing should follow. */
  spend(now: number, count: number): number {
    this.#fill(now);
    this.#tokens -= count;
    return Math.max(0, -this.#tokens / this.#perMs);
  }

  /** Nothing was taken for so long that it is as good as new. */
  isFull(now: number): boolean {
    this.#fill(now);
    return this.#tokens >= this.#burst;
  }

  #fill(now: number): void {
    this.#tokens = Math.min(this.#burst, this.#tokens + Math.max(0, now - this.#at) * this.#perMs);
    this.#at = now;
  }
}

/** One bucket for each source; those there is no room for share one. */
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

  /** To be asked for each time: one of which nothing was taken for long is another one later. */
  of(now: number, source: string): TokenBucket {
    let bucket = this.#buckets.get(source);
    if (bucket === undefined && this.#makeRoom(now)) {
      bucket = new TokenBucket(this.#perSecond, this.#burst, now);
      this.#buckets.set(source, bucket);
    }
    return (bucket ??= this.#shared ??= new TokenBucket(this.#perSecond, this.#burst, now));
  }

  get size(): number {
    return this.#buckets.size;
  }

  #makeRoom(now: number): boolean {
    if (this.#buckets.size < this.#sourcesMax) return true;
    // Oldest first: one look is enough, since the others are younger.
    for (const [source, bucket] of this.#buckets) {
      if (!bucket.isFull(now)) return false;
      this.#buckets.delete(source);
      return true;
    }
    return false;
  }
}
