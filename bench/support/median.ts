/** Summary statistics for benchmark output. */

/** Returns the median: the upper middle value for an even count, and NaN for an empty list. */
export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
}

/** Formats the median and range of per-round ratios, such as `0.56 (0.48–0.61)`. */
export function spread(ratios: readonly number[]): string {
  const min = Math.min(...ratios);
  const max = Math.max(...ratios);
  return `${median(ratios).toFixed(2)} (${min.toFixed(2)}–${max.toFixed(2)})`;
}
