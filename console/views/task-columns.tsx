import type { LiveTaskView, TaskView } from '../../src/client/client.ts';
import { commandText } from '../../src/lib/command-text.ts';
import { State } from '../parts/state.tsx';
import type { Column } from '../parts/table.tsx';
import { ago, duration, visible } from '../pure/format.ts';

/** What a task is called: its name, else its command, without the shell around it. */
export function titleOf({ name, command }: Pick<TaskView, 'name' | 'command'>): string {
  return visible(name ?? commandText(command));
}

export const taskColumns: readonly Column<LiveTaskView>[] = [
  {
    key: 'task',
    title: 'Task',
    tip: 'Its name, else its command.',
    value: (task) => task.name ?? commandText(task.command),
    cell: (task) => (
      <>
        {titleOf(task)}
        {task.index === null ? null : <span class="muted"> #{task.index}</span>}
      </>
    ),
  },
  {
    key: 'state',
    title: 'State',
    tip: 'Pending and queued tasks wait: open one to see why, node by node.',
    value: ({ state }) => state,
    cell: ({ state, reason }) => <State state={state} {...sayingSo(state, reason)} />,
  },
  { key: 'node', title: 'Node', tip: 'Where it runs or ran last.', value: ({ node }) => node },
  { key: 'owner', title: 'Owner', tip: 'Who submitted it.', value: ({ owner }) => owner },
  {
    key: 'priority',
    title: 'Priority',
    tip: 'urgent, high, normal or low: the higher go first.',
    isExtra: true,
    value: ({ priority }) => priority,
  },
  {
    key: 'exit',
    title: 'Exit',
    tip: 'Exit code, or the signal that ended it.',
    isNumber: true,
    value: (task) => task.signal ?? task.exit_code,
  },
  {
    key: 'attempt',
    title: 'Attempt',
    tip: 'Number of the current or last attempt.',
    isNumber: true,
    isExtra: true,
    value: ({ attempt }) => attempt,
  },
  {
    key: 'took',
    title: 'Took',
    tip: 'How long the last attempt ran, or runs already.',
    isNumber: true,
    value: runtimeMs,
    cell: (task) => duration(runtimeMs(task)),
  },
  {
    key: 'created',
    title: 'Submitted',
    tip: 'When it was submitted.',
    value: (task) => task.created_at,
    cell: (task) => ago(task.created_at, Date.now()),
  },
  {
    key: 'reason',
    title: 'Reason',
    tip: 'Why it is in this state.',
    isExtra: true,
    value: ({ reason }) => reason,
  },
  { key: 'id', title: 'Id', tip: 'Its id.', isExtra: true, value: ({ id }) => id },
];

/** What a task that runs says of how far it is. */
function sayingSo(state: string, reason: string | null): { readonly note?: string } {
  return state === 'running' && reason !== null ? { note: visible(reason) } : {};
}

/** How long its last attempt ran, or runs already. */
export function runtimeMs(task: LiveTaskView): number | null {
  if (task.execution_ms !== null) return task.execution_ms;
  if (task.state !== 'running' || task.started_at === null) return null;
  return Math.max(0, Date.now() - Date.parse(task.started_at));
}
