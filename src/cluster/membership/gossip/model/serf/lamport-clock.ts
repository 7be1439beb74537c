/** Lamport clocks, and the buffer that deduplicates messages by Lamport time. */
import { TokenBucket } from '../../../../../lib/rate-limit.ts';
import { serfLimits } from '../wire/limits.ts';

/** A Lamport clock, which orders events across nodes. Starts at 1. */
export class LamportClock {
  #time = 1;
  readonly #now: () => number;
  readonly #jumpBudget = new TokenBucket(serfLimits.clockLeapPerSecond, serfLimits.clockLeapMax, 0);

  /**
   * @param now Returns the current time in ms (`Timers.now`). It is used to limit how fast
   *   timestamps from other nodes can advance this clock.
   */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** The Lamport time for the next message. */
  get time(): number {
    return this.#time;
  }

  increment(): void {
    this.#time += 1;
  }

  /**
   * Advances the clock past a time received from another node. Returns false if that time is too
   * far ahead. Jumps are rate-limited, because otherwise one member could push all clocks to their
   * maximum, after which no message would count as new.
   */
  witness(time: number): boolean {
    if (time >= this.#time)
      this.#time += this.#jumpBudget.takeUpTo(this.#now(), time + 1 - this.#time);
    return time < this.#time;
  }
}

/** A ring buffer of the items seen at recent Lamport times, used to drop duplicates. */
export class RecentBuffer<Item> {
  readonly #slots = new Map<number, { readonly lTime: number; readonly items: Item[] }>();
  readonly #isSame: (a: Item, b: Item) => boolean;
  /** Items with an earlier Lamport time are rejected. */
  #minTime = 0;

  constructor(isSame: (a: Item, b: Item) => boolean) {
    this.#isSame = isSame;
  }

  /** Rejects future additions with a Lamport time before `lTime`. */
  ignoreBefore(lTime: number): void {
    this.#minTime = Math.max(this.#minTime, lTime);
  }

  /**
   * Records an item. Returns false if it is a duplicate, is too old to check for duplicates, or if
   * too many items have the same Lamport time.
   */
  add(lTime: number, item: Item, currentTime: number): boolean {
    const { recentTimes, recentPerTime } = serfLimits;
    if (lTime < this.#minTime) return false;
    if (currentTime > recentTimes && lTime < currentTime - recentTimes) return false;
    const index = lTime % recentTimes;
    let slot = this.#slots.get(index);
    if (slot === undefined || slot.lTime !== lTime) {
      slot = { lTime, items: [] };
      this.#slots.set(index, slot);
    }
    if (slot.items.length >= recentPerTime) return false;
    if (slot.items.some((other) => this.#isSame(other, item))) return false;
    slot.items.push(item);
    return true;
  }

  all(): readonly { readonly lTime: number; readonly items: readonly Item[] }[] {
    return [...this.#slots.values()];
  }
}
