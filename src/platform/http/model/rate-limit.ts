/** The response header and timing with which a client continues under a request rate limit. */

/**
 * Set to `true` on a 429 response that a rate limit caused, as opposed to a quota. The request has had no
 * effect, so the client may repeat it after `Retry-After`, whatever its method.
 */
export const rateLimitedHeader = 'muster-rate-limited';

/** How long a client keeps repeating one request that a rate limit rejects. */
export const rateLimitWaitMsMax = 600_000;

/**
 * Returns how long to wait before repeating a request. The jitter separates concurrent requests.
 * @param retryAfter The value of the `Retry-After` header, in seconds.
 * @param random A number from 0 to 1.
 */
export function rateLimitPauseMs(retryAfter: unknown, random: number): number {
  return (Math.max(1, Number(retryAfter) || 1) + random / 2) * 1000;
}
