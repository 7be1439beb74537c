/**
 * A wrapper around uPlot. It is a separate module so that the library is loaded only when a chart
 * is shown.
 */
import UPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { roundTicks, withGaps } from '../model/chart-scale.ts';

export interface ChartLine {
  readonly label: string;
  /** Null marks a missing sample. */
  readonly values: readonly (number | null)[];
}

/** The samples of a chart and its x-axis. Times are in ms since the Unix epoch. */
export interface ChartTimes {
  readonly atMs: readonly number[];
  readonly fromMs: number;
  readonly toMs: number;
  /** Samples that are further apart than this are not connected. */
  readonly gapMs: number;
}

export interface ChartUnit {
  readonly format: (value: number) => string;
  /** Maximum of the y-axis; by default it is fitted to the data. */
  readonly max?: number;
  readonly isBinary?: boolean;
}

interface PlotOptions {
  readonly unit: ChartUnit;
  /** The CSS custom property for the colour of each line, and whether the line is dashed. */
  readonly styles: readonly { readonly token: string; readonly isDashed: boolean }[];
  /** Receives the time of the sample under the pointer, or null when the pointer leaves. */
  readonly onHover: (atMs: number | null) => void;
}

export interface Plot {
  update(times: ChartTimes, lines: readonly ChartLine[]): void;
  destroy(): void;
}

const height = 140;

/** Draws a chart in an element and resizes it with the element. */
export function plot(container: HTMLElement, { unit, styles, onHover }: PlotOptions): Plot {
  // A canvas cannot use CSS custom properties, so resolve each colour through the computed style.
  const color = (token: string) => {
    container.style.color = `var(${token})`;
    return getComputedStyle(container).color;
  };
  const width = () => Math.max(120, container.clientWidth);
  const grid = { stroke: color('--border'), width: 1 };
  const axis = { stroke: color('--muted'), grid, ticks: { show: false } };
  let span: [number, number] = [0, 1];
  let ticks = [0, 1];
  const chart = new UPlot(
    {
      width: width(),
      height,
      ms: 1,
      legend: { show: false },
      cursor: { y: false, drag: { x: false } },
      hooks: { setCursor: [({ cursor, data }) => onHover(data[0][cursor.idx ?? -1] ?? null)] },
      scales: { x: { range: () => span }, y: { range: () => [0, ticks.at(-1) ?? 1] } },
      axes: [
        {
          ...axis,
          size: 28,
          space: 64,
          values: (_chart, all, _axis, _space, stepMs) => all.map((at) => timeLabel(at, stepMs)),
        },
        { ...axis, size: 72, splits: () => ticks, values: (_chart, all) => all.map(unit.format) },
      ],
      series: [
        {},
        ...styles.map(({ token, isDashed }) => ({
          stroke: color(token),
          width: 1.5,
          dash: isDashed ? [5, 3] : [],
          points: { size: 4, fill: color(token) },
        })),
      ],
    },
    [[], ...styles.map(() => [])],
    container,
  );
  const resizeObserver = new ResizeObserver(() => chart.setSize({ width: width(), height }));
  resizeObserver.observe(container);
  return {
    update({ atMs, fromMs, toMs, gapMs }, lines) {
      const series = lines.map(({ values }) => values);
      const high = series.flat().reduce<number>((most, value) => Math.max(most, value ?? 0), 0);
      span = [fromMs, toMs];
      ticks = roundTicks(unit.max ?? high, unit.isBinary ?? false);
      chart.setData(withGaps(atMs, series, gapMs));
    },
    destroy() {
      resizeObserver.disconnect();
      chart.destroy();
    },
  };
}

/** Formats a tick with the precision that the distance between ticks requires. */
function timeLabel(atMs: number, stepMs: number): string {
  const date = new Date(atMs);
  if (stepMs >= 86_400_000) return date.toLocaleDateString([], { month: 'short', day: 'numeric' });
  const seconds = stepMs < 60_000 ? { second: '2-digit' as const } : {};
  return date.toLocaleTimeString([], {
    hour: '2-digit',
    minute: '2-digit',
    hourCycle: 'h23',
    ...seconds,
  });
}
