/** The Usage page: CPU-hours, GPU-hours and energy by account, node or day. */

import type { UsageReportView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useLive } from '../../api/live.ts';
import { query as parameters, setQuery } from '../../api/location.ts';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { type FieldValue, SelectField } from '../../components/form.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { ownerName, sanitise, size } from '../../model/format.ts';

type Row = UsageReportView['rows'][number];

const pollMs = 15_000;
const groupings = ['account', 'node', 'day'] as const;
const titles = { account: 'Account', node: 'Node', day: 'Day (UTC)' };
const periods = [
  ['1', 'Today'],
  ['7', 'Last 7 days'],
  ['30', 'Last 30 days'],
  ['365', 'Last 365 days'],
] as const;
const measures = [
  ['cpu_hours', 'CPU-hours reserved'],
  ['cpu_used_hours', 'CPU-hours used'],
  ['gpu_hours', 'GPU-hours'],
  ['gpu_used_hours', 'GPU-hours used'],
  ['energy_kwh', 'Energy (kWh)'],
] as const;

const inUrl = (name: string, initial: string): FieldValue => ({
  get value() {
    return parameters.value.get(name) ?? initial;
  },
  set value(text) {
    setQuery({ [name]: text });
  },
});

export function Usage() {
  const grouping = inUrl('by', 'account');
  const days = inUrl('days', '30');
  const query = {
    by: groupings.find((one) => one === grouping.value) ?? 'account',
    days: Number(periods.find(([one]) => one === days.value)?.[0] ?? 30),
  };
  const load = (signal: AbortSignal) => request('GET /usage', query, { signal });
  const { data, error } = useLive(`usage ${query.by} ${query.days}`, load, pollMs);
  return (
    <main class="usage">
      <div class="title">
        <h1>Usage</h1>
      </div>
      <div class="usage-filters">
        <SelectField
          label="Group by"
          value={grouping}
          options={groupings.map((one) => [one, titles[one]] as const)}
        />
        <SelectField label="Period" value={days} options={periods} />
      </div>
      {data.value === null ? (
        <LoadingOrError error={error.value} />
      ) : (
        <BarChart report={data.value} />
      )}
      <p class="muted">
        Reserved hours include the time in which a task is prepared and its results are stored.
        Energy covers only the GPUs and CPUs that report their power.
      </p>
    </main>
  );
}

const figure = (value: number) => value.toFixed(value < 10 ? 3 : 1);

/** A table with one bar chart for each measure. */
function BarChart({ report: { by, rows } }: { readonly report: UsageReportView }) {
  const nameOf = ({ name }: Row) =>
    name === null ? 'No task' : by === 'account' ? ownerName(name) : sanitise(name);
  const bars = measures.map(([key, title]) => {
    // Reserved and used hours share a scale, so that their bars can be compared.
    const valueOf = (row: Row) =>
      key.startsWith('cpu')
        ? Math.max(row.cpu_hours, row.cpu_used_hours)
        : (row[key === 'gpu_used_hours' ? 'gpu_hours' : key] ?? 0);
    const largest = Math.max(...rows.map(valueOf)) || 1;
    const cell = ({ [key]: value }: Row) =>
      value === null ? (
        '–'
      ) : (
        <span class="usage-bar">
          <meter value={value} max={largest} aria-hidden="true" />
          {figure(value)}
        </span>
      );
    const measured = rows.flatMap((row) => row[key] ?? []);
    const total =
      measured.length === 0 ? '–' : figure(measured.reduce((sum, value) => sum + value));
    return { title, cell, total };
  });
  const peak = { title: 'GPU memory peak', cell: (row: Row) => size(row.gpu_memory_peak_bytes) };
  const peaks = rows.some((row) => row.gpu_memory_peak_bytes !== null) ? [peak] : [];
  return (
    <PlainTable
      label="Usage"
      columns={[{ title: titles[by], cell: nameOf, total: 'Total' }, ...bars, ...peaks]}
      rows={rows}
      keyOf={({ name }) => name ?? ''}
      empty={
        <Empty title="No usage in this period">
          <p>Usage appears here as soon as a task or service runs.</p>
        </Empty>
      }
    />
  );
}
