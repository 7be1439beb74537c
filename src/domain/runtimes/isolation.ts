/** The isolation levels, and their numbers in the control link, the API and stored state. */

/** From weakest to strongest. A level's index is its number, so a new level can only be appended. */
export const isolationNames = ['none', 'limits', 'sandbox', 'container', 'microvm'] as const;
export type IsolationLevel = (typeof isolationNames)[number];

/** Whether `level` isolates at least as strongly as `min`. */
export function isAtLeast(level: IsolationLevel, min: IsolationLevel): boolean {
  return levelNumber(level) >= levelNumber(min);
}

/** Whether an attempt has its own view of the file system and of processes. */
export function isSandboxed(level: IsolationLevel): boolean {
  return isAtLeast(level, 'sandbox');
}

export function levelNumber(level: IsolationLevel): number {
  return isolationNames.indexOf(level);
}

/** An unknown number counts as no isolation. */
export function levelOfNumber(number: number): IsolationLevel {
  return isolationNames[number] ?? 'none';
}

/** Lists levels in a message by the names that `--isolation` takes. */
export function formatLevels(levels: Iterable<IsolationLevel>, separator = ', '): string {
  return [...levels].join(separator);
}
