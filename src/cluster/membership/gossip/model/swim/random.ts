/** Random selection helpers for the gossip protocol. */

/** A random source for peer selection and jitter. It need not be cryptographically secure. */
export interface SwimRandom {
  /** Returns an integer in [0, 2^32). */
  uint32(): number;
}

/** Returns an integer in [0, count). */
export function randomBelow(random: SwimRandom, count: number): number {
  return random.uint32() % count;
}

/** Returns a number in [0, 1). */
export function randomFraction(random: SwimRandom): number {
  return random.uint32() / 2 ** 32;
}

/** Shuffles in place (Fisher-Yates). */
export function shuffle(random: SwimRandom, items: unknown[]): void {
  for (let last = items.length - 1; last > 0; last--) {
    const other = randomBelow(random, last + 1);
    [items[last], items[other]] = [items[other], items[last]];
  }
}

/** Returns up to `count` distinct matching items, in random order. */
export function pickRandom<T>(
  random: SwimRandom,
  items: readonly T[],
  count: number,
  matches: (item: T) => boolean,
): readonly T[] {
  const picked = new Set<T>();
  // If most items match, a few random samples suffice and avoid a full scan.
  for (let tries = 0; tries < 4 * count && picked.size < count; tries++) {
    const item = items[randomBelow(random, Math.max(1, items.length))];
    if (item !== undefined && matches(item)) picked.add(item);
  }
  if (picked.size < count) {
    const rest = items.filter((item) => !picked.has(item) && matches(item));
    while (picked.size < count && rest.length > 0) {
      for (const item of rest.splice(randomBelow(random, rest.length), 1)) picked.add(item);
    }
  }
  return [...picked];
}
