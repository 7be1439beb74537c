import { setTimeout as delay } from 'node:timers/promises';
import type { Cli } from '../../../cli/cli.ts';
import { type Fields, viewOf } from '../../../cli/render/column.ts';
import { formatSize } from '../../../lib/size.ts';
import type { NodeMetricsView } from '../../nodes/api.ts';
import { gpuListView } from '../../nodes/cli/views.ts';
import { type MetricName, metricNames } from '../model/node-history.ts';
import type { AttemptLoad } from '../model/schemas.ts';

type Arguments = readonly string[];

const followMs = 1000;

export async function listGpus(cli: Cli, _: Arguments, { node }: { node?: string }): Promise<void> {
  const client = await cli.client();
  const gpus = await client.all('GET /gpus', { node });
  await cli.showList(gpuListView, gpus, 'no node has a GPU that its system shows');
}

export async function showMetrics(
  cli: Cli,
  [name = '']: Arguments,
  { follow }: { follow?: boolean },
): Promise<void> {
  const read = () => cli.request('GET /nodes/:id/metrics', { id: name });
  const first = await read();
  if (follow) return followMetrics(cli, read);
  if (cli.format === 'json') {
    return cli.writeJson(first);
  }
  await cli.showList(metricListView, metricRows(first), 'nothing was measured yet');
  if (cli.format !== 'table' || cli.quiet || first.loads.length === 0) return;
  await cli.out.write('\n');
  await cli.showList(loadListView, first.loads, '');
}

/** Until the person, or the reader of the output, ends it. */
async function followMetrics(cli: Cli, read: () => Promise<NodeMetricsView>): Promise<void> {
  const isText = cli.format === 'table';
  if (isText) await cli.out.write(`${followedTitle}\n`);
  for (;;) {
    const view = await read();
    const line = isText ? followedLine(view) : JSON.stringify({ ...view.metrics, node: view.node });
    await cli.out.write(`${line}\n`);
    await delay(followMs);
  }
}

/** One series in the words of a table. */
interface MetricRow {
  readonly name: MetricName;
  readonly now: number | null;
  readonly least: number;
  readonly mean: number;
  readonly most: number;
}

const share = (value: number | undefined) => (value === undefined ? '-' : `${value.toFixed(1)} %`);
const size = (value: number | undefined) => (value === undefined ? '-' : formatSize(value));

/** What was measured in the last 15 minutes. */
function metricRows({ recent }: NodeMetricsView): readonly MetricRow[] {
  return metricNames.flatMap((name) => {
    const points = recent.series[name] ?? [];
    const known = points.filter((value) => value !== null);
    if (known.length === 0) return [];
    const mean = known.reduce((sum, value) => sum + value, 0) / known.length;
    const now = points.at(-1) ?? null;
    return [{ name, now, least: Math.min(...known), mean, most: Math.max(...known) }];
  });
}

function numberOf(key: 'now' | 'least' | 'mean' | 'most'): Fields<MetricRow>['now'] {
  return { text: (row) => valueText(row.name, row[key]), align: 'right' };
}

const metricListView = viewOf<MetricRow>('name', {
  name: { title: 'measure', as: nameText },
  now: numberOf('now'),
  least: numberOf('least'),
  mean: numberOf('mean'),
  most: numberOf('most'),
});

/** What runs on the node, and what it uses. */
const loadListView = viewOf<AttemptLoad>('task_id', {
  task_id: { title: 'task' },
  attempt: { align: 'right' },
  cpu_percent: { title: 'cpu', as: share, align: 'right' },
  cpu_ms: [],
  memory_bytes: { title: 'memory', as: formatSize, align: 'right' },
});

/** `network_in_bytes_per_s` as `network in`. */
function nameText(name: MetricName): string {
  return name.replace(/_(bytes|percent)(_per_s)?$/, '').replaceAll('_', ' ');
}

function valueText(name: MetricName, value: number | null): string {
  if (value === null) return '-';
  if (name.endsWith('_bytes_per_s')) return `${formatSize(value)}/s`;
  if (name.endsWith('_bytes')) return formatSize(value);
  const shown = String(Math.round(value * 10) / 10);
  if (name.endsWith('temperature')) return `${shown} °C`;
  const isShare = /(usage|utilization|percent|battery)$|^pressure/.test(name);
  return isShare ? `${shown} %` : shown;
}

const followed = [
  ['cpu', (view) => share(view.metrics.cpu_usage)],
  ['memory', (view) => share(view.metrics.memory_usage)],
  ['load', (view) => view.metrics.load_average?.[0]?.toFixed(2) ?? '-'],
  ['net in/s', (view) => size(view.metrics.network_in_bytes_per_s)],
  ['net out/s', (view) => size(view.metrics.network_out_bytes_per_s)],
  ['disk in/s', (view) => size(view.metrics.disk_read_bytes_per_s)],
  ['disk out/s', (view) => size(view.metrics.disk_write_bytes_per_s)],
  ['temp', (view) => view.metrics.temperature?.toFixed(0) ?? '-'],
  ['tasks', (view) => String(view.loads.length)],
] as const satisfies readonly (readonly [string, (view: NodeMetricsView) => string])[];

const followedWidth = 10;

/** The head of the lines that follow a node. */
const followedTitle = followed
  .map(([title]) => title.toUpperCase().padStart(followedWidth))
  .join(' ');

function followedLine(view: NodeMetricsView): string {
  return followed.map(([, text]) => text(view).padStart(followedWidth)).join(' ');
}
