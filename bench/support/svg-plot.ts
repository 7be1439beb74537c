/** Renders benchmark results as SVG line charts. */

export interface Series {
  readonly name: string;
  readonly points: readonly (readonly [x: number, y: number])[];
  /** True for theoretical values, which are drawn dashed. */
  readonly isExpectation?: boolean;
}

export interface Plot {
  readonly title: string;
  readonly xLabel: string;
  readonly yLabel: string;
  /** Use `log` for node counts and `linear` for loss rates. */
  readonly xScale: 'log' | 'linear';
  readonly series: readonly Series[];
}

const width = 640;
const height = 400;
const margin = { left: 64, right: 24, top: 40, bottom: 96 };
/**
 * Legible on light and dark backgrounds. Dashes and labels distinguish the series without colour.
 */
const colours = ['#1f6feb', '#bf4b00', '#1a7f37', '#8250df'];
const yTicks = 5;

/** Returns a line chart as an SVG document. */
export function svgPlot({ title, xLabel, yLabel, xScale, series }: Plot): string {
  const xs = [...new Set(series.flatMap(({ points }) => points.map(([x]) => x)))].toSorted(
    (a, b) => a - b,
  );
  const yMax = niceMax(Math.max(...series.flatMap(({ points }) => points.map(([, y]) => y))));
  const scale = xScale === 'log' ? Math.log : (x: number) => x;
  const first = xs[0] ?? 0;
  const last = xs.at(-1) ?? 1;
  const x = (value: number) =>
    margin.left +
    ((scale(value) - scale(first)) / (scale(last) - scale(first))) *
      (width - margin.left - margin.right);
  const y = (value: number) =>
    height - margin.bottom - (value / yMax) * (height - margin.top - margin.bottom);
  const elements = [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="${width}" height="${height}" fill="#ffffff"/>`,
    text(width / 2, 22, title, 'middle', 15),
    text((margin.left + width) / 2, height - margin.bottom + 36, xLabel, 'middle'),
    text(12, margin.top - 10, yLabel, 'start'),
  ];
  for (const value of xs) {
    elements.push(text(x(value), height - margin.bottom + 18, String(value), 'middle'));
  }
  for (let tick = 0; tick <= yTicks; tick++) {
    const value = (yMax * tick) / yTicks;
    elements.push(
      `<line x1="${margin.left}" x2="${width - margin.right}" y1="${y(value)}" y2="${y(value)}" stroke="#d0d7de"/>`,
      text(margin.left - 8, y(value) + 4, String(Number(value.toPrecision(3))), 'end'),
    );
  }
  for (const [index, one] of series.entries()) {
    const colour = colours[index % colours.length] ?? '#000000';
    const dashes = one.isExpectation === true ? ' stroke-dasharray="5 4"' : '';
    const path = one.points.map(([a, b]) => `${x(a).toFixed(1)},${y(b).toFixed(1)}`).join(' ');
    const legendY = height - margin.bottom + 56 + 18 * (index >> 1);
    const legendX = margin.left + (index % 2) * 290;
    elements.push(
      `<polyline points="${path}" fill="none" stroke="${colour}" stroke-width="2"${dashes}/>`,
      `<line x1="${legendX}" x2="${legendX + 24}" y1="${legendY - 4}" y2="${legendY - 4}" stroke="${colour}" stroke-width="2"${dashes}/>`,
      text(legendX + 30, legendY, one.name, 'start'),
    );
  }
  return `${elements.join('\n')}\n</svg>\n`;
}

function text(x: number, y: number, content: string, anchor: string, size = 12): string {
  const escaped = content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
  return `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}" text-anchor="${anchor}" font-size="${size}" fill="#24292f">${escaped}</text>`;
}

/** Rounds up to the next value in the series 1, 2, 5, 10, 20 … */
function niceMax(value: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(value, 1e-9)));
  return ([1, 2, 5, 10].find((step) => step * power >= value) ?? 10) * power;
}
