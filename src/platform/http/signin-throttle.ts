import { MusterError } from '../../lib/errors.ts';
import { addressGroup } from '../../lib/fair-share.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { RetryLater } from './envelope.ts';

const hourMs = 3600_000;
/** Wrong passwords for one account from one address in an hour … */
const perAddressMax = 20;
/** … and from all of them where its person is not known: one stranger, or a few, do not use them up. */
const perAccountMax = 200;
/** Accounts and addresses remembered; past it the one that was tried first is forgotten. */
const triedMax = 10_000;

/**
 * Slows down who tries passwords, by address and by account. Who tries one account from many addresses gets
 * no further than a few of them would; who tries it from a few does not shut its person out.
 */
export class SigninGuard {
  readonly #clock: Clock;
  readonly #addresses: FailedSignins;
  /** Guesses that were wrong, or are under way. */
  readonly #guesses = new Map<string, { count: number; readonly untilMs: number }>();

  /** @param addresses shared with the other kinds of credentials */
  constructor(clock: Clock, addresses: FailedSignins) {
    this.#clock = clock;
    this.#addresses = addresses;
  }

  /**
   * Does the work, and counts it when it rejects with UNAUTHENTICATED. Throws RESOURCE_EXHAUSTED after too
   * many of those from this address, or for this account.
   * @param isKnownThere the person is signed in at that address: strangers cannot shut them out
   */
  async attempt<Result>(
    who: { readonly account: string; readonly address: string; readonly isKnownThere: boolean },
    work: () => Promise<Result>,
  ): Promise<Result> {
    const { account, address, isKnownThere } = who;
    return await this.#addresses.attempt(address, async () => {
      if (isKnownThere) return await work();
      const there = `${account} ${placeOf(address)}`;
      const all = account;
      this.#check(there, perAddressMax);
      this.#check(all, perAccountMax);
      for (const name of [there, all]) this.#count(name, 1);
      try {
        const result = await work();
        this.#guesses.delete(there);
        this.#count(all, -1);
        return result;
      } catch (error) {
        const isWrong = error instanceof MusterError && error.code === 'UNAUTHENTICATED';
        if (!isWrong) for (const name of [there, all]) this.#count(name, -1);
        throw error;
      }
    });
  }

  #check(name: string, countMax: number): void {
    const known = this.#guesses.get(name);
    const leftMs = (known?.untilMs ?? 0) - this.#clock.now();
    if (known === undefined || leftMs <= 0 || known.count < countMax) return;
    const details = `${countMax} in an hour`;
    throw new RetryLater(
      'too many wrong passwords for this user',
      details,
      Math.ceil(leftMs / 1000),
    );
  }

  #count(name: string, change: 1 | -1): void {
    const nowMs = this.#clock.now();
    const known = this.#guesses.get(name);
    if (known !== undefined && nowMs < known.untilMs) known.count += change;
    else if (change === 1) {
      this.#guesses.delete(name);
      this.#guesses.set(name, { count: 1, untilMs: nowMs + hourMs });
      const [oldest = name] = this.#guesses.keys();
      if (this.#guesses.size > triedMax) this.#guesses.delete(oldest);
    }
  }
}

/** A member that passes calls on may invent where they come from: all of them are from there. */
function placeOf(address: string): string {
  return / via .*$/.exec(address)?.[0] ?? addressGroup(address);
}

/** Failures of one address before its credentials are not looked at for a while (architecture, section 8). */
const failuresMax = 5;
/** The same for all that one node passes on: it says itself from which addresses they came. */
const passedOnMax = 25;
const lockMs = 30_000;
/** Failures this long apart do not add up. */
const forgetMs = 600_000;
/** Addresses remembered; past it the one that failed longest ago is forgotten. */
const addressesMax = 10_000;

/** What failures are counted for. */
interface Group {
  readonly name: string;
  readonly failuresMax: number;
}

interface Failures {
  readonly count: number;
  readonly lastMs: number;
}

/**
 * Slows down who tries credentials that are not good. A good one is taken even from a slowed address:
 * keys and tokens are too long to be guessed, and a stranger behind the same router must not be able to
 * lock everybody out.
 */
export class FailedSignins {
  readonly #clock: Clock;
  /** In the order of their last failure. */
  readonly #failures = new Map<string, Failures>();
  /** Attempts under way: they count as failures until they turn out to be good. */
  readonly #underWay = new Map<string, number>();
  readonly #where: string;

  /** @param where what is slowed down, for people */
  constructor(clock: Clock, where = 'from this address') {
    this.#clock = clock;
    this.#where = where;
  }

  /**
   * Before work that costs something, or where a secret is short. Throws RESOURCE_EXHAUSTED when there
   * were too many failures just now.
   */
  check(address: string): void {
    for (const group of groupsOf(address)) {
      const known = this.#failures.get(group.name);
      if (known === undefined || known.count < group.failuresMax) continue;
      const leftMs = known.lastMs + lockMs - this.#clock.now();
      if (leftMs <= 0) continue;
      const seconds = Math.ceil(leftMs / 1000);
      const details = `${group.failuresMax} in a row`;
      throw new RetryLater(`too many failed sign-ins ${this.#where}`, details, seconds);
    }
  }

  /** Counts a failure, unless there were too many already: then it throws like `check`. */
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

  /** For sign-ins that are worth slowing down: checks, does the work, and counts when it is refused. */
  async guard<Result>(address: string, work: () => Promise<Result>): Promise<Result> {
    this.check(address);
    try {
      return await work();
    } catch (error) {
      if (error instanceof MusterError && error.code === 'UNAUTHENTICATED') this.count(address);
      throw error;
    }
  }

  /** The same where secrets are short: also many attempts at the same time are no more than that many. */
  async attempt<Result>(address: string, work: () => Promise<Result>): Promise<Result> {
    const groups = groupsOf(address);
    this.check(address);
    for (const group of groups) {
      const underWay = this.#underWay.get(group.name) ?? 0;
      if (this.#liveCount(group) + underWay < group.failuresMax) continue;
      const details = `at most ${group.failuresMax}`;
      throw new RetryLater(`too many sign-ins ${this.#where} at once`, details, 1);
    }
    for (const group of groups) this.#begin(group, 1);
    try {
      return await this.guard(address, work);
    } finally {
      for (const group of groups) this.#begin(group, -1);
    }
  }

  /** They have shown that they know the secret. */
  forget(address: string): void {
    for (const { name } of groupsOf(address)) this.#failures.delete(name);
  }

  #begin({ name }: Group, change: 1 | -1): void {
    const underWay = (this.#underWay.get(name) ?? 0) + change;
    if (underWay === 0) this.#underWay.delete(name);
    else this.#underWay.set(name, underWay);
  }

  /** Failures that still add up. */
  #liveCount({ name, failuresMax: max }: Group): number {
    const known = this.#failures.get(name);
    if (known === undefined || known.count >= max) return 0;
    return this.#clock.now() - known.lastMs < forgetMs ? known.count : 0;
  }
}

/** @param address may say by which node it was passed on: `192.0.2.1 via nas` */
function groupsOf(address: string): readonly Group[] {
  const [original = '', node] = address.split(' via ');
  if (node === undefined) return [{ name: addressGroup(original), failuresMax }];
  return [
    { name: `${addressGroup(original)} via ${node}`, failuresMax },
    { name: `via ${node}`, failuresMax: passedOnMax },
  ];
}
