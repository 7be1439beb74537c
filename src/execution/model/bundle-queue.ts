/**
 * The queue in which the attempts of a bundle wait for its one slot. It belongs in the process that starts
 * them, because only that process can give an attempt back with the certainty that it has not started.
 *
 * An attempt waits, holds the slot, or has left. Invariants: each attempt is either started or given back,
 * never both; none starts while another of its bundle holds the slot; none waits for longer than its
 * limit.
 */

import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';

export interface Waiter {
  start(): void;
  giveBack(): void;
}

interface Slot {
  readonly bundle: string;
  /** Several only after an adoption, which also finds the attempts that have exited. */
  readonly holders: Set<string>;
  readonly waiting: Map<string, Waiter & { readonly cancelTimer: () => void }>;
}

interface Timers {
  after(delayMs: number, run: () => void): () => void;
}

export class BundleQueue {
  readonly #timers: Timers;
  readonly #byBundle = new Map<string, Slot>();
  readonly #byAttempt = new Map<string, Slot>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  has(attempt: string): boolean {
    return this.#byAttempt.has(attempt);
  }

  /** Whether any attempt waits in the bundle of this one. */
  isFollowed(attempt: string): boolean {
    return (this.#byAttempt.get(attempt)?.waiting.size ?? 0) > 0;
  }

  /** @param waitMs If the attempt waits for this long, all that wait in its bundle are given back. */
  enter(
    bundle: string,
    attempt: string,
    waiter: Waiter,
    waitMs: number = taskLimits.bundleWaitMsMax,
  ): void {
    const slot = this.#join(bundle, attempt);
    const cancelTimer = this.#timers.after(waitMs, () => this.giveBackAll(bundle));
    slot.waiting.set(attempt, { ...waiter, cancelTimer });
    this.#advance(slot);
  }

  /** Gives the slot to an attempt that an earlier process has started. */
  adopt(bundle: string, attempt: string): void {
    this.#join(bundle, attempt).holders.add(attempt);
  }

  /** Passes the slot on. Call this when the attempt has no process left. */
  leave(attempt: string): void {
    const slot = this.#byAttempt.get(attempt);
    if (!slot?.holders.delete(attempt)) return;
    this.#byAttempt.delete(attempt);
    this.#advance(slot);
  }

  /** Does nothing unless the attempt is waiting. */
  giveBack(attempt: string): void {
    const slot = this.#byAttempt.get(attempt);
    const waiter = slot?.waiting.get(attempt);
    if (!slot || !waiter) return;
    slot.waiting.delete(attempt);
    this.#byAttempt.delete(attempt);
    waiter.cancelTimer();
    waiter.giveBack();
    this.#advance(slot);
  }

  /** Gives back the waiting attempts of one bundle. */
  giveBackAll(bundle: string): void {
    for (const attempt of this.#byBundle.get(bundle)?.waiting.keys() ?? []) this.giveBack(attempt);
  }

  /** Gives back all waiting attempts, and forgets the others. */
  clear(): void {
    for (const bundle of this.#byBundle.keys()) this.giveBackAll(bundle);
    this.#byBundle.clear();
    this.#byAttempt.clear();
  }

  #join(bundle: string, attempt: string): Slot {
    const slot: Slot = this.#byBundle.get(bundle) ?? {
      bundle,
      holders: new Set(),
      waiting: new Map(),
    };
    this.#byBundle.set(bundle, slot);
    this.#byAttempt.set(attempt, slot);
    return slot;
  }

  #advance(slot: Slot): void {
    const { bundle, holders, waiting } = slot;
    const [next] = holders.size === 0 ? waiting : [];
    if (next) {
      waiting.delete(next[0]);
      holders.add(next[0]);
      next[1].cancelTimer();
    }
    if (holders.size === 0) this.#byBundle.delete(bundle);
    next?.[1].start();
  }
}

export function givenBack(): MusterError {
  return new MusterError(
    'UNAVAILABLE',
    'not started: an earlier task of the job array held the slot',
    {
      reason: { code: 'given_back' },
    },
  );
}
