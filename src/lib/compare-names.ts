/** Natural sort order for names. */

/**
 * Compares names in natural order: `pi-9` before `pi-10`. Avoids `Intl`, whose tables add 3 MB to
 * every process that uses it.
 */
export function compareNames(one: string, other: string): number {
  if (one === other) return 0;
  let differsAt = 0;
  while (differsAt < one.length && one[differsAt] === other[differsAt]) differsAt++;
  let numberAt = differsAt;
  while (numberAt > 0 && isDigit(one, numberAt - 1)) numberAt--;
  return compareNumbers(one, other, numberAt) || (one < other ? -1 : 1);
}

/**
 * Compares the numbers that start at `from`. Returns 0 if they are equal or either text has none
 * there.
 */
function compareNumbers(one: string, other: string, from: number): number {
  const digits = digitsFrom(one, from);
  const otherDigits = digitsFrom(other, from);
  if (digits === '' || otherDigits === '' || digits === otherDigits) return 0;
  return digits.length - otherDigits.length || (digits < otherDigits ? -1 : 1);
}

/** Returns the digits at `from` without leading zeros, keeping at least one digit. */
function digitsFrom(text: string, from: number): string {
  let start = from;
  while (text[start] === '0' && isDigit(text, start + 1)) start++;
  let end = start;
  while (isDigit(text, end)) end++;
  return text.slice(start, end);
}

function isDigit(text: string, at: number): boolean {
  const code = text.charCodeAt(at);
  return code >= 48 && code <= 57;
}
