/**
 * Sorts names as people count: `pi-9` before `pi-10`. Not by Intl, whose tables take 3 MB of every
 * process that sorts once.
 */
export function compareNames(one: string, other: string): number {
  if (one === other) return 0;
  let differsAt = 0;
  while (differsAt < one.length && one[differsAt] === other[differsAt]) differsAt++;
  let numberAt = differsAt;
  while (numberAt > 0 && isDigit(one, numberAt - 1)) numberAt--;
  return compareNumbers(one, other, numberAt) || (one < other ? -1 : 1);
}

/** 0 where not both have digits there, or just the same number. */
function compareNumbers(one: string, other: string, from: number): number {
  const digits = digitsFrom(one, from);
  const otherDigits = digitsFrom(other, from);
  if (digits === '' || otherDigits === '' || digits === otherDigits) return 0;
  return digits.length - otherDigits.length || (digits < otherDigits ? -1 : 1);
}

/** Without leading zeros, but never without any digit. */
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

/** As in commander, which does the same for commands and flags. */
const distanceMax = 3;
const likenessMin = 0.4;
const textLengthMax = 64;

/**
 * Edits (insert, delete, replace, swap of neighbours) that turn one text into the other; more than there may
 * be: too many. Texts and lists come from anybody, so only what is as near as that is looked at.
 */
function editDistance(from: string, to: string): number {
  const tooMany = distanceMax + 1;
  if (Math.abs(from.length - to.length) > distanceMax) return tooMany;
  // Each row is one longer than the text, and stays `tooMany` beside what is looked at.
  let before = rowOf(to);
  let last = rowOf(to);
  for (let column = 0; column <= distanceMax && column <= to.length; column++)
    last[column] = column;
  for (let row = 1; row <= from.length; row++) {
    const line = rowOf(to);
    let least = tooMany;
    const end = Math.min(to.length, row + distanceMax);
    for (let column = Math.max(0, row - distanceMax); column <= end; column++) {
      const cost = column === 0 ? row : costAt(from, to, row, column, { before, last, line });
      line[column] = Math.min(cost, tooMany);
      least = Math.min(least, cost);
    }
    if (least >= tooMany) return tooMany;
    [before, last] = [last, line];
  }
  return last[to.length] ?? tooMany;
}

function rowOf(text: string): Uint8Array {
  return new Uint8Array(text.length + 1).fill(distanceMax + 1);
}

/** @param rows the two before, and the one that is being filled */
function costAt(
  from: string,
  to: string,
  row: number,
  column: number,
  { before, last, line }: Readonly<Record<'before' | 'last' | 'line', Uint8Array>>,
): number {
  const at = (numbers: Uint8Array, place: number) => numbers[place] ?? distanceMax + 1;
  const own = from[row - 1];
  const other = to[column - 1];
  const replaced = at(last, column - 1) + (own === other ? 0 : 1);
  const isSwap = row > 1 && column > 1 && own === to[column - 2] && from[row - 2] === other;
  const swapped = isSwap ? at(before, column - 2) + 1 : replaced;
  return Math.min(replaced, swapped, at(last, column) + 1, at(line, column - 1) + 1);
}

/**
 * The candidate that was probably meant: at most 3 edits away and more than 40 % alike, case ignored.
 * Texts over 64 characters are like nothing.
 */
export function mostSimilar(text: string, candidates: readonly string[]): string | undefined {
  let best: string | undefined;
  let bestDistance = distanceMax + 1;
  for (const candidate of candidates) {
    const length = Math.max(text.length, candidate.length);
    if (length > textLengthMax) continue;
    const distance = editDistance(text.toLowerCase(), candidate.toLowerCase());
    if (distance >= bestDistance || (length - distance) / length <= likenessMin) continue;
    best = candidate;
    bestDistance = distance;
  }
  return best;
}

/** What to tell somebody whose word is none of these: the one that was probably meant, or something else. */
export function suggestionFor(text: string, all: readonly string[], otherwise: string): string {
  const similar = mostSimilar(text, all);
  return similar === undefined ? otherwise : `did you mean ${similar}?`;
}
