/** How the CLI and the console show the columns of a sweep's table to people. */

import { formatDuration } from '../../../../lib/duration.ts';
import { formatSize } from '../../../../lib/size.ts';
import type { Cell, Column, Totals } from './table.ts';

type Heading = Omit<Column, 'cellOf'>;

const titles: ReadonlyMap<string, string> = new Map([
  ['duration_ms', 'duration'],
  ['cpu_ms', 'CPU time'],
  ['memory_peak_bytes', 'memory'],
  ['gpu_memory_peak_bytes', 'GPU memory'],
  ['gpu_utilization', 'GPU load'],
]);

const formats = {
  ms: formatDuration,
  bytes: formatSize,
  percent: (value: number): string => `${Math.round(value)}%`,
};

const figureDigits = 6;

export const titleOf = ({ name }: Heading): string => titles.get(name) ?? name;

export function cellText({ kind, unit }: Heading, cell: Cell = null): string {
  if (typeof cell !== 'number') return cell || '-';
  if (unit) return formats[unit](cell);
  return String(
    kind === 'figure' && !Number.isInteger(cell) ? Number(cell.toPrecision(figureDigits)) : cell,
  );
}

/** The columns in which a row has a value, each with its position. A run's `id` stands for its `task_id`. */
export function shownColumns(
  columns: readonly Heading[],
  rows: readonly (readonly Cell[])[],
): readonly (Heading & { readonly at: number })[] {
  return columns.flatMap((column, at) =>
    column.name !== 'task_id' && rows.some((row) => row[at] !== null) ? { ...column, at } : [],
  );
}

export function totalsText({ duration_ms: runMs, cpu_ms: cpuMs, gpu_ms: gpuMs }: Totals): string {
  const gpu = gpuMs > 0 ? `, ${formatDuration(gpuMs)} GPU time` : '';
  return `${formatDuration(runMs)} run time, ${formatDuration(cpuMs)} CPU time${gpu}`;
}
