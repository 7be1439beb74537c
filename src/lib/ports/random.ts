/** Randomness, handed in so that a simulation can replay it. */
export interface RandomSource {
  /** Cryptographically strong bytes. */
  bytes(count: number): Uint8Array;
  /** 0 … 2^32 - 1; fast, for ids and jitter, not for secrets. */
  uint32(): number;
}
