/** An asynchronous mutex with a bounded wait queue. */

/** Runs jobs one at a time, in FIFO order. */
export class Mutex {
  readonly #waitingMax: number;
  readonly #queueFullError: () => Error;
  #waiting = 0;
  #last: Promise<unknown> = Promise.resolve();

  /**
   * @param waitingMax Limit on queued and running jobs.
   * @param queueFullError Creates the error with which `run` rejects at the limit.
   */
  constructor(waitingMax: number, queueFullError: () => Error) {
    this.#waitingMax = waitingMax;
    this.#queueFullError = queueFullError;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#waiting >= this.#waitingMax) throw this.#queueFullError();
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
