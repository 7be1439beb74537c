/** Small readers of the kernel's text files. All of them are total: what is not as expected is undefined. */

/** Longest name of a model, device or tool that is passed on. */
const nameLengthMax = 128;

/** The first line, trimmed and bounded; undefined when there is nothing in it. */
export function nameOf(text: string | undefined): string | undefined {
  // A device tree's strings end with NUL.
  const line = text
    ?.split(/[\n\0]/, 1)[0]
    ?.trim()
    .slice(0, nameLengthMax);
  return line === undefined || line === '' ? undefined : line;
}

/** The whole text as one finite number; undefined when it is none (`N/A`, `[Not Supported]`, empty). */
export function numberOf(text: string | undefined): number | undefined {
  const trimmed = text?.trim() ?? '';
  if (!/^-?\d{1,20}(\.\d{1,20})?$/.test(trimmed)) return undefined;
  return Number(trimmed);
}

/** The same, and not negative: sysfs says -1 for what it does not know. */
export function amountOf(text: string | undefined): number | undefined {
  const value = numberOf(text);
  return value === undefined || value < 0 || !Number.isSafeInteger(Math.floor(value))
    ? undefined
    : value;
}

/** An amount of so many bytes each; undefined when it is none, or more than numbers can count. */
export function bytesOf(text: string | undefined, unitBytes: number): number | undefined {
  const bytes = Math.round((amountOf(text) ?? Number.NaN) * unitBytes);
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** `part` of `whole` in percent with one decimal; 0 of nothing. */
export function percentOf(part: number, whole: number): number {
  return whole > 0 ? Math.round((1000 * part) / whole) / 10 : 0;
}

/** The fields of a whitespace-separated line. */
export function fieldsOf(line: string): string[] {
  return line.trim().split(/\s+/);
}

/** `name: value` or `NAME=value` lines as a map; the first of equal names counts. */
export function pairsOf(text: string, separator: ':' | '='): ReadonlyMap<string, string> {
  const pairs = new Map<string, string>();
  for (const line of text.split('\n')) {
    const at = line.indexOf(separator);
    if (at <= 0) continue;
    const name = line.slice(0, at).trim();
    if (!pairs.has(name)) pairs.set(name, line.slice(at + 1).trim());
  }
  return pairs;
}
