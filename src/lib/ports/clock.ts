/** Time. Durations come from `now`, people and certificates get `wallNow`; the two are never mixed. */
export interface Clock {
  /** Monotonic milliseconds; counts time the machine was suspended. */
  now(): number;
  /** Milliseconds since 1970, may jump. */
  wallNow(): number;
  /** Calls back once, not before `now() + delayMs`. Returns how to cancel. */
  after(delayMs: number, callback: () => void): () => void;
}
