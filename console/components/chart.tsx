/** Time-series charts and sparklines. */
import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { isLight } from '../api/theme.ts';
import { currentValue } from '../model/current-value.ts';
import { byteRate, celsius, percent, size, timestamp } from '../model/format.ts';
import { sparklinePath } from '../model/sparkline.ts';
import type { ChartLine, ChartPoint, ChartTimes, ChartUnit, Plot } from './plot.ts';
import './chart.css';

export const chartUnits = {
  /** Up to 100 %. */
  percentage: { format: percent, max: 100 },
  /** 100 % is one core. */
  cores: { format: percent },
  bytes: { format: size, isBinary: true },
  rate: { format: byteRate, isBinary: true },
  temperature: { format: celsius },
} as const satisfies Record<string, ChartUnit>;

/** Number of `--series-N` colours in chart.css. Further lines repeat them, dashed. */
const colorCount = 8;

/**
 * A time-series line chart. Its legend shows the latest values, or those under the pointer. The chart
 * library is loaded lazily.
 */
export function Chart({
  title,
  times,
  lines,
  unit,
}: {
  readonly title: string;
  readonly times: ChartTimes;
  readonly lines: readonly ChartLine[];
  readonly unit: ChartUnit;
}) {
  const container = useRef<HTMLDivElement>(null);
  const chart = useSignal<Plot | null>(null);
  const point = useSignal<ChartPoint | null>(null);
  const styles = lines.map((_, index) => ({
    token: `--series-${index % colorCount}`,
    isDashed: index >= colorCount,
  }));
  useEffect(() => {
    let isUnmounted = false;
    const onHover = (hovered: ChartPoint | null) => {
      point.value = hovered;
    };
    void import('./plot.ts').then(({ plot }) => {
      if (isUnmounted || container.current === null) return;
      chart.value = plot(container.current, { unit, styles, onHover });
    });
    return () => {
      isUnmounted = true;
      chart.value?.destroy();
      chart.value = null;
    };
  }, [isLight.value, lines.length]);
  useEffect(() => chart.peek()?.update(times, lines), [chart.value, times, lines]);
  const hovered = point.value;
  return (
    <figure class="chart">
      <figcaption>
        {title}{' '}
        {hovered === null ? null : <span class="muted">{timestamp(hovered.atMs, Date.now())}</span>}
      </figcaption>
      <div ref={container} class="plot" role="img" aria-label={`Line chart: ${title}`} />
      <ul class="chart-legend">
        {lines.map(({ label, values, sampledAtMs = times.atMs }, index) => {
          const value =
            (hovered ? hovered.values[index] : currentValue(values, sampledAtMs, times)) ?? null;
          return (
            <li key={label}>
              <span
                class={`swatch series-${index % colorCount}${index < colorCount ? '' : ' dashed'}`}
              />
              {label} <b>{value === null ? '–' : unit.format(value)}</b>
            </li>
          );
        })}
      </ul>
    </figure>
  );
}

const width = 80;
const height = 16;

/** A sparkline of a percentage over the last 15 minutes. */
export function Sparkline({
  label,
  values,
}: {
  readonly label: string;
  readonly values: readonly (number | null)[];
}) {
  const measured = values.filter((value) => value !== null);
  if (measured.length === 0) return <>–</>;
  const peak = Math.max(...measured);
  return (
    <svg
      class="sparkline"
      viewBox={`0 -1 ${width} ${height + 2}`}
      width={width}
      height={height + 2}
      role="img"
      aria-label={`${label}, last 15 minutes: now ${measured.at(-1)} %, peak ${peak} %`}
    >
      <path class="baseline" d={`M0 ${height}H${width}`} />
      <path d={sparklinePath(values, { width, height, max: 100 })} />
    </svg>
  );
}
