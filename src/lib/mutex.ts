/** An asynchronous mutex with a bounded wait queue. */
import { MusterError } from './errors.ts';

/** Runs jobs one at a time, in FIFO order. */
export class Mutex {
  readonly #waitingMax: number;
  #waiting = 0;
  #last: Promise<unknown> = Promise.resolve();

  /**
   * @param waitingMax Limit on queued and running jobs. At the limit, `run` rejects with
   *   RESOURCE_EXHAUSTED.
   */
  constructor(waitingMax: number) {
    this.#waitingMax = waitingMax;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#waiting >= this.#waitingMax) {
      throw new MusterError(
        'RESOURCE_EXHAUSTED',
        'too many machines are joining or leaving at once',
        {
          suggestion: 'try again in a few seconds',
        },
      );
    }
    this.#waiting++;
    const result = this.#last.then(work);
    this.#last = result.catch(() => undefined);
    try {
      return await result;
    } finally {
      this.#waiting--;
    }
  }

  /** Resolves when all jobs submitted so far have finished. */
  async idle(): Promise<void> {
    await this.#last;
  }
}
