/** A condition variable for asynchronous code. */

/** Wakes all waiters each time `notify` is called. */
export class Notifier {
  #next = Promise.withResolvers<void>();
  readonly #listeners = new Set<() => void>();

  /**
   * Resolves at the next `notify`. Call this before checking the state, so that no change is
   * missed.
   */
  next(): Promise<void> {
    return this.#next.promise;
  }

  /**
   * Calls the listener at each `notify`, and returns a function that unsubscribes. Unlike `next`,
   * this holds no memory for a waiter that has given up.
   */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  notify(): void {
    for (const listener of this.#listeners) listener();
    const { resolve } = this.#next;
    this.#next = Promise.withResolvers<void>();
    resolve();
  }
}
