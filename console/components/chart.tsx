/** Time-series charts and sparklines. */
import { useEffect, useRef } from 'preact/hooks';
import { isLight } from '../api/theme.ts';
import { sparklinePath } from '../model/sparkline.ts';
import type { ChartLine } from './plot.ts';

const chartHeight = 110;
/** CSS custom properties for the series colours, in series order. */
const colors = ['--accent', '--success'] as const;

/** A time-series line chart. The chart library is loaded lazily. */
export function Chart({
  title,
  atMs,
  lines,
  max,
  format,
}: {
  readonly title: string;
  readonly atMs: readonly number[];
  readonly lines: readonly ChartLine[];
  /** Maximum of the y-axis; by default it is fitted to the data. */
  readonly max?: number;
  readonly format: (value: number) => string;
}) {
  const container = useRef<HTMLDivElement>(null);
  const update = useRef<((atMs: readonly number[], lines: readonly ChartLine[]) => void) | null>(
    null,
  );
  useEffect(() => {
    let destroy = () => {};
    let isUnmounted = false;
    void import('./plot.ts').then(({ plot }) => {
      if (isUnmounted || container.current === null) return;
      const names = lines.map(({ label }, index) => ({ label, token: colors[index] ?? '--muted' }));
      const chart = plot(container.current, { names, max, format, height: chartHeight });
      update.current = chart.update;
      destroy = chart.destroy;
      chart.update(atMs, lines);
    });
    return () => {
      isUnmounted = true;
      destroy();
    };
  }, [isLight.value]);
  useEffect(() => update.current?.(atMs, lines), [atMs, lines]);
  const now = lines.map(({ label, values }) => {
    const last = values.at(-1);
    return `${label} ${last === undefined || last === null ? '–' : format(last)}`;
  });
  return (
    <figure class="chart">
      <figcaption>
        {title} <span class="muted">{now.join(' · ')}</span>
      </figcaption>
      <div
        ref={container}
        role="img"
        aria-label={`${title}, last 15 minutes; now ${now.join(', ')}`}
      />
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
