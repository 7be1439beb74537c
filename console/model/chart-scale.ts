/** Axis ticks and gaps for time-series charts. */

/** The most intervals that the y-axis is divided into. */
const intervalsMax = 4;

/**
 * Returns evenly spaced round ticks from 0 to at least `high`.
 * @param isBinary Whether the values are bytes, whose steps are powers of two, such as 512 KiB.
 */
export function roundTicks(high: number, isBinary: boolean): number[] {
  const roughStep = Math.max(high, isBinary ? 1024 : intervalsMax) / intervalsMax;
  const magnitude = 10 ** Math.floor(Math.log10(roughStep));
  const factors = magnitude < 10 ? [1, 2, 5, 10] : [1, 2, 2.5, 5, 10];
  const decimalStep = magnitude * (factors.find((one) => one * magnitude >= roughStep) ?? 10);
  const step = isBinary ? 2 ** Math.ceil(Math.log2(roughStep)) : decimalStep;
  const intervals = Math.max(1, Math.ceil(high / step));
  return Array.from({ length: intervals + 1 }, (_, index) => index * step);
}

/**
 * Inserts a null point wherever two samples are more than `gapMs` apart, so that the chart draws no line
 * across a period without data. Returns the times followed by each series.
 */
export function withGaps(
  atMs: readonly number[],
  series: readonly (readonly (number | null)[])[],
  gapMs: number,
): [number[], ...(number | null)[][]] {
  const followsGap = atMs.map((at, index) => at - (atMs[index - 1] ?? at) > gapMs);
  return [
    atMs.flatMap((at, index) => (followsGap[index] ? [at - 1, at] : [at])),
    ...series.map((values) =>
      values.flatMap((value, index) => (followsGap[index] ? [null, value] : [value])),
    ),
  ];
}
