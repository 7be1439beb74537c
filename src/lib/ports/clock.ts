/** The clock interface, injected so that tests and simulations can control time. */

/** Use `now` for durations, and `wallNow` for display and certificates. Never mix the two. */
export interface Clock {
  /** Monotonic time in milliseconds, including time during which the machine was suspended. */
  now(): number;
  /** Milliseconds since 1970. May jump. */
  wallNow(): number;
  /**
   * Calls `callback` once, no earlier than `now() + delayMs`. Returns a function that cancels the
   * timer.
   */
  after(delayMs: number, callback: () => void): () => void;
}
