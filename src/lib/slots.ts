/** Semaphores that serve waiting callers in order. */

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

/** A separate semaphore for each key. It holds no memory for a key that is not in use. */
export class KeyedSlots {
  readonly #count: number;
  readonly #byKey = new Map<string, { readonly slots: Slots; users: number }>();

  constructor(count: number) {
    this.#count = count;
  }

  /** Whether a caller holds or awaits a slot of this key. */
  isInUse(key: string): boolean {
    return this.#byKey.has(key);
  }

  /** See `Slots.take`. */
  async take(key: string, signal?: AbortSignal): Promise<Disposable> {
    const entry = this.#byKey.get(key) ?? { slots: new Slots(this.#count), users: 0 };
    this.#byKey.set(key, entry);
    entry.users += 1;
    using held = new DisposableStack();
    held.defer(() => {
      if (--entry.users === 0) this.#byKey.delete(key);
    });
    held.use(await entry.slots.take(signal));
    return held.move();
  }
}
