/** Something that changes now and then; whoever waits for the next change is woken by it. */
export class Notifier {
  #next = Promise.withResolvers<void>();

  /** Resolves at the next `notify`. Ask for it before looking at what may change. */
  next(): Promise<void> {
    return this.#next.promise;
  }

  notify(): void {
    const { resolve } = this.#next;
    this.#next = Promise.withResolvers<void>();
    resolve();
  }
}
