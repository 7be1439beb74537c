/**
 * A wrapper around uPlot. It is a separate module so that the library is loaded only when a chart
 * is shown.
 */
import UPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';

/**
 * The time span of a chart. It matches the 15 minutes for which nodes retain metrics at full
 * resolution.
 */
const windowSeconds = 15 * 60;

export interface ChartLine {
  readonly label: string;
  /** Null marks a missing sample. */
  readonly values: readonly (number | null)[];
}

export interface PlotOptions {
  readonly names: readonly { readonly label: string; readonly token: string }[];
  readonly max: number | undefined;
  readonly format: (value: number) => string;
  readonly height: number;
}

/** Draws a chart in an element and resizes it with the element. */
export function plot(
  container: HTMLElement,
  { names, max, format, height }: PlotOptions,
): {
  update(atMs: readonly number[], lines: readonly ChartLine[]): void;
  destroy(): void;
} {
  // A canvas cannot use CSS custom properties, so resolve each colour through the computed style.
  const color = (token: string) => {
    container.style.color = `var(${token})`;
    return getComputedStyle(container).color;
  };
  const axis = {
    stroke: color('--muted'),
    grid: { stroke: color('--border'), width: 1 },
    size: 28,
  };
  const chart = new UPlot(
    {
      width: Math.max(120, container.clientWidth),
      height,
      legend: { show: false },
      cursor: { y: false },
      scales: {
        // Always span the full window, so that charts are comparable even when there is little
        // data.
        x: { range: (_chart, _first, last) => [last - windowSeconds, last] },
        y: { range: (_chart, _low, high) => [0, max ?? Math.max(1, high * 1.1)] },
      },
      axes: [
        { ...axis, values: (_chart, ticks) => ticks.map(formatTime) },
        { ...axis, size: 80, values: (_chart, ticks) => ticks.map(format) },
      ],
      series: [
        {},
        ...names.map(({ label, token }) => ({ label, stroke: color(token), width: 1.5 })),
      ],
    },
    [[], ...names.map(() => [])],
    container,
  );
  const resizeObserver = new ResizeObserver(() => {
    chart.setSize({ width: Math.max(120, container.clientWidth), height });
  });
  resizeObserver.observe(container);
  return {
    update: (atMs, lines) => {
      chart.setData([atMs.map((at) => at / 1000), ...lines.map(({ values }) => [...values])]);
    },
    destroy: () => {
      resizeObserver.disconnect();
      chart.destroy();
    },
  };
}

function formatTime(seconds: number): string {
  return new Date(seconds * 1000).toLocaleTimeString([], {
    hour: '2-digit',
    minute: '2-digit',
    hour12: false,
  });
}
