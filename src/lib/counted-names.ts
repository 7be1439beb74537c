/** Formats counts of things. */

/** Returns a text such as `2 × RTX 3090, RTX 4090`, or the empty string for an empty list. */
export function countedNames(names: readonly string[]): string {
  return [...Map.groupBy(names, (name) => name)]
    .map(([name, { length }]) => (length === 1 ? name : `${length} × ${name}`))
    .join(', ');
}

/** Formats a count, such as `1 task` or `2 tasks`. */
export const counted = (count: number, noun: string): string =>
  `${count} ${noun}${count === 1 ? '' : 's'}`;
