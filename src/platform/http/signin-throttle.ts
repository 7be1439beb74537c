/** Brute-force protection: throttles failed sign-ins by source address and by account. */
import { MusterError } from '../../lib/errors.ts';
import { addressGroup } from '../../lib/fair-share.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { RetryLater } from './envelope.ts';

const hourMs = 3600_000;
/** Wrong passwords allowed per hour for one account from one address. */
const perAddressMax = 20;
/**
 * Wrong passwords allowed per hour for one account from all addresses at which the user is not
 * signed in. It is high enough that a few attackers cannot lock the user out.
 */
const perAccountMax = 200;
/** The number of counters to keep. At the limit, the oldest is evicted. */
const countersMax = 10_000;

/**
 * Throttles password guessing by address and by account. An attack from many addresses gets no more
 * guesses than one from a few, and an attack from a few addresses cannot lock the user out.
 */
export class SigninGuard {
  readonly #clock: Clock;
  readonly #addresses: FailedSignins;
  /** Counts of failed and pending attempts. */
  readonly #attemptCounts = new Map<string, { count: number; readonly untilMs: number }>();

  /** @param addresses The per-address throttle, which is shared with other credential types. */
  constructor(clock: Clock, addresses: FailedSignins) {
    this.#clock = clock;
    this.#addresses = addresses;
  }

  /**
   * Runs `work` and counts a failure if it rejects with UNAUTHENTICATED. The account limits do not
   * apply if `isKnownAddress` is set, which means that the user already has a session from that
   * address.
   * @throws RESOURCE_EXHAUSTED after too many failures from the address or for the account.
   */
  async attempt<Result>(
    origin: {
      readonly account: string;
      readonly address: string;
      readonly isKnownAddress: boolean;
    },
    work: () => Promise<Result>,
  ): Promise<Result> {
    const { account, address, isKnownAddress } = origin;
    return await this.#addresses.attempt(address, async () => {
      if (isKnownAddress) return await work();
      const sourceKey = `${account} ${sourceOf(address)}`;
      const accountKey = account;
      this.#check(sourceKey, perAddressMax);
      this.#check(accountKey, perAccountMax);
      for (const name of [sourceKey, accountKey]) this.#count(name, 1);
      try {
        const result = await work();
        this.#attemptCounts.delete(sourceKey);
        this.#count(accountKey, -1);
        return result;
      } catch (error) {
        const isWrong = error instanceof MusterError && error.code === 'UNAUTHENTICATED';
        if (!isWrong) for (const name of [sourceKey, accountKey]) this.#count(name, -1);
        throw error;
      }
    });
  }

  #check(name: string, countMax: number): void {
    const known = this.#attemptCounts.get(name);
    const remainingMs = (known?.untilMs ?? 0) - this.#clock.now();
    if (known === undefined || remainingMs <= 0 || known.count < countMax) return;
    const details = `the limit is ${countMax} failed sign-ins per hour`;
    throw new RetryLater(
      'too many wrong passwords for this user',
      details,
      Math.ceil(remainingMs / 1000),
    );
  }

  #count(name: string, change: 1 | -1): void {
    const nowMs = this.#clock.now();
    const known = this.#attemptCounts.get(name);
    if (known !== undefined && nowMs < known.untilMs) known.count += change;
    else if (change === 1) {
      this.#attemptCounts.delete(name);
      this.#attemptCounts.set(name, { count: 1, untilMs: nowMs + hourMs });
      const [oldest = name] = this.#attemptCounts.keys();
      if (this.#attemptCounts.size > countersMax) this.#attemptCounts.delete(oldest);
    }
  }
}

/**
 * Returns the source under which an address is counted. A forwarding node can forge addresses, so
 * all of its requests count as one source.
 */
function sourceOf(address: string): string {
  return / via .*$/.exec(address)?.[0] ?? addressGroup(address);
}

/** Failures from one address before it is locked out for `lockMs`. */
const failuresMax = 5;
/**
 * Failures across all requests that one node forwards before they are locked out. A per-address
 * limit is not enough, because the node can forge addresses.
 */
const forwardedFailuresMax = 25;
const lockMs = 30_000;
/** The failure count resets after this long without a failure. */
const forgetMs = 600_000;
/** The number of addresses to track. At the limit, the least recently failed one is evicted. */
const addressesMax = 10_000;

/** A failure counter's key and limit. */
interface Group {
  readonly name: string;
  readonly failuresMax: number;
}

interface Failures {
  readonly count: number;
  readonly lastMs: number;
}

/**
 * Throttles addresses that present invalid credentials. A valid API key or session is accepted even
 * from a throttled address: such secrets are too long to guess, and an attacker behind the same NAT
 * must not be able to lock out other users.
 */
export class FailedSignins {
  readonly #clock: Clock;
  /** Ordered by the time of the last failure. */
  readonly #failures = new Map<string, Failures>();
  /** Attempts in progress. They count as failures until they succeed. */
  readonly #pending = new Map<string, number>();
  readonly #scope: string;

  /** @param scope Describes what is throttled, in error messages. */
  constructor(clock: Clock, scope = 'from this address') {
    this.#clock = clock;
    this.#scope = scope;
  }

  /**
   * Call this before expensive work, or before checking a short secret.
   * @throws RESOURCE_EXHAUSTED if the address is locked out.
   */
  check(address: string): void {
    for (const group of groupsOf(address)) {
      const known = this.#failures.get(group.name);
      if (known === undefined || known.count < group.failuresMax) continue;
      const remainingMs = known.lastMs + lockMs - this.#clock.now();
      if (remainingMs <= 0) continue;
      const seconds = Math.ceil(remainingMs / 1000);
      const details = `the limit is ${group.failuresMax} consecutive failures`;
      throw new RetryLater(`too many failed sign-ins ${this.#scope}`, details, seconds);
    }
  }

  /** Counts a failure. Throws like `check` instead if the address is already locked out. */
  count(address: string): void {
    this.check(address);
    const nowMs = this.#clock.now();
    for (const group of groupsOf(address)) {
      const count = this.#liveCount(group) + 1;
      this.#failures.delete(group.name);
      this.#failures.set(group.name, { count, lastMs: nowMs });
      const [oldest] = this.#failures.keys();
      if (this.#failures.size > addressesMax && oldest !== undefined) this.#failures.delete(oldest);
    }
  }

  /** Calls `check`, runs `work`, and counts a failure if it rejects with UNAUTHENTICATED. */
  async guard<Result>(address: string, work: () => Promise<Result>): Promise<Result> {
    this.check(address);
    try {
      return await work();
    } catch (error) {
      if (error instanceof MusterError && error.code === 'UNAUTHENTICATED') this.count(address);
      throw error;
    }
  }

  /**
   * Like `guard`, but also counts concurrent attempts against the limit. Use it for short secrets.
   */
  async attempt<Result>(address: string, work: () => Promise<Result>): Promise<Result> {
    const groups = groupsOf(address);
    this.check(address);
    for (const group of groups) {
      const pending = this.#pending.get(group.name) ?? 0;
      if (this.#liveCount(group) + pending < group.failuresMax) continue;
      const details = `the limit is ${group.failuresMax} failed or pending sign-ins`;
      throw new RetryLater(`too many sign-ins ${this.#scope} at once`, details, 1);
    }
    for (const group of groups) this.#addPending(group, 1);
    try {
      return await this.guard(address, work);
    } finally {
      for (const group of groups) this.#addPending(group, -1);
    }
  }

  /** Resets the counters of an address whose client has proved that it knows the secret. */
  forget(address: string): void {
    for (const { name } of groupsOf(address)) this.#failures.delete(name);
  }

  #addPending({ name }: Group, change: 1 | -1): void {
    const pending = (this.#pending.get(name) ?? 0) + change;
    if (pending === 0) this.#pending.delete(name);
    else this.#pending.set(name, pending);
  }

  /** Returns the number of failures that count towards the next lockout. */
  #liveCount({ name, failuresMax: max }: Group): number {
    const known = this.#failures.get(name);
    if (known === undefined || known.count >= max) return 0;
    return this.#clock.now() - known.lastMs < forgetMs ? known.count : 0;
  }
}

/**
 * Returns the failure counters that apply to an address.
 * @param address May include the forwarding node, as in `192.0.2.1 via nas`.
 */
function groupsOf(address: string): readonly Group[] {
  const [original = '', node] = address.split(' via ');
  if (node === undefined) return [{ name: addressGroup(original), failuresMax }];
  return [
    { name: `${addressGroup(original)} via ${node}`, failuresMax },
    { name: `via ${node}`, failuresMax: forwardedFailuresMax },
  ];
}
