/** Randomness of the membership plane: a pacemaker, not a secret. */
export interface SwimRandom {
  /** 0 … 2^32 - 1. */
  uint32(): number;
}

/** 0 … count - 1. */
export function randomBelow(random: SwimRandom, count: number): number {
  return random.uint32() % count;
}

/** 0 … 1, without 1. */
export function randomFraction(random: SwimRandom): number {
  return random.uint32() / 2 ** 32;
}

/** Puts the items into random order, in place. */
export function shuffle(random: SwimRandom, items: unknown[]): void {
  for (let last = items.length - 1; last > 0; last--) {
    const other = randomBelow(random, last + 1);
    [items[last], items[other]] = [items[other], items[last]];
  }
}

/** Up to `count` different items that match, in random order. */
export function pickRandom<T>(
  random: SwimRandom,
  items: readonly T[],
  count: number,
  matches: (item: T) => boolean,
): readonly T[] {
  const picked = new Set<T>();
  // Where most match, trying a few finds enough without a look at all of them.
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
