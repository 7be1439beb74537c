/** Finds the most similar name, for "did you mean" suggestions. */

/** The same thresholds that commander uses to suggest commands and flags. */
const distanceMax = 3;
const similarityMin = 0.4;
const textLengthMax = 64;

/**
 * Returns the edit distance (insertions, deletions, substitutions and adjacent swaps), capped at
 * `distanceMax + 1`. The input is untrusted, so only the band around the diagonal is computed.
 */
function editDistance(from: string, to: string): number {
  const tooMany = distanceMax + 1;
  if (Math.abs(from.length - to.length) > distanceMax) return tooMany;
  // Each row has `to.length + 1` cells. Cells outside the band stay at `tooMany`.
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

/** Computes one cell from the two previous rows (`before`, `last`) and the current row (`line`). */
function costAt(
  from: string,
  to: string,
  row: number,
  column: number,
  { before, last, line }: Readonly<Record<'before' | 'last' | 'line', Uint8Array>>,
): number {
  const at = (numbers: Uint8Array, index: number) => numbers[index] ?? distanceMax + 1;
  const character = from[row - 1];
  const other = to[column - 1];
  const replaced = at(last, column - 1) + (character === other ? 0 : 1);
  const isSwap = row > 1 && column > 1 && character === to[column - 2] && from[row - 2] === other;
  const swapped = isSwap ? at(before, column - 2) + 1 : replaced;
  return Math.min(replaced, swapped, at(last, column) + 1, at(line, column - 1) + 1);
}

/**
 * Returns the closest candidate that is at most 3 edits away and more than 40% similar, ignoring
 * case. Texts longer than 64 characters never match.
 */
export function mostSimilar(text: string, candidates: readonly string[]): string | undefined {
  let best: string | undefined;
  let bestDistance = distanceMax + 1;
  for (const candidate of candidates) {
    const length = Math.max(text.length, candidate.length);
    if (length > textLengthMax) continue;
    const distance = editDistance(text.toLowerCase(), candidate.toLowerCase());
    if (distance >= bestDistance || (length - distance) / length <= similarityMin) continue;
    best = candidate;
    bestDistance = distance;
  }
  return best;
}

/**
 * Returns a "did you mean" suggestion for an unknown word, or `otherwise` if nothing is similar.
 */
export function suggestionFor(text: string, all: readonly string[], otherwise: string): string {
  const similar = mostSimilar(text, all);
  return similar === undefined ? otherwise : `did you mean ${similar}?`;
}
