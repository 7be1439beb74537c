import { parseDuration } from '../../src/lib/duration.ts';
import { parseSize } from '../../src/lib/size.ts';

/** Amounts as people type them into forms, read as on the command line. Null: it is none. */

export function numberOf(text: string): number | null {
  return /^\d+(\.\d+)?$/.test(text) ? Number(text) : null;
}

/** Bytes. */
export function sizeOf(text: string): number | null {
  return orNull(() => parseSize(text.replaceAll(' ', '')));
}

/** Milliseconds; a number alone is seconds. */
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

/** An amount as a person would type it, exactly: `2g`, `90s`; empty: there is none. */
export function withUnit(
  amount: number | null | undefined,
  units: Readonly<Record<string, number>>,
): string {
  if (amount === undefined || amount === null) return '';
  const [unit = '', factor = 1] =
    Object.entries(units).find(([, each]) => amount % each === 0) ?? [];
  return `${amount / factor}${unit}`;
}
