/** The tab of the Nodes page with one chart per metric, and one line per node. */
import { request } from '../../api/api.ts';
import { useLive } from '../../api/live.ts';
import { useNodePage } from '../../api/live-tables.ts';
import { Chart, chartUnits } from '../../components/chart.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { alignSeries } from '../../model/align-series.ts';
import { sanitise } from '../../model/format.ts';
import { SectionTabs } from '../navigation.tsx';
import { RangeHeading, selectedRange } from './node-charts.tsx';

/** More lines would repeat colours. */
const nodesMax = 8;
const refreshMs = 10_000;

/** The pattern selects series by name. Its group is the index of a GPU. */
const charts = [
  ['CPU', /^cpu_usage$/, chartUnits.percentage],
  ['Memory', /^memory_usage$/, chartUnits.percentage],
  ['GPU utilisation', /^gpu(\d+)_utilization$/, chartUnits.percentage],
  ['Network received', /^network_in_/, chartUnits.rate],
  ['Disk written', /^disk_write_/, chartUnits.rate],
  ['CPU temperature', /^temperature$/, chartUnits.temperature],
] as const;

export function CompareNodes() {
  const page = useNodePage({ sort: '-tasks', page_size: nodesMax });
  const names = (page.data?.nodes ?? []).map(({ name }) => name).toSorted();
  const { range, spanMs, gapMs } = selectedRange();
  const { data, error } = useLive(
    [range, ...names].join(' '),
    (signal) =>
      Promise.all(names.map((id) => request('GET /nodes/:id/metrics', { id, range }, { signal }))),
    refreshMs,
  );
  const toMs = data.value?.[0]?.now_ms ?? 0;
  const seriesOf = (pattern: RegExp) =>
    (data.value ?? []).flatMap(({ node, downsampled, recent }) => {
      const { at_ms: atMs, series } = downsampled?.mean ?? recent;
      return Object.entries(series).flatMap(([name, values = []]) => {
        const [match, gpu] = pattern.exec(name) ?? [];
        return match ? { label: sanitise(gpu ? `${node} GPU ${gpu}` : node), atMs, values } : [];
      });
    });
  return (
    <main>
      <div class="title">
        <h1>Nodes</h1>
        {(page.data?.totals.nodes ?? 0) > nodesMax ? (
          <span class="muted">The {nodesMax} with the most tasks</span>
        ) : null}
      </div>
      <SectionTabs />
      <RangeHeading />
      {data.value === null ? <LoadingOrError error={error.value ?? page.error} /> : null}
      <div class="charts">
        {charts.map(([title, pattern, unit]) => {
          const { lines, times } = alignSeries(seriesOf(pattern), gapMs);
          return lines.length === 0 ? null : (
            <Chart
              key={title}
              title={title}
              lines={lines}
              unit={unit}
              times={{ ...times, fromMs: toMs - spanMs, toMs }}
            />
          );
        })}
      </div>
    </main>
  );
}
