/** A condition variable for asynchronous code. */

/** Wakes all waiters each time `notify` is called. */
export class Notifier {
  #next = Promise.withResolvers<void>();

  /**
   * Resolves at the next `notify`. Call this before checking the state, so that no change is
   * missed.
   */
  next(): Promise<void> {
    return this.#next.promise;
  }

  notify(): void {
    const { resolve } = this.#next;
    this.#next = Promise.withResolvers<void>();
    resolve();
  }
}
