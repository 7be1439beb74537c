/** The columns of the task table. */
import type { LiveTaskView, TaskView } from '../../../src/client/client.ts';
import { commandText } from '../../../src/lib/command-text.ts';
import { State } from '../../components/state.tsx';
import type { Column } from '../../components/table.tsx';
import { ago, duration, sanitise } from '../../model/format.ts';

/** Returns a task's display name: its name, its command without the `sh -c` wrapper, or else its id. */
export function titleOf({ id, name, command }: Pick<TaskView, 'id' | 'name' | 'command'>): string {
  return sanitise(name ?? (commandText(command) || id.slice(0, 8)));
}

export const taskColumns: readonly Column<LiveTaskView>[] = [
  {
    key: 'task',
    title: 'Task',
    tooltip: 'Task name, or the command if it has no name.',
    value: (task) => task.name ?? commandText(task.command),
    cell: (task) => (
      <>
        {titleOf(task)}
        {task.index === null ? null : <span class="muted"> #{task.index}</span>}
        {task.is_replica ? <span class="muted"> (service)</span> : null}
      </>
    ),
  },
  {
    key: 'state',
    title: 'State',
    tooltip: 'Open a pending or queued task to see why it is waiting.',
    value: ({ state }) => state,
    cell: ({ state, reason }) => <State state={state} {...progressNote(state, reason)} />,
  },
  {
    key: 'node',
    isLong: true,
    title: 'Node',
    tooltip: 'Node of the latest attempt.',
    value: ({ node }) => node,
  },
  {
    key: 'owner',
    isLong: true,
    title: 'Owner',
    tooltip: 'The user who submitted the task.',
    value: ({ owner }) => owner,
  },
  {
    key: 'priority',
    title: 'Priority',
    tooltip: 'Urgent, high, normal or low. Higher priorities are scheduled first.',
    isHiddenByDefault: true,
    value: ({ priority }) => priority,
  },
  {
    key: 'exit',
    title: 'Exit code',
    tooltip: 'Exit code, or the signal that terminated the task.',
    isNumber: true,
    value: (task) => task.signal ?? task.exit_code,
  },
  {
    key: 'attempt',
    title: 'Attempt',
    tooltip: 'Number of the latest attempt.',
    isNumber: true,
    isHiddenByDefault: true,
    value: ({ attempt }) => attempt,
  },
  {
    key: 'took',
    title: 'Duration',
    tooltip: 'Run time of the latest attempt.',
    isNumber: true,
    value: runtimeMs,
    cell: (task) => duration(runtimeMs(task)),
  },
  {
    key: 'created',
    title: 'Submitted',
    tooltip: 'When the task was submitted.',
    value: (task) => task.created_at,
    cell: (task) => ago(task.created_at, Date.now()),
  },
  {
    key: 'reason',
    isLong: true,
    title: 'Reason',
    tooltip: 'Why the task is in its current state.',
    isHiddenByDefault: true,
    value: ({ reason }) => reason,
  },
  { key: 'id', title: 'ID', tooltip: 'Task ID.', isHiddenByDefault: true, value: ({ id }) => id },
];

/** Returns a running task's progress message as the note for its state badge. */
function progressNote(state: string, reason: string | null): { readonly note?: string } {
  return state === 'running' && reason !== null ? { note: sanitise(reason) } : {};
}

/** Returns the run time of the latest attempt, so far if it is still running. Null if unknown. */
export function runtimeMs(task: LiveTaskView): number | null {
  if (task.execution_ms !== null) return task.execution_ms;
  if (task.state !== 'running' || task.started_at === null) return null;
  return Math.max(0, Date.now() - Date.parse(task.started_at));
}
