/** A per-caller quota on long-lived operations, such as streams. */
import { MusterError } from '../../../lib/errors.ts';
import type { AuthenticatedCaller } from '../api/caller.ts';

/** Limits each caller to half of a shared limit, so that one caller cannot starve the others. */
export class CallerQuota {
  readonly #callerMax: number;
  /** The number of operations in progress, keyed by actor and scope. */
  readonly #held = new Map<string, number>();

  /** @param countMax The limit for all callers together. It is enforced elsewhere. */
  constructor(countMax: number) {
    this.#callerMax = Math.ceil(countMax / 2);
  }

  /**
   * Runs `work` while holding one of the caller's slots.
   * @param scope The quota applies separately to each scope.
   * @throws RESOURCE_EXHAUSTED if the caller has reached its quota.
   */
  async withSlot<Result>(
    { principal: { actor } }: AuthenticatedCaller,
    work: () => Promise<Result>,
    scope = '',
  ): Promise<Result> {
    const key = `${actor} ${scope}`;
    const count = this.#held.get(key) ?? 0;
    if (count >= this.#callerMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many concurrent requests of this kind', {
        details: `the limit is ${this.#callerMax} per caller`,
        suggestion: 'close one of your open streams or connections, then try again',
      });
    }
    this.#held.set(key, count + 1);
    try {
      return await work();
    } finally {
      const remaining = (this.#held.get(key) ?? 1) - 1;
      if (remaining === 0) this.#held.delete(key);
      else this.#held.set(key, remaining);
    }
  }
}
