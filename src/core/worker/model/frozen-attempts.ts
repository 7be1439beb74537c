/** Tracks the attempts that are frozen or paused, so that their health checks do not fail. */

export class FrozenAttempts {
  readonly #freezes = new Set<readonly string[]>();
  readonly #watches = new Set<{ readonly name: string; wasFrozen: boolean }>();

  /** Marks attempts, named `TASK.ATTEMPT`, as frozen until the returned function is called. */
  add(names: readonly string[]): () => void {
    this.#freezes.add(names);
    for (const watch of this.#watches) watch.wasFrozen ||= names.includes(watch.name);
    return () => void this.#freezes.delete(names);
  }

  /** Records whether the attempt is frozen at any time before the result is disposed. */
  watch(name: string): Disposable & { readonly wasFrozen: boolean } {
    const wasFrozen = this.#freezes.values().some((names) => names.includes(name));
    const watch = {
      name,
      wasFrozen,
      [Symbol.dispose]: (): void => void this.#watches.delete(watch),
    };
    this.#watches.add(watch);
    return watch;
  }
}
