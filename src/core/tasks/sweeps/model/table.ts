/** Builds the table of a sweep from its runs: the columns, their cells, and the totals. */

import type { Figures } from '../../../../domain/tasks/figures.ts';
import type { Usage } from '../../../../domain/tasks/outcome.ts';
import type { TaskState } from '../../../../domain/tasks/states.ts';
import { sweepLimits } from '../limits.ts';
import type { Parameters } from './parameters.ts';

/** The latest task of one item. */
export interface Run {
  /** Such as `g13.23`. */
  readonly id: string;
  readonly taskId: string;
  readonly index: number;
  readonly parameters: Parameters;
  readonly figures: Figures | undefined;
  readonly state: TaskState;
  readonly node: string | null;
  readonly durationMs: number | null;
  readonly usage: Usage | undefined;
  readonly gpuCount: number;
  /** The result was taken from an earlier run, so it has cost nothing. */
  readonly isReused: boolean;
  readonly code: string | null;
}

export type Cell = string | number | null;

export const columnKinds = ['run', 'parameter', 'figure'] as const;
export const columnUnits = ['ms', 'bytes', 'percent'] as const;

export interface Column {
  readonly name: string;
  readonly kind: (typeof columnKinds)[number];
  readonly unit?: (typeof columnUnits)[number];
  cellOf(this: void, run: Run): Cell;
}

const runColumn = (name: string, cellOf: Column['cellOf'], unit?: Column['unit']): Column => ({
  name,
  kind: 'run',
  cellOf,
  ...(unit && { unit }),
});

const usageColumn = (name: Exclude<keyof Usage, 'stdin_read'>, unit: Column['unit']): Column =>
  runColumn(name, ({ usage }) => usage?.[name] ?? null, unit);

const idColumn = runColumn('id', ({ id }) => id);
const runColumns: readonly Column[] = [
  runColumn('state', ({ state }) => state),
  runColumn('node', ({ node }) => node),
  runColumn('duration_ms', ({ durationMs }) => durationMs, 'ms'),
  usageColumn('cpu_ms', 'ms'),
  usageColumn('memory_peak_bytes', 'bytes'),
  usageColumn('gpu_memory_peak_bytes', 'bytes'),
  usageColumn('gpu_utilization', 'percent'),
  runColumn('code', ({ code }) => code),
  runColumn('task_id', ({ taskId }) => taskId),
];

/** A number would misstate `007`, the version `3.10` or a long id. */
const plainNumber = /^-?(0|[1-9]\d{0,14})?(\.(0|\d{0,14}[1-9]))?(?<=\d)(e[+-]?\d{1,2})?$/i;

const parameterOf = ({ parameters }: Run, name: string): string | undefined =>
  parameters.find(([it]) => it === name)?.[1];

function figureOf({ figures }: Run, name: string): Cell {
  const value = figures?.get(name) ?? null;
  return JSON.isRawJSON(value) ? value.rawJSON : value;
}

/** The runs' parameters and figures get columns, in the order in which they first occur. */
export function columnsOf(runs: readonly Run[]): readonly Column[] {
  /** By name: whether all values are numbers. */
  const parameters = new Map<string, boolean>();
  /** By name: whether the figure only repeats the parameter of that name. */
  const figures = new Map<string, boolean>();
  const hasRoom = (): boolean => parameters.size + figures.size < sweepLimits.columnsMax;
  for (const run of runs) {
    for (const [name, value] of run.parameters)
      if (parameters.get(name) ?? hasRoom()) parameters.set(name, plainNumber.test(value));
    for (const [name, value] of run.figures ?? [])
      if (figures.get(name) ?? hasRoom())
        figures.set(
          name,
          typeof value === 'number'
            ? Number(parameterOf(run, name)) === value
            : parameterOf(run, name) === value.rawJSON,
        );
  }
  const taken = new Set([idColumn, ...runColumns].map(({ name }) => name));
  const column = (kind: Column['kind'], wanted: string, cellOf: Column['cellOf']): Column => {
    let name = wanted;
    while (taken.has(name)) name = `${kind}.${name}`;
    taken.add(name);
    return { name, kind, cellOf };
  };
  return [
    idColumn,
    ...Array.from(parameters, ([name, isNumeric]) =>
      column('parameter', name, (run) => {
        const value = parameterOf(run, name) ?? null;
        return isNumeric && value !== null ? Number(value) : value;
      }),
    ),
    ...[...figures].flatMap(([name, isRepeated]) =>
      isRepeated ? [] : column('figure', name, (run) => figureOf(run, name)),
    ),
    ...runColumns,
  ];
}

export interface Totals {
  readonly duration_ms: number;
  readonly cpu_ms: number;
  readonly gpu_ms: number;
}

export function totalsOf(runs: readonly Run[]): Totals {
  const sum = (amountOf: (run: Run) => number): number =>
    Math.round(runs.reduce((total, run) => (run.isReused ? total : total + amountOf(run)), 0));
  return {
    duration_ms: sum(({ durationMs }) => durationMs ?? 0),
    cpu_ms: sum(({ usage }) => usage?.cpu_ms ?? 0),
    gpu_ms: sum(({ durationMs, gpuCount }) => (durationMs ?? 0) * gpuCount),
  };
}
