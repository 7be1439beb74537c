/** Counts API requests against the rate limits of API keys and accounts. */
import type { Clock } from '../../../lib/ports/clock.ts';
import { TokenBucket } from '../../../lib/rate-limit.ts';
import type { ExceededRateLimit, RateLimits } from '../../../platform/http/ports.ts';
import type { Keys } from './keys.ts';
import type { Users } from './users.ts';

const sweepIntervalMs = 60_000;

/**
 * Keeps one token bucket, which holds a minute's requests, for each key and account with a limit. The
 * buckets are in memory, so they start full after a restart or a change of the limit.
 */
export class RequestRates implements RateLimits {
  readonly #keys: Pick<Keys, 'byId'>;
  readonly #users: Pick<Users, 'find'>;
  readonly #clock: Clock;
  /** Keyed by holder and limit. Users can replace their own record, for example by changing a password. */
  readonly #buckets = new Map<string, TokenBucket>();
  #nextSweepMs = 0;

  constructor(keys: Pick<Keys, 'byId'>, users: Pick<Users, 'find'>, clock: Clock) {
    this.#keys = keys;
    this.#users = users;
    this.#clock = clock;
  }

  take(keyId: string | null, user: string | null, mayOverdraw: boolean): ExceededRateLimit | null {
    const now = this.#clock.now();
    this.#sweep(now);
    const records = [
      ['key', keyId === null ? undefined : this.#keys.byId(keyId)],
      ['account', user === null ? undefined : this.#users.find(user)],
    ] as const;
    const buckets: TokenBucket[] = [];
    let exceeded: ExceededRateLimit | null = null;
    for (const [kind, record] of records) {
      const perMinute = record?.requestsPerMinute ?? null;
      if (record === undefined || perMinute === null) continue;
      const id = `${kind}/${record.name}/${record.createdAt}/${perMinute}`;
      const bucket = this.#buckets.get(id) ?? new TokenBucket(perMinute / 60, perMinute, now);
      this.#buckets.set(id, bucket);
      buckets.push(bucket);
      const waitMs = bucket.msUntil(now, mayOverdraw ? 1 - perMinute : 1);
      if (waitMs > (exceeded?.waitMs ?? 0))
        exceeded = { kind, name: record.name, perMinute, waitMs };
    }
    // A rejected request is not counted, so a key that is over its own limit does not drain its account.
    if (exceeded === null) for (const bucket of buckets) bucket.spend(now, 1);
    return exceeded;
  }

  /** Deletes the full buckets, which include those of removed keys and accounts. */
  #sweep(now: number): void {
    if (now < this.#nextSweepMs) return;
    this.#nextSweepMs = now + sweepIntervalMs;
    for (const [id, bucket] of this.#buckets) if (bucket.isFull(now)) this.#buckets.delete(id);
  }
}
