import { TokenBucket } from '../../../../lib/rate-limit.ts';
import { serfLimits } from '../wire/limits.ts';

/** Lamport's clock: orders what happened on different nodes. Starts at 1. */
export class LamportClock {
  #time = 1;
  readonly #now: () => number;
  readonly #leaps = new TokenBucket(serfLimits.clockLeapPerSecond, serfLimits.clockLeapMax, 0);

  /** @param now lived milliseconds */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** The time that the next message carries. */
  get time(): number {
    return this.#time;
  }

  increment(): void {
    this.#time += 1;
  }

  /**
   * Sees a time of another node, and is past it from then on. False: it is too far ahead to be believed, or
   * one member could bring all clocks to their end, where nothing is news any more.
   */
  witness(time: number): boolean {
    if (time >= this.#time) this.#time += this.#leaps.takeSome(this.#now(), time + 1 - this.#time);
    return time < this.#time;
  }
}

/** What happened at the last Lamport times, so that nothing is taken twice. */
export class Recent<Item> {
  readonly #slots = new Map<number, { readonly lTime: number; readonly items: Item[] }>();
  readonly #isSame: (a: Item, b: Item) => boolean;
  /** Anything older is not taken any more. */
  #minTime = 0;

  constructor(isSame: (a: Item, b: Item) => boolean) {
    this.#isSame = isSame;
  }

  /** Takes nothing from before this time. */
  ignoreBefore(lTime: number): void {
    this.#minTime = Math.max(this.#minTime, lTime);
  }

  /** Remembers the item; false when it is known, or too old to tell. */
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
