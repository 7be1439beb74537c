/** Table views for tasks and attempts. */

import type { AttemptView, TaskView } from '../../core/tasks/api/tasks.ts';
import { checkpointText } from '../../core/tasks/checkpoints/model/checkpoint-text.ts';
import { estimateText } from '../../core/tasks/model/estimate-text.ts';
import { callsText } from '../../core/tasks/programs/model.ts';
import { describeBatch } from '../../domain/tasks/share-batch.ts';
import { progressOf, type TaskState } from '../../domain/tasks/states.ts';
import { commandText } from '../../lib/command-text.ts';
import { formatDuration } from '../../lib/duration.ts';
import { elementId } from '../../lib/ids.ts';
import { formatSize } from '../../lib/size.ts';
import type { Tone } from '../output.ts';
import {
  ago,
  columnsOf,
  columnsWithin,
  type Field,
  localTime,
  timeAndAge,
  type View,
  viewOf,
} from '../render/column.ts';

/** The fields shown for a task that has ended. */
export type TaskEnd = Pick<TaskView, 'id' | 'state' | 'node' | 'exit_code' | 'signal' | 'reason'>;

const tones: Readonly<Record<TaskState, Tone>> = {
  pending: 'off',
  queued: 'off',
  assigned: 'plain',
  running: 'plain',
  completed: 'ok',
  failed: 'danger',
  cancelled: 'off',
  timeout: 'danger',
};

/** The exit code, or the signal that killed the task. */
function exitText({ exit_code, signal }: Pick<TaskView, 'exit_code' | 'signal'>): string {
  if (exit_code !== null) return String(exit_code);
  return signal ?? '-';
}

/** The run time measured by the node, or the time since the start for a running task. */
function runTime({ state, started_at, execution_ms }: TaskView, wallNow: number): string {
  if (execution_ms !== null) return formatDuration(execution_ms);
  if (state !== 'running' || started_at === null) return '-';
  return formatDuration(wallNow - Date.parse(started_at));
}

/** Length of the ID prefix shown in tables; long enough to be unique in practice. */
const shownIdLength = 8;

/** Returns a short ID that commands accept: an ID prefix, or the job array and index. */
function shownId({ id: whole, array, index }: TaskView): string {
  return array === null || index === null ? whole.slice(0, shownIdLength) : elementId(array, index);
}

const state = {
  text: ({ state: now, reason }: TaskEnd) => {
    const progress = progressOf(reason);
    return now === 'running' && progress !== '' ? `running ${progress}` : now;
  },
  tone: (task: TaskEnd) => tones[task.state],
};
const exitCode = { title: 'exit', text: exitText, align: 'right' } as const;
const command: Field<TaskView, TaskView['command']> = {
  value: (task) => commandText(task.command),
  as: commandText,
  mayShrink: true,
};

/** @param wallNow Wall-clock time in milliseconds, from which ages are computed. */
export function taskListView(wallNow = Date.now()): View<TaskView> {
  return {
    id: (task) => task.id,
    columns: columnsOf<TaskView>({
      id: { text: shownId },
      state,
      node: { mayShrink: true, isDroppable: true },
      attempt: { align: 'right', isDroppable: true },
      exit_code: { ...exitCode, isDroppable: true },
      created_at: {
        title: 'created',
        as: (createdAt) => ago(createdAt, wallNow),
        isDroppable: true,
      },
      execution_ms: {
        title: 'time',
        text: (task) => runTime(task, wallNow),
        align: 'right',
        isDroppable: true,
      },
      name: { mayShrink: true },
      command: { ...command, text: imageAndCommand },
    }),
  };
}

/** Like `taskListView`, but starts with the name. CSV keeps its order, on which scripts depend. */
export function taskTableView(): View<TaskView> {
  const { id, columns } = taskListView();
  const isName = ({ key }: { readonly key: string }) => key === 'name';
  return { id, columns: [...columns.filter(isName), ...columns.filter((it) => !isName(it))] };
}

/** The image without its digest, followed by the command. For a program, its function and its progress. */
export function imageAndCommand({ image = '', command: words, program }: TaskView): string {
  if (program)
    return [...words, ...(program.calls ? [callsText(program.calls)] : [])].join(': ') || '-';
  return `${image.replace(/@.*/, '')} ${commandText(words)}`.trim() || '-';
}

/** View of the final state of tasks. */
export const taskEndView: View<TaskEnd> = {
  id: (task) => task.id,
  columns: columnsOf<TaskEnd>({
    id: {},
    state,
    node: { mayShrink: true },
    exit_code: exitCode,
    reason: { mayShrink: true },
  }),
};

export function installedText(installed: NonNullable<TaskView['installed_packages']>): string {
  const { versions, count, is_replaced: isReplaced } = installed;
  const others = count > versions.length ? ` and ${count - versions.length} more` : '';
  const note = isReplaced ? ' (chosen again, because an earlier version no longer exists)' : '';
  return versions.join(' ') + others + note;
}

export const taskView = viewOf<TaskView>('id', {
  id: {},
  name: {},
  state,
  reason: {},
  command,
  node: { mayShrink: true },
  attempt: { align: 'right' },
  retries: {},
  exit_code: exitCode,
  owner: {},
  priority: {},
  timeout_ms: { title: 'timeout', as: formatDuration },
  isolation_level: {},
  created_at: { as: timeAndAge },
  started_at: { as: timeAndAge },
  ended_at: { as: timeAndAge },
  execution_ms: { title: 'time', text: (task) => runTime(task, Date.now()) },
  batch: { value: ({ batch }) => (batch ? describeBatch(batch) : null) },
  estimate: { value: ({ estimate }) => (estimate ? estimateText(estimate) : null) },
  is_replica: [],
  program: {
    value: ({ program }) => (program?.calls ? callsText(program.calls) : null),
    title: 'calls',
  },
  stdout_bytes: { title: 'stdout', as: formatSize },
  stderr_bytes: { title: 'stderr', as: formatSize },
  outputs: {
    value: (task) => task.outputs.map((file) => file.path).join(' '),
    text: (task) =>
      task.outputs.map((file) => `${file.path} (${formatSize(file.size_bytes)})`).join(', ') || '-',
  },
  checkpoint: {
    value: ({ checkpoint }) => (checkpoint ? checkpointText(checkpoint, localTime) : null),
  },
  usage: columnsWithin(
    ({ usage }) => usage ?? {},
    columnsOf<NonNullable<TaskView['usage']>>({
      memory_peak_bytes: { title: 'memory peak', as: formatSize },
      gpu_memory_peak_bytes: { title: 'gpu memory peak', as: formatSize },
      gpu_utilization: { title: 'gpu load', as: (percent) => `${percent} %` },
      oom_kills: { title: 'OOM kills', value: (usage) => usage.oom_kills ?? 0 },
      cpu_ms: { title: 'cpu time', as: formatDuration },
    }),
  ),
  undeclared_files: { value: ({ undeclared_files: files }) => files?.count ?? null },
  only_on_node: {
    title: 'only on its node',
    value: ({ only_on_node: parts }) => (parts ? Object.keys(parts).join(', ') : null),
  },
  request_id: { title: 'request' },
  trace_id: { title: 'trace' },
  image: {},
  installed_packages: {
    title: 'packages',
    value: ({ installed_packages: installed }) => (installed ? installedText(installed) : null),
  },
  // These fields have no row of their own. They appear in other rows, or in the table of attempts.
  reason_code: [],
  signal: [],
  array: [],
  index: [],
  node_id: [],
  driver: [],
  output_metadata: [],
  changed_files: [],
  opened_paths: [],
  is_untrusted: [],
  outputs_missing: [],
  reused_from: [],
  has_receipt: [],
  is_owner: [],
  spec: [],
  attempts: [],
  policy_warnings: [],
  is_summary: [],
});

export const attemptColumns = columnsOf<AttemptView>({
  attempt: { align: 'right' },
  state: {},
  node: { value: (one) => one.node ?? one.node_id, mayShrink: true },
  exit_code: exitCode,
  assigned_at: {},
  ended_at: {},
  reason: { mayShrink: true },
});
