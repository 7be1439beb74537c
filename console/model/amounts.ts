/** Parses and formats numbers, sizes and durations in forms, with the same syntax as the CLI. */
import { parseDuration } from '../../src/lib/duration.ts';
import { parseSize } from '../../src/lib/size.ts';

/** Parses a non-negative decimal number. Returns null if the text is invalid. */

export function numberOf(text: string): number | null {
  return /^\d+(\.\d+)?$/.test(text) ? Number(text) : null;
}

/** Parses a size into bytes. Returns null if the text is invalid. */
export function sizeOf(text: string): number | null {
  return orNull(() => parseSize(text.replaceAll(' ', '')));
}

/**
 * Parses a duration into milliseconds. A bare number means seconds. Returns null if the text is
 * invalid.
 */
export function durationOf(text: string): number | null {
  const isBare = numberOf(text) !== null;
  return orNull(() => parseDuration(isBare ? `${text}s` : text.replaceAll(' ', '')));
}

function orNull(parse: () => number): number | null {
  try {
    return parse();
  } catch {
    return null;
  }
}

export const sizeUnits = { g: 2 ** 30, m: 2 ** 20, k: 2 ** 10, '': 1 };
export const timeUnits = { h: 3_600_000, m: 60_000, s: 1000, ms: 1 };

/**
 * Formats an amount in the largest unit that is exact, such as `2g` or `90s`. Empty if there is no
 * amount.
 */
export function withUnit(
  amount: number | null | undefined,
  units: Readonly<Record<string, number>>,
): string {
  if (amount === undefined || amount === null) return '';
  const [unit = '', factor = 1] =
    Object.entries(units).find(([, each]) => amount % each === 0) ?? [];
  return `${amount / factor}${unit}`;
}
