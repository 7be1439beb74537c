/** Chooses the value that a chart's legend shows for a line. */

/**
 * Returns the line's last value, or null if that is too old to stand for the present, as for an offline node.
 * @param sampled The times at which the line was measured, which may be fewer than its values.
 */
export function currentValue(
  values: readonly (number | null)[],
  sampled: readonly number[],
  { toMs, gapMs }: { readonly toMs: number; readonly gapMs: number },
): number | null {
  const lastMs = sampled.at(-1) ?? -Infinity;
  // A mean is dated at the start of its interval.
  const stepMs = Math.min(gapMs, lastMs - (sampled.at(-2) ?? lastMs));
  return toMs - lastMs <= gapMs + stepMs ? (values.findLast((it) => it !== null) ?? null) : null;
}
