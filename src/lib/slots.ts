/** A semaphore that serves waiting callers in order. */

export class Slots {
  #free: number;
  readonly #waiting = new Set<() => void>();

  constructor(count: number) {
    this.#free = count;
  }

  /** Waits for a slot, which the caller must dispose of once. Rejects if the signal aborts first. */
  async take(signal?: AbortSignal): Promise<Disposable> {
    signal?.throwIfAborted();
    if (this.#free > 0) this.#free -= 1;
    else {
      const { promise, resolve, reject } = Promise.withResolvers<void>();
      const abort = () => this.#waiting.delete(resolve) && reject(signal?.reason);
      this.#waiting.add(resolve);
      signal?.addEventListener('abort', abort);
      await promise.finally(() => signal?.removeEventListener('abort', abort));
    }
    return { [Symbol.dispose]: () => this.#release() };
  }

  #release(): void {
    const [next] = this.#waiting;
    if (next === undefined) this.#free += 1;
    else {
      this.#waiting.delete(next);
      next();
    }
  }
}
