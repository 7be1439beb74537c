/** Puts series that were sampled at different times on one time axis. */

export interface Series {
  readonly label: string;
  /** Ascending, in ms since the Unix epoch. */
  readonly atMs: readonly number[];
  readonly values: readonly (number | null)[];
}

/** Each line keeps its last value until its next sample, but for at most `gapMs`. */
export function alignSeries(all: readonly Series[], gapMs: number) {
  const atMs = [...new Set(all.flatMap((series) => series.atMs))].toSorted((a, b) => a - b);
  const lines = all.map((series) => {
    let last = -1;
    const values = atMs.map((time) => {
      while ((series.atMs[last + 1] ?? Infinity) <= time) last += 1;
      return time - (series.atMs[last] ?? -Infinity) <= gapMs
        ? (series.values[last] ?? null)
        : null;
    });
    return { label: series.label, values, sampledAtMs: series.atMs };
  });
  return { lines, times: { atMs, fromMs: atMs[0] ?? 0, toMs: atMs.at(-1) ?? 0, gapMs } };
}
