/**
 * The column values of the job list. The controller filters and sorts by them, and the console displays and
 * exports them.
 */
import { commandText } from '../../../lib/command-text.ts';
import type { Fields } from '../../../lib/filter.ts';
import type { ColumnValues } from '../../../lib/list-query.ts';
import { displayName } from '../../../lib/principals.ts';
import { callsText } from '../programs/model.ts';

type Facts<Name extends string, Value> = Readonly<Record<Name, Value>>;

/** The fields of `LiveJobView` that the columns use. */
export type ListedJob = Facts<
  'id' | 'kind' | 'state' | 'owner' | 'priority' | 'created_at',
  string
> &
  Facts<'name' | 'reason' | 'signal' | 'started_at', string | null> &
  Facts<'exit_code' | 'attempt' | 'execution_ms' | 'remaining_ms', number | null> & {
    readonly command: readonly string[];
    readonly nodes: readonly { readonly name: string }[];
    readonly counts: Facts<'done' | 'total', number> | null;
    readonly calls: Parameters<typeof callsText>[0] | null;
  };

/** @param now Returns the wall-clock time, on which the duration of a running task depends. */
export function jobColumns(now: () => number) {
  return {
    task: (job) => job.name ?? commandText(job.command),
    state: ({ kind, state }) => (kind === 'replica' && state === 'cancelled' ? 'stopped' : state),
    progress: (job) => (job.state === 'queued' ? job.reason : null) ?? progressText(job),
    node: nodesText,
    owner: ({ owner }) => displayName(owner),
    priority: ({ priority }) => priority,
    exit: (job) => job.signal ?? job.exit_code,
    attempt: ({ attempt }) => attempt,
    took: (job) => job.remaining_ms ?? runtimeMs(job, now()),
    created: (job) => job.created_at,
    id: ({ id }) => id,
  } satisfies ColumnValues<ListedJob>;
}

/** A filter also finds the command of a named task, and each of a job's nodes. */
export function jobFields(now: () => number): Fields<ListedJob> {
  const columns = jobColumns(now);
  return {
    name: columns.task,
    command: ({ command }) => commandText(command),
    ...columns,
    node: ({ nodes }) => nodes.map(({ name }) => name),
    owner: ({ owner }) => [displayName(owner), owner],
  };
}

const count = (value: number) => value.toLocaleString('en-US');

export function nodesText({ nodes }: ListedJob): string | null {
  if (nodes.length > 2) return `${count(nodes.length)} nodes`;
  return nodes.map(({ name }) => name).join(', ') || null;
}

export function progressText(job: ListedJob): string | null {
  const { kind, counts, state, reason, signal, exit_code: exitCode } = job;
  if (counts === null) {
    if (state !== 'failed' || reason !== null) return reason;
    return signal ?? (exitCode === null ? null : `exit code ${exitCode}`);
  }
  if (kind === 'array') return `${count(counts.done)} of ${count(counts.total)} done`;
  if (job.calls !== null) return callsText(job.calls);
  return `${count(counts.total)} ${counts.total === 1 ? 'worker' : 'workers'}`;
}

/** Returns the run time of the latest attempt, so far if it is still running. Null if unknown. */
export function runtimeMs(job: ListedJob, nowMs: number): number | null {
  if (job.execution_ms !== null) return job.execution_ms;
  if (job.state !== 'running' || job.started_at === null) return null;
  return Math.max(0, nowMs - Date.parse(job.started_at));
}
