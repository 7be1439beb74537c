/** A deterministic random number generator for tests and simulations. */

/** A small, fast seeded generator (sfc32 from PractRand). Never use it for secrets. */
export class Random {
  #a = 0;
  #b: number;
  #c: number;
  #count = 1;

  /** @param seed Any integer. Each seed produces a different sequence. */
  constructor(seed: number) {
    this.#b = seed | 0;
    this.#c = Math.floor(seed / 2 ** 32) | 0;
    // Discard the first outputs, which are correlated for similar seeds.
    for (let round = 0; round < 12; round++) this.uint32();
  }

  /** 0 … 2^32 - 1. */
  uint32(): number {
    const sum = (this.#a + this.#b + this.#count) | 0;
    this.#count = (this.#count + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0;
    return sum >>> 0;
  }

  /** 0 ≤ x < 1. */
  float(): number {
    return this.uint32() / 2 ** 32;
  }

  /** Returns an integer from `min` to `max` inclusive. The range must not exceed 2^32. */
  integer(min: number, max: number): number {
    return min + Math.floor(this.float() * (max - min + 1));
  }

  /** Returns true with the given probability. */
  chance(probability: number): boolean {
    return this.float() < probability;
  }

  /** Returns a random item. `items` must not be empty. */
  pick<Item>(items: readonly Item[]): Item {
    // The index is in range because the caller guarantees at least one item.
    return items[this.integer(0, items.length - 1)] as Item;
  }

  /** Returns a log-uniform value from `min` to `max`. Useful for sizes and durations. */
  logarithmic(min: number, max: number): number {
    return min * (max / min) ** this.float();
  }

  /**
   * Returns an exponentially distributed value: the wait for the next event of a Poisson process.
   */
  exponential(mean: number): number {
    return -Math.log(1 - this.float()) * mean;
  }
}
