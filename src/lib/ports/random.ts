/** The random number interface. */

/** A source of randomness, injected so that a simulation can replay it. */
export interface RandomSource {
  /** Cryptographically strong bytes. */
  bytes(count: number): Uint8Array;
  /** A fast random integer in 0 … 2^32 - 1, for IDs and jitter. Not for secrets. */
  uint32(): number;
}
