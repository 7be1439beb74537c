/** Limits concurrent password checks. */

import { MusterError } from '../../lib/errors.ts';
import { accountLimits } from './limits.ts';

/** A semaphore with a bounded wait queue that limits concurrent password checks. */
export class PasswordCheckLimiter {
  readonly #concurrencyMax: number;
  #running = 0;
  readonly #waiting: (() => void)[] = [];

  constructor(concurrencyMax: number) {
    this.#concurrencyMax = concurrencyMax;
  }

  /** Runs `work` when a slot is free. Rejects with RESOURCE_EXHAUSTED if the queue is full. */
  async take<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#running >= this.#concurrencyMax) {
      if (this.#waiting.length >= accountLimits.queuedSigninsMax) throw tooManySigninsError();
      // A finishing check passes its slot directly to a waiter, so new calls cannot jump the queue.
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    } else this.#running += 1;
    try {
      return await work();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#running -= 1;
      else next();
    }
  }
}

function tooManySigninsError(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many concurrent sign-in attempts', {
    details: `${accountLimits.queuedSigninsMax} attempts are already queued`,
    suggestion: 'try again in a few seconds',
  });
}
