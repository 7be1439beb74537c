/** Geometry for sparklines. */

/**
 * Returns the SVG path of a sparkline in a `width` × `height` box, scaled from 0 to `max`. Null
 * values leave a gap, and an isolated point is drawn as a short dash.
 */
export function sparklinePath(
  values: readonly (number | null)[],
  { width, height, max }: { readonly width: number; readonly height: number; readonly max: number },
): string {
  const stepX = width / Math.max(1, values.length - 1);
  let path = '';
  let isDrawing = false;
  for (const [index, value] of values.entries()) {
    if (value === null) {
      isDrawing = false;
      continue;
    }
    const fraction = Math.min(1, Math.max(0, value / max));
    const x = round(index * stepX);
    const y = round(height - fraction * height);
    path += isDrawing ? `L${x} ${y}` : `M${x} ${y}h0.5`;
    isDrawing = true;
  }
  return path;
}

function round(value: number): number {
  return Math.round(value * 10) / 10;
}
