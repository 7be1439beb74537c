/** Renders one frame of `muster top` from a cluster snapshot and the view state. */

import type { GpuView, NodeView } from '../../core/nodes/api/nodes.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { counted } from '../../lib/counted-names.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import type { StatusView } from '../../observability/status/api.ts';
import { nodeListView } from '../nodes/views.ts';
import type { Paint, Tone } from '../output.ts';
import { ago, type Column } from '../render/column.ts';
import { tableText } from '../render/table.ts';
import { textWidth, truncateText } from '../render/text-width.ts';
import { imageAndCommand } from '../tasks/views.ts';
import type { TopSection, TopSort, TopView } from './top-view.ts';

/** A snapshot of the cluster. */
export interface TopData {
  readonly status: StatusView;
  readonly nodes: readonly NodeView[];
  readonly gpus: readonly GpuView[];
  /** Running and assigned tasks, newest first. */
  readonly tasks: readonly TaskView[];
  /** Wall-clock time of the snapshot, in milliseconds. */
  readonly at: number;
  /** Error message if the latest refresh failed and this data is stale; otherwise null. */
  readonly problem: string | null;
}

interface TopSize {
  readonly columns: number;
  /** Terminal height. Infinity shows all rows and omits the key hints. */
  readonly lines: number;
}

/** One table of the frame, filtered and sorted. */
interface Section {
  readonly name: TopSection;
  readonly count: number;
  /** Renders the header and `count` rows, starting at row `from`. */
  lines(from: number, count: number): readonly string[];
  /** Renders the line which reports that `count` more rows did not fit. */
  more(count: number): string;
}

/** Renders a frame of at most `size.lines` lines and `size.columns` columns. */
export function topFrame(
  data: TopData,
  view: TopView,
  size: TopSize,
  paint: Paint,
): readonly string[] {
  const isSnapshot = size.lines === Number.POSITIVE_INFINITY;
  const sections = sectionsOf(data, view, size.columns, paint);
  const head = [headline(data, size.columns, paint)];
  const foot = isSnapshot ? [] : [footer(view, size.columns, paint)];
  const availableLines = size.lines - head.length - foot.length;
  const body = isSnapshot
    ? sections.flatMap((section) => ['', ...section.lines(0, section.count)])
    : fitSections(sections, view.offset, availableLines);
  const gap = isSnapshot ? 0 : Math.max(0, availableLines - body.length);
  const blank = Array.from({ length: gap }, () => '');
  return [...head, ...body.slice(0, Math.max(0, availableLines)), ...blank, ...foot].slice(
    0,
    size.lines,
  );
}

function sectionsOf(
  { nodes, gpus, tasks, at }: TopData,
  { only, ...view }: TopView,
  columns: number,
  paint: Paint,
): readonly Section[] {
  const options = { ...view, columns, paint };
  const all = [
    sectionOf('nodes', nodeColumns(columns, at), nodes, nodeSorts, options),
    sectionOf('gpus', gpuColumns(columns), gpus, gpuSorts, options),
    sectionOf('tasks', taskColumns(at), tasks, {}, options),
  ];
  return all.filter(({ name, count }) => (only === null ? count > 0 : name === only));
}

type Sorts<Row> = Readonly<Partial<Record<TopSort, (row: Row) => string | number>>>;

const nodeSorts: Sorts<NodeView> = {
  name: (node) => node.name,
  use: (node) => -(node.cpu_usage ?? -1),
  memory: (node) => -(node.memory_usage ?? -1),
  tasks: (node) => -node.tasks_running,
};
const gpuSorts: Sorts<GpuView> = {
  name: (gpu) => `${gpu.node} ${String(gpu.id).padStart(4, '0')}`,
  use: (gpu) => -(gpu.utilization ?? -1),
  memory: (gpu) => -(gpu.memory_used_bytes ?? -1),
  tasks: (gpu) => -gpu.reserved_by.length,
};

function sectionOf<Row>(
  name: TopSection,
  columns: readonly TopColumn<Row>[],
  rows: readonly Row[],
  sorts: Sorts<Row>,
  options: Omit<TopView, 'only'> & { readonly columns: number; readonly paint: Paint },
): Section {
  const { filter, sort, isReversed, columns: width, paint } = options;
  const selection = filter.toLowerCase();
  const found = rows.filter((row) =>
    columns.some(({ value }) =>
      String(value(row) ?? '')
        .toLowerCase()
        .includes(selection),
    ),
  );
  const by = sorts[sort];
  const sorted = by === undefined ? found : found.toSorted((a, b) => compare(by(a), by(b)));
  const shown = isReversed ? sorted.toReversed() : sorted;
  return {
    name,
    count: shown.length,
    lines: (from, count) => tableLines(columns, shown.slice(from, from + count), width, paint),
    more: (count) => truncateText(`… ${count} more ${name}`, Math.max(1, width)),
  };
}

function compare(one: string | number, other: string | number): number {
  if (typeof one === 'number' && typeof other === 'number') return one - other;
  return compareNames(String(one), String(other));
}

/** Renders a table that fits the terminal, dropping less important columns as needed. */
function tableLines<Row>(
  columns: readonly TopColumn<Row>[],
  rows: readonly Row[],
  width: number,
  paint: Paint,
): readonly string[] {
  const selection = columns.filter(({ from = 0 }) => width >= from);
  for (let count = selection.length; count > 0; count--) {
    const text = tableText(selection.slice(0, count), rows, { paint, width });
    if (text !== null) return text.trimEnd().split('\n');
  }
  return ['…'];
}

/** Divides the available lines fairly among the sections; small sections are shown in full. */
function fitSections(
  sections: readonly Section[],
  offset: number,
  availableLines: number,
): readonly string[] {
  let left = availableLines;
  const heights = new Map<Section, number>();
  const byNeed = sections.toSorted((a, b) => a.count - b.count);
  for (const [at, section] of byNeed.entries()) {
    const rows = Math.min(section.count + overhead, Math.floor(left / (byNeed.length - at)));
    heights.set(section, rows);
    left -= rows;
  }
  return sections.flatMap((section) =>
    truncateSection(section, sections.length === 1 ? offset : 0, heights.get(section) ?? 0),
  );
}

/** Lines per section besides its rows: a blank line and the header. */
const overhead = 2;

function truncateSection(section: Section, offset: number, rows: number): readonly string[] {
  const availableLines = rows - overhead;
  if (availableLines < 1) return [];
  const from = Math.min(offset, Math.max(0, section.count - availableLines));
  const isTruncated = section.count - from > availableLines;
  const lines = section.lines(from, isTruncated ? availableLines - 1 : availableLines);
  const rest = section.count - from - (availableLines - 1);
  return ['', ...lines, ...(isTruncated ? [section.more(rest)] : [])];
}

function headline({ status, at, problem }: TopData, columns: number, paint: Paint): string {
  if (problem !== null) {
    const text = `▲ ${printable(problem)}; showing data from ${clockTime(at)}`;
    return paint('danger', truncateText(text, Math.max(1, columns)));
  }
  const { cluster, nodes, resources, alerts } = status;
  const { running, waiting } = status.jobs;
  const parts = [
    printable(cluster.name),
    `${nodes.online} of ${nodes.total} nodes online`,
    ...(resources.gpus_total === 0 ? [] : [counted(resources.gpus_total, 'GPU')]),
    `${counted(running, 'task')} running, ${waiting} queued`,
    ...(alerts.open === 0 ? [] : [`▲ ${counted(alerts.open, 'alert')}`]),
  ];
  const text = truncateText(parts.join(' · '), Math.max(1, columns));
  const time = clockTime(at);
  const space = columns - textWidth(text) - time.length;
  const tone = alerts.open > 0 ? 'danger' : 'strong';
  return space < 1 ? paint(tone, text) : `${paint(tone, text)}${' '.repeat(space)}${time}`;
}

function clockTime(wallMs: number): string {
  return new Date(wallMs).toTimeString().slice(0, 'HH:MM:SS'.length);
}

function footer({ sort, isReversed, filter, isTyping }: TopView, columns: number, paint: Paint) {
  if (isTyping) return truncateText(`filter: ${printable(filter)}_`, Math.max(1, columns));
  const found = filter === '' ? 'filter' : `filter: ${printable(filter)}`;
  const text = `q quit  / ${found}  s sort: ${sort}  r ${isReversed ? 'reversed' : 'reverse'}  1 nodes  2 GPUs  3 tasks  0 all`;
  return paint('off', truncateText(text, Math.max(1, columns)));
}

/** A column that is shown only if the terminal is at least `from` columns wide. */
interface TopColumn<Row> extends Column<Row> {
  readonly from?: number;
}

const barWidth = 10;
const barMinColumns = 100;
const highPercent = 75;
const fullPercent = 90;
const gpuHotCelsius = 85;

function percentTone(value: number | null | undefined): Tone {
  if (value === null || value === undefined || value < highPercent) return 'plain';
  return value < fullPercent ? 'warning' : 'danger';
}

/** Formats a percentage such as `45 %`, with a bar on wide terminals. */
function percentText(value: number | null | undefined, columns: number): string {
  if (value === null || value === undefined) return '-';
  const number = `${Math.round(value)} %`.padStart('100 %'.length);
  if (columns < barMinColumns) return number;
  const full = Math.min(barWidth, Math.max(0, Math.round((value / 100) * barWidth)));
  return `[${'|'.repeat(full)}${' '.repeat(barWidth - full)}] ${number}`;
}

function percentColumn<Row>(
  title: string,
  columns: number,
  value: (row: Row) => number | null,
): TopColumn<Row> {
  return {
    key: title,
    value,
    text: (row) => percentText(value(row), columns),
    tone: (row) => percentTone(value(row)),
    align: 'right',
  };
}

const [nameColumn, stateColumn] = nodeListView.columns;

function nodeColumns(columns: number, wallNow: number): readonly TopColumn<NodeView>[] {
  const known = [nameColumn, stateColumn].filter((column) => column !== undefined);
  return [
    ...known,
    percentColumn('cpu', columns, (node) => node.cpu_usage),
    percentColumn('memory', columns, (node) => node.memory_usage),
    { key: 'tasks', value: (node) => node.tasks_running, align: 'right' },
    {
      key: 'gpus',
      value: (node) => node.gpu_count,
      text: (node) => (node.gpu_count === 0 ? '-' : `${node.gpus_reserved}/${node.gpu_count}`),
      align: 'right',
      from: 60,
    },
    {
      key: 'cpus',
      value: (node) => node.cpus,
      text: (node) => `${Math.round(node.cpus_reserved * 10) / 10}/${node.cpus}`,
      align: 'right',
      from: 72,
    },
    {
      key: 'seen',
      value: (node) => node.last_seen_at,
      text: (node) => (node.state === 'online' ? 'now' : ago(node.last_seen_at, wallNow)),
      align: 'right',
      from: 84,
    },
    { key: 'reason', value: (node) => node.cause, mayShrink: true, from: 110 },
  ];
}

function gpuColumns(columns: number): readonly TopColumn<GpuView>[] {
  return [
    { key: 'gpu', value: (gpu) => `${gpu.node}/${gpu.id}`, mayShrink: true },
    { key: 'model', value: (gpu) => gpu.model, mayShrink: true, from: 60 },
    percentColumn('util', columns, (gpu) => gpu.utilization ?? null),
    percentColumn('memory', columns, gpuMemoryPercent),
    { key: 'total', value: gpuMemoryText, align: 'right', from: 72 },
    {
      key: 'temp',
      value: (gpu) => gpu.temperature ?? null,
      text: ({ temperature }) => (temperature === undefined ? '-' : `${temperature} °C`),
      tone: ({ temperature = 0 }) => (temperature > gpuHotCelsius ? 'danger' : 'plain'),
      align: 'right',
    },
    {
      key: 'power',
      value: (gpu) => gpu.power_watts ?? null,
      text: ({ power_watts: watts }) => (watts === undefined ? '-' : `${Math.round(watts)} W`),
      align: 'right',
      from: 84,
    },
    { key: 'used_by', title: 'used by', value: gpuUsers, mayShrink: true, from: 84 },
  ];
}

function gpuMemoryPercent({ memory_used_bytes: used, memory_total_bytes: total }: GpuView) {
  return used === undefined || total === undefined || total === 0 ? null : (100 * used) / total;
}

function gpuMemoryText({ memory_total_bytes: total }: GpuView): string {
  return total === undefined ? '-' : formatSize(total);
}

/** Lists the tasks that reserved the GPU, then the other processes that use it. */
function gpuUsers({ reserved_by: holders, processes = [] }: GpuView): string {
  const tasks = holders.map(({ task_id: id }) => id.slice(0, 8));
  const others = processes.filter(({ task_id: id }) => id === undefined).map(({ name }) => name);
  return [...tasks, ...others].join(', ') || '-';
}

function taskColumns(wallNow: number): readonly TopColumn<TaskView>[] {
  return [
    { key: 'task', value: (task) => task.id.slice(0, 8) },
    {
      key: 'state',
      value: (task) => task.state,
      tone: (task) => (task.state === 'running' ? 'ok' : 'warning'),
    },
    { key: 'node', value: (task) => task.node, mayShrink: true },
    { key: 'owner', value: (task) => task.owner, mayShrink: true, from: 84 },
    {
      key: 'age',
      value: (task) => task.started_at ?? task.created_at,
      text: (task) => ago(task.started_at ?? task.created_at, wallNow).replace(' ago', ''),
      align: 'right',
    },
    {
      key: 'command',
      value: (task) =>
        [task.name === null ? [] : `${task.name}:`, imageAndCommand(task)].flat().join(' '),
      mayShrink: true,
    },
  ];
}
