/** Of an even count the upper one; of none NaN. */
export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
}

/** What rounds in turns with a peer have shown: `0.56 (0.48–0.61)`, their median and range. */
export function spread(ratios: readonly number[]): string {
  const least = Math.min(...ratios);
  const most = Math.max(...ratios);
  return `${median(ratios).toFixed(2)} (${least.toFixed(2)}–${most.toFixed(2)})`;
}
