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

/**
 * Calls `use` for each item, with at most `count` calls in progress. After a failure it starts no further
 * call, and rejects once those in progress have settled.
 */
export async function forEachConcurrently<Item>(
  items: readonly Item[],
  count: number,
  use: (item: Item) => Promise<unknown>,
): Promise<void> {
  const pending = items.values();
  const errors: unknown[] = [];
  const work = async () => {
    for (const item of pending) {
      await use(item).catch((error: unknown) => errors.push(error));
      if (errors.length > 0) return;
    }
  };
  await Promise.all(Array.from({ length: count }, work));
  if (errors.length > 0) throw errors[0];
}
