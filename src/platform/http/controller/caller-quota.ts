import { MusterError } from '../../../lib/errors.ts';
import type { KnownCaller } from '../api/caller.ts';

/** Things that last and are bounded for all callers together: one alone gets no more than half of them. */
export class CallerQuota {
  readonly #ownMax: number;
  /** By who holds them, and where. */
  readonly #held = new Map<string, number>();

  /** @param countMax of all callers together, which somebody else sees to */
  constructor(countMax: number) {
    this.#ownMax = Math.ceil(countMax / 2);
  }

  /**
   * Does what lasts. Rejects with RESOURCE_EXHAUSTED when the caller does too much of it already.
   * @param where the bound holds for each place by itself
   */
  async during<Result>(
    { principal: { actor } }: KnownCaller,
    work: () => Promise<Result>,
    where = '',
  ): Promise<Result> {
    const key = `${actor} ${where}`;
    const own = this.#held.get(key) ?? 0;
    if (own >= this.#ownMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'you do too much of this at once', {
        details: `at most ${this.#ownMax} for one caller`,
        suggestion: 'end some of it',
      });
    }
    this.#held.set(key, own + 1);
    try {
      return await work();
    } finally {
      const left = (this.#held.get(key) ?? 1) - 1;
      if (left === 0) this.#held.delete(key);
      else this.#held.set(key, left);
    }
  }
}
