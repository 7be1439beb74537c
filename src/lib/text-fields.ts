/**
 * Helpers for parsing kernel text files. They never throw, and return undefined for unexpected
 * input.
 */

/** Maximum length of a model, device or tool name. */
const nameLengthMax = 128;

/** Returns the first line, trimmed and truncated, or undefined if it is empty. */
export function nameOf(text: string | undefined): string | undefined {
  // Device tree strings are NUL-terminated.
  const line = text
    ?.split(/[\n\0]/, 1)[0]
    ?.trim()
    .slice(0, nameLengthMax);
  return line === undefined || line === '' ? undefined : line;
}

/**
 * Parses the whole text as a finite number. Undefined for `N/A`, `[Not Supported]`, empty text etc.
 */
export function numberOf(text: string | undefined): number | undefined {
  const trimmed = text?.trim() ?? '';
  if (!/^-?\d{1,20}(\.\d{1,20})?$/.test(trimmed)) return undefined;
  return Number(trimmed);
}

/** Like `numberOf`, but rejects negative values, because sysfs uses -1 for unknown. */
export function amountOf(text: string | undefined): number | undefined {
  const value = numberOf(text);
  return value === undefined || value < 0 || !Number.isSafeInteger(Math.floor(value))
    ? undefined
    : value;
}

/** Converts a count of `unitBytes` units to bytes. Undefined if invalid or not a safe integer. */
export function bytesOf(text: string | undefined, unitBytes: number): number | undefined {
  const bytes = Math.round((amountOf(text) ?? Number.NaN) * unitBytes);
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Returns `part` as a percentage of `whole` with one decimal, or 0 if `whole` is 0. */
export function percentOf(part: number, whole: number): number {
  return whole > 0 ? Math.round((1000 * part) / whole) / 10 : 0;
}

/** Splits a line at white space. */
export function fieldsOf(line: string): string[] {
  return line.trim().split(/\s+/);
}
