import { MusterError } from './errors.ts';

/** Runs one piece of work at a time, in the order they came. */
export class Mutex {
  readonly #waitingMax: number;
  #waiting = 0;
  #last: Promise<unknown> = Promise.resolve();

  /** @param waitingMax work waiting or running at once; past it `run` rejects with RESOURCE_EXHAUSTED */
  constructor(waitingMax: number) {
    this.#waitingMax = waitingMax;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#waiting >= this.#waitingMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many machines join or leave at once', {
        suggestion: 'try again in a few seconds',
      });
    }
    this.#waiting++;
    const mine = this.#last.then(work);
    this.#last = mine.catch(() => undefined);
    try {
      return await mine;
    } finally {
      this.#waiting--;
    }
  }

  /** Resolves when all that was handed in until now is done. */
  async idle(): Promise<void> {
    await this.#last;
  }
}
