/**
 * A wrapper around uPlot. It is a separate module so that the library is loaded only when a chart
 * is shown.
 */

import UPlot from 'uplot';
import { dayAndMonth, hourAndMinute, timeOfDay } from '../model/format.ts';
import 'uplot/dist/uPlot.min.css';
import { averaged, roundTicks, withGaps } from '../model/chart-scale.ts';

export interface ChartLine {
  readonly label: string;
  /** Null marks a missing sample. */
  readonly values: readonly (number | null)[];
  /** When the line was measured, if that differs from the chart's times. */
  readonly sampledAtMs?: readonly number[];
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

/** The value of each line at one time. */
export interface ChartPoint {
  readonly atMs: number;
  readonly values: readonly (number | null | undefined)[];
}

interface PlotOptions {
  readonly unit: ChartUnit;
  /** The CSS custom property for the colour of each line, and whether the line is dashed. */
  readonly styles: readonly { readonly token: string; readonly isDashed: boolean }[];
  /** Receives the point under the cursor, or null when the cursor leaves. */
  readonly onHover: (point: ChartPoint | null) => void;
}

export interface Plot {
  update(times: ChartTimes, lines: readonly ChartLine[]): void;
  destroy(): void;
}

/** The width of one averaged point. */
const pointPx = 4;
const yAxisPx = 72;

/** Draws a chart that fills an element. All charts of a page share one cursor. */
export function plot(container: HTMLElement, { unit, styles, onHover }: PlotOptions): Plot {
  // A canvas cannot use CSS custom properties, so resolve each colour through the computed style.
  const color = (token: string) => {
    container.style.color = `var(${token})`;
    return getComputedStyle(container).color;
  };
  const size = () => ({
    width: Math.max(120, container.clientWidth),
    height: container.clientHeight,
  });
  const grid = { stroke: color('--border'), width: 1 };
  const axis = { stroke: color('--muted'), grid, ticks: { show: false } };
  let span: [number, number] = [0, 1];
  let ticks = [0, 1];
  const chart = new UPlot(
    {
      ...size(),
      ms: 1,
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, sync: { key: 'page' } },
      hooks: {
        setCursor: [
          ({ cursor: { idx }, data: [times, ...series] }) => {
            const atMs = times[idx ?? -1];
            const values = series.map((each) => each[idx ?? -1]);
            onHover(atMs === undefined ? null : { atMs, values });
          },
        ],
      },
      scales: { x: { range: () => span }, y: { range: () => [0, ticks.at(-1) ?? 1] } },
      axes: [
        {
          ...axis,
          size: 28,
          space: 64,
          values: (_chart, all, _axis, _space, stepMs) => all.map((at) => timeLabel(at, stepMs)),
        },
        {
          ...axis,
          size: yAxisPx,
          splits: () => ticks,
          values: (_chart, all) => all.map(unit.format),
        },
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
  let latest: Parameters<Plot['update']> | undefined;
  const draw = ({ atMs, fromMs, toMs, gapMs }: ChartTimes, lines: readonly ChartLine[]) => {
    const stepMs = Math.max(1, ((toMs - fromMs) * pointPx) / (size().width - yAxisPx));
    const means = averaged(
      atMs,
      lines.map(({ values }) => values),
      stepMs,
    );
    const high = means.series.flat().reduce<number>((most, value) => Math.max(most, value ?? 0), 0);
    span = [fromMs, toMs];
    ticks = roundTicks(unit.max ?? high, unit.isBinary ?? false);
    chart.setData(withGaps(means.atMs, means.series, gapMs + stepMs));
  };
  const resizeObserver = new ResizeObserver(() => {
    chart.setSize(size());
    if (latest) draw(...latest);
  });
  resizeObserver.observe(container);
  return {
    update(...data) {
      latest = data;
      draw(...data);
    },
    destroy() {
      resizeObserver.disconnect();
      chart.destroy();
    },
  };
}

/** Formats a tick with the precision that the distance between ticks requires. */
function timeLabel(atMs: number, stepMs: number): string {
  if (stepMs >= 86_400_000) return dayAndMonth(atMs);
  return stepMs < 60_000 ? timeOfDay(atMs) : hourAndMinute(atMs);
}
