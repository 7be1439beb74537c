/** Handlers for `muster gpus` and `muster nodes metrics`. */

import { setTimeout as delay } from 'node:timers/promises';
import type { NodeMetricsView } from '../../core/nodes/api/nodes.ts';
import type { HistoryRange } from '../../core/nodes/inventory/model/node-history.ts';
import type { AttemptLoad } from '../../domain/nodes/inventory.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { showFileSystems } from '../disks/file-systems.ts';
import { gpuListView } from '../nodes/views.ts';
import { type Fields, viewOf } from '../render/column.ts';

type Arguments = readonly string[];

const followMs = 1000;

export async function listGpus(cli: Cli, _: Arguments, { node }: { node?: string }): Promise<void> {
  const client = await cli.client();
  const gpus = await client.all('GET /gpus', { node });
  await cli.showList(gpuListView, gpus, 'no GPUs detected on any node');
}

export async function showMetrics(
  cli: Cli,
  [name = '']: Arguments,
  { follow, range }: { follow?: boolean; range?: HistoryRange },
): Promise<void> {
  const read = () => cli.request('GET /nodes/:id/metrics', { id: name, ...(range && { range }) });
  const first = await read();
  if (follow) return followMetrics(cli, read);
  if (cli.format === 'json') {
    return cli.writeJson(first);
  }
  await cli.showList(metricListView, metricRows(first), 'no metrics collected yet');
  if (cli.format !== 'table' || cli.quiet) return;
  await showFileSystems(cli, [
    { node: first.node, file_systems: first.metrics.file_systems ?? [] },
  ]);
  if (first.loads.length === 0) return;
  await cli.out.write('\n');
  await cli.showList(loadListView, first.loads, '');
}

/** Prints a line every second until interrupted or the output is closed. */
async function followMetrics(cli: Cli, read: () => Promise<NodeMetricsView>): Promise<void> {
  const isText = cli.format === 'table';
  if (isText) await cli.out.write(`${followHeader}\n`);
  for (;;) {
    const view = await read();
    const line = isText ? followLine(view) : JSON.stringify({ ...view.metrics, node: view.node });
    await cli.out.write(`${line}\n`);
    await delay(followMs);
  }
}

/** Summary of one metric series. */
interface MetricRow {
  readonly name: string;
  readonly now: number | null;
  readonly least: number;
  readonly mean: number;
  readonly most: number;
}

const percent = (value: number | undefined) =>
  value === undefined ? '-' : `${value.toFixed(1)} %`;
const size = (value: number | undefined) => (value === undefined ? '-' : formatSize(value));

/** Summarises the requested range, or else the last 15 minutes. */
function metricRows({ recent, downsampled }: NodeMetricsView): readonly MetricRow[] {
  const latest = new Map(Object.entries(recent.series).map(([name, all]) => [name, all?.at(-1)]));
  const maxima = new Map(Object.entries((downsampled?.max ?? recent).series));
  const measured = (points: readonly (number | null)[] = []) =>
    points.filter((value) => value !== null);
  return Object.entries((downsampled?.mean ?? recent).series).flatMap(([name, points]) => {
    const samples = measured(points);
    if (samples.length === 0) return [];
    const mean = samples.reduce((sum, value) => sum + value, 0) / samples.length;
    const least = Math.min(...samples);
    const most = Math.max(...measured(maxima.get(name)));
    return [{ name, now: latest.get(name) ?? null, least, mean, most }];
  });
}

function statField(
  key: 'now' | 'least' | 'mean' | 'most',
  title: string = key,
): Fields<MetricRow>['now'] {
  return { title, text: (row) => valueText(row.name, row[key]), align: 'right' };
}

const metricListView = viewOf<MetricRow>('name', {
  name: { title: 'metric', as: nameText },
  now: statField('now'),
  least: statField('least', 'min'),
  mean: statField('mean'),
  most: statField('most', 'max'),
});

/** Resource usage of the attempts running on the node. */
const loadListView = viewOf<AttemptLoad>('task_id', {
  task_id: { title: 'task' },
  attempt: { align: 'right' },
  cpu_percent: { title: 'cpu', as: percent, align: 'right' },
  cpu_ms: [],
  output_loss: [],
  replaced_mount: [],
  failed_mount: [],
  gpu_memory_bytes: [],
  gpu_percent: [],
  memory_bytes: { title: 'memory', as: formatSize, align: 'right' },
});

/** Shortens a metric name: `network_in_bytes_per_s` becomes `network in`. */
function nameText(name: string): string {
  return name.replace(/_(bytes|percent)(_per_s)?$/, '').replaceAll('_', ' ');
}

function valueText(name: string, value: number | null): string {
  if (value === null) return '-';
  if (name.endsWith('_bytes_per_s')) return `${formatSize(value)}/s`;
  if (name.endsWith('_bytes')) return formatSize(value);
  const shown = String(Math.round(value * 10) / 10);
  if (name.endsWith('temperature')) return `${shown} °C`;
  const isPercent = /(usage|utilization|percent|battery)$|^pressure/.test(name);
  return isPercent ? `${shown} %` : shown;
}

const followColumns = [
  ['cpu', (view) => percent(view.metrics.cpu_usage)],
  ['memory', (view) => percent(view.metrics.memory_usage)],
  ['load', (view) => view.metrics.load_average?.[0]?.toFixed(2) ?? '-'],
  ['net in/s', (view) => size(view.metrics.network_in_bytes_per_s)],
  ['net out/s', (view) => size(view.metrics.network_out_bytes_per_s)],
  ['disk rd/s', (view) => size(view.metrics.disk_read_bytes_per_s)],
  ['disk wr/s', (view) => size(view.metrics.disk_write_bytes_per_s)],
  ['temp', (view) => view.metrics.temperature?.toFixed(0) ?? '-'],
  ['tasks', (view) => String(view.loads.length)],
] as const satisfies readonly (readonly [string, (view: NodeMetricsView) => string])[];

const followColumnWidth = 10;

/** Header line for `--follow`. */
const followHeader = followColumns
  .map(([title]) => title.toUpperCase().padStart(followColumnWidth))
  .join(' ');

function followLine(view: NodeMetricsView): string {
  return followColumns.map(([, text]) => text(view).padStart(followColumnWidth)).join(' ');
}
