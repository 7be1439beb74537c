/** The charts of a node's metrics, with a selectable time range. */
import type { HistoryView } from '../../../src/client/client.ts';
import {
  historyRangeNames,
  historyRanges,
  recentMs,
  storedStepMs,
} from '../../../src/core/nodes/inventory/model/node-history.ts';
import { useEndpoint } from '../../api/live.ts';
import { query, setQuery } from '../../api/location.ts';
import { Chart, chartUnits } from '../../components/chart.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import type { ChartLine, ChartUnit } from '../../components/plot.ts';

interface ChartSpec {
  readonly title: string;
  readonly unit: ChartUnit;
  /** A pattern for the names of series, and their label. `$1` is the index of a GPU. */
  readonly lines: readonly (readonly [name: RegExp, label: string])[];
}

const { percentage, rate, temperature } = chartUnits;
const charts: readonly ChartSpec[] = [
  {
    title: 'CPU and memory',
    unit: percentage,
    lines: [
      [/^cpu_usage$/, 'CPU'],
      [/^memory_usage$/, 'Memory'],
    ],
  },
  { title: 'GPU utilisation', unit: percentage, lines: [[/^gpu(\d+)_utilization$/, 'GPU $1']] },
  { title: 'GPU memory', unit: percentage, lines: [[/^gpu(\d+)_memory_usage$/, 'GPU $1']] },
  {
    title: 'Network',
    unit: rate,
    lines: [
      [/^network_in_.*/, 'Received'],
      [/^network_out_.*/, 'Sent'],
    ],
  },
  {
    title: 'Disk I/O',
    unit: rate,
    lines: [
      [/^disk_read_.*/, 'Read'],
      [/^disk_write_.*/, 'Written'],
    ],
  },
  {
    title: 'Temperature',
    unit: temperature,
    lines: [
      [/^gpu(\d+)_temperature$/, 'GPU $1'],
      [/^temperature$/, 'CPU'],
    ],
  },
];

const rangeLabels = {
  '15m': 'Last 15 minutes',
  '1h': 'Last hour',
  '6h': 'Last 6 hours',
  '24h': 'Last 24 hours',
  '7d': 'Last 7 days',
} as const;

/** Several missed heartbeats. */
const recentGapMs = 60_000;
/** Downsampled history changes slowly. */
const downsampledPollMs = 30_000;

/** The time range in the URL. Without one, the charts show the recent samples. */
export function selectedRange() {
  const range = historyRangeNames.find((name) => name === query.value.get('range'));
  return range
    ? { range, spanMs: historyRanges[range], gapMs: 1.5 * storedStepMs }
    : { range, spanMs: recentMs, gapMs: recentGapMs };
}

export function RangeHeading() {
  const { range } = selectedRange();
  return (
    <div class="chart-heading">
      <h2>Metrics</h2>
      <select
        aria-label="Time range"
        value={range ?? '15m'}
        onChange={({ currentTarget: { value } }) =>
          setQuery({ range: value === '15m' ? null : value })
        }
      >
        {Object.entries(rangeLabels).map(([name, label]) => (
          <option key={name} value={name}>
            {label}
          </option>
        ))}
      </select>
    </div>
  );
}

export function NodeCharts({ nodeId }: { readonly nodeId: string }) {
  const { range, spanMs, gapMs } = selectedRange();
  const input = { id: nodeId, ...(range && { range }) };
  const { data, error } = useEndpoint('GET /nodes/:id/metrics', input, range && downsampledPollMs);
  const metrics = data.value;
  return (
    <>
      <RangeHeading />
      {metrics === null ? (
        <LoadingOrError error={error.value} />
      ) : (
        <HistoryCharts
          history={metrics.downsampled?.mean ?? metrics.recent}
          toMs={metrics.now_ms}
          spanMs={spanMs}
          gapMs={gapMs}
        />
      )}
    </>
  );
}

function HistoryCharts({
  history,
  toMs,
  spanMs,
  gapMs,
}: {
  readonly history: HistoryView;
  readonly toMs: number;
  readonly spanMs: number;
  readonly gapMs: number;
}) {
  const atMs = history.at_ms;
  if (atMs.length === 0) return <p class="muted">No metrics in this period.</p>;
  const times = { atMs, fromMs: toMs - spanMs, toMs, gapMs };
  return (
    <div class="charts">
      {charts.map(({ title, unit, lines: patterns }) => {
        const lines = linesOf(history, patterns);
        return lines.length === 0 ? null : (
          <Chart key={title} title={title} times={times} lines={lines} unit={unit} />
        );
      })}
    </div>
  );
}

function linesOf({ series }: HistoryView, patterns: ChartSpec['lines']): ChartLine[] {
  return patterns.flatMap(([pattern, label]) =>
    Object.entries(series)
      .filter(([name]) => pattern.test(name))
      .map(([name, values = []]) => ({ label: name.replace(pattern, label), values })),
  );
}
