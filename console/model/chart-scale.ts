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

type Values = readonly (number | null)[];

/**
 * Replaces the samples in each step with their mean, so that a dense series does not turn into a solid band.
 * Steps are aligned to fixed times, so that a chart scrolls without changing its shape.
 */
export function averaged(atMs: readonly number[], series: readonly Values[], stepMs: number) {
  const steps = [
    ...Map.groupBy(atMs.keys(), (at) => Math.floor((atMs[at] ?? 0) / stepMs)).values(),
  ];
  const meanOf = (values: Values) => (step: readonly number[]) => {
    const measured = step.flatMap((at) => values[at] ?? []);
    return measured.length === 0 ? null : measured.reduce((sum, it) => sum + it) / measured.length;
  };
  return {
    atMs: steps.map((step) => atMs[step.at(-1) ?? 0] ?? 0),
    series: series.map((values) => steps.map(meanOf(values))),
  };
}
