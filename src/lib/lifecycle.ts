/** Starts and stops an ordered list of modules. */

/** A component with an optional start and stop. An instance is started at most once. */
export interface Lifecycle {
  start?(): Promise<void> | void;
  /** Cancels timers and removes listeners. Also called if `start` failed or was never reached. */
  stop?(): Promise<void> | void;
}

/** Starts the modules one at a time, in list order. If this rejects, the caller must stop them. */
export async function startInOrder(modules: readonly Lifecycle[]): Promise<void> {
  for (const module of modules) await module.start?.();
}

/** Stops the modules one at a time, in reverse list order. */
export async function stopInReverse(modules: readonly Lifecycle[]): Promise<void> {
  for (const module of modules.toReversed()) await module.stop?.();
}
