/** Shares the result of an expensive lookup between the calls that follow it closely. */

export class RecentResults<Result> {
  readonly #clock: { now(): number };
  readonly #ageMsMax: number;
  /** Oldest first. */
  readonly #entries = new Map<
    string,
    { readonly atMs: number; readonly result: Promise<Result> }
  >();

  constructor(clock: { now(): number }, ageMsMax: number) {
    this.#clock = clock;
    this.#ageMsMax = ageMsMax;
  }

  /** Without a key, the result is not shared. A failure is shared only with concurrent calls. */
  get(key: string | undefined, lookUp: () => Promise<Result>): Promise<Result> {
    if (key === undefined) return lookUp();
    const nowMs = this.#clock.now();
    for (const [other, { atMs }] of this.#entries) {
      if (nowMs - atMs < this.#ageMsMax) break;
      this.#entries.delete(other);
    }
    const known = this.#entries.get(key);
    if (known) return known.result;
    const result = lookUp();
    this.#entries.set(key, { atMs: nowMs, result });
    result.catch(() => this.#entries.delete(key));
    return result;
  }
}
