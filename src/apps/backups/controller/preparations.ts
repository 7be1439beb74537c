/** Lets a computation take longer than a client waits for a response. See `stillPreparing`. */
import { preparationHoldMs, stillPreparing } from '../../../domain/changes/preparing.ts';
import type { Clock } from '../../../lib/ports/clock.ts';

export class Preparations<Result> {
  readonly #clock: Clock;
  readonly #pending = new Map<string, Promise<Result>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the outcome of `start`, or rejects with `stillPreparing`. A call with the same key then waits for
   * the same computation, so the key must identify the caller and the request.
   */
  async resultOf(key: string, progress: string, start: () => Promise<Result>): Promise<Result> {
    const result = this.#pending.get(key) ?? start();
    this.#pending.set(key, result);
    const forget = () => void (this.#pending.get(key) === result && this.#pending.delete(key));
    const settled = Promise.allSettled([result]);
    const expiry = Promise.withResolvers<undefined>();
    const cancel = this.#clock.after(preparationHoldMs, () => expiry.resolve(undefined));
    if (await Promise.race([settled, expiry.promise])) {
      cancel();
      forget();
      return await result;
    }
    // If the client does not return, a later request must not get an outdated result.
    void settled.then(() => this.#clock.after(preparationHoldMs, forget));
    throw stillPreparing(progress);
  }
}
