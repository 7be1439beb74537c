/**
 * A small seeded generator (sfc32 of PractRand): fast, and it replays exactly. For simulations and
 * tests; never for secrets.
 */
export class Random {
  #a = 0;
  #b: number;
  #c: number;
  #count = 1;

  /** @param seed any integer; each gives a stream of its own */
  constructor(seed: number) {
    this.#b = seed | 0;
    this.#c = Math.floor(seed / 2 ** 32) | 0;
    // The first outputs still show how alike two seeds are.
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

  /** A whole number from `min` to `max`, both included; at most 2^32 apart. */
  integer(min: number, max: number): number {
    return min + Math.floor(this.float() * (max - min + 1));
  }

  /** True with this probability. */
  chance(probability: number): boolean {
    return this.float() < probability;
  }

  /** One of the items, of which there must be one. */
  pick<Item>(items: readonly Item[]): Item {
    // The index is below the length, and the caller vouches for one item.
    return items[this.integer(0, items.length - 1)] as Item;
  }

  /** From `min` to `max`, as often from 1 to 10 as from 10 to 100: for sizes and times. */
  logarithmic(min: number, max: number): number {
    return min * (max / min) ** this.float();
  }

  /** Time until the next of events that come at random, `mean` apart on average. */
  exponential(mean: number): number {
    return -Math.log(1 - this.float()) * mean;
  }
}
