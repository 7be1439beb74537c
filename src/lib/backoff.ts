/** Exponential backoff, for retries and restarts. */

export interface Backoff {
  /** The delay before the first retry. */
  readonly firstMs: number;
  readonly maxMs: number;
}

/** Returns the delay before the next retry. It doubles with each of the `retries` already made. */
export function backoffMs({ firstMs, maxMs }: Backoff, retries: number): number {
  // The exponent is capped, because zero times Infinity is not a number.
  return Math.min(maxMs, firstMs * 2 ** Math.min(Math.max(0, retries), 64));
}

/** Like `backoffMs`, for a caller that keeps the previous delay. That is 0 before the first retry. */
export function nextBackoffMs({ firstMs, maxMs }: Backoff, previousMs: number): number {
  return Math.min(maxMs, Math.max(firstMs, 2 * previousMs));
}

/**
 * Shortens a delay by up to half, so that clients that failed together do not retry together.
 * @param fraction A random number from 0 to 1.
 */
export function withJitter(delayMs: number, fraction: number): number {
  return (delayMs * (1 + fraction)) / 2;
}
