/** The Tasks page. */

import { type Signal, useSignal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import type {
  JobArrayView,
  LiveTaskView,
  PaginationView,
  TaskView,
} from '../../../src/client/client.ts';
import { type ApiError, call, request, toApiError } from '../../api/api.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { status, useTaskPage } from '../../api/live-tables.ts';
import { search } from '../../api/location.ts';
import { Confirm } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar, QuickFilters } from '../../components/list-bar.tsx';
import { currentPage, Pages, pageSize } from '../../components/pages.tsx';
import { Table } from '../../components/table.tsx';
import { viewState } from '../../components/view-state.ts';
import { plural } from '../../model/format.ts';
import { endStates, taskQuery, taskStates } from '../../model/task-query.ts';
import { SectionTabs } from '../navigation.tsx';
import { ArrayList } from './arrays.tsx';
import { Orphans } from './orphans.tsx';
import { SubmitPanel } from './submit-panel.tsx';
import { taskColumns, titleOf } from './task-columns.tsx';
import { TaskPanel } from './task-panel.tsx';

interface Tab {
  readonly label: string;
  readonly filter: string;
  readonly states: readonly TaskView['state'][];
  /** Whether a job array belongs on this tab. */
  includesArray(array: JobArrayView): boolean;
}

const tabs: readonly Tab[] = [
  { label: 'All', filter: '', states: taskStates, includesArray: () => true },
  {
    label: 'Running',
    filter: 'state:active',
    states: ['assigned', 'running'],
    includesArray: ({ running }) => running > 0,
  },
  {
    label: 'Waiting',
    filter: 'state:waiting',
    states: ['pending', 'queued'],
    includesArray: (array) => array.ended_at === null && array.running === 0,
  },
  {
    label: 'Failed',
    filter: 'state:bad',
    states: ['failed', 'timeout'],
    includesArray: ({ failed }) => failed > 0,
  },
  {
    label: 'Completed',
    filter: 'state:completed',
    states: ['completed'],
    includesArray: ({ done }) => done > 0,
  },
];

/** A paginated list of tasks, running ones first, with recent job arrays above it. */
export function Tasks({ taskId }: { readonly taskId: string | undefined }) {
  const view = viewState('tasks', taskColumns);
  const parsed = taskQuery(view.filter);
  const page = currentPage();
  // Keep the last valid query, so that the list stays while the user is still typing a term.
  const lastQuery = useRef<Readonly<Record<string, string>>>({});
  if (parsed.ok) lastQuery.current = parsed.query;
  const { data, error } = useTaskPage(lastQuery.current, { page, pageSize });
  const rows = data?.items ?? [];
  const checkedKeys = useSignal<ReadonlySet<string>>(new Set());
  const tab = tabs.find(({ filter }) => filter === view.filter);
  const { array: arrayFilter = 'none' } = lastQuery.current;
  const array = arrayFilter === 'none' ? undefined : arrayFilter;
  return (
    <>
      <main>
        <div class="title">
          <h1>Tasks</h1>
          {/* Omit the count if a tab is selected: the tab shows its own, including job array tasks. */}
          {data === null || tab !== undefined ? null : (
            <span class="muted">{plural(data.pagination.total_items, 'task')}</span>
          )}
          {maySubmit() && (
            <a class="button primary" href="/tasks/new">
              Submit task
            </a>
          )}
        </div>
        <SectionTabs />
        <ListBar
          name="tasks"
          columns={taskColumns}
          example="state:running node:nas owner:user:anna name:train"
          problem={parsed.ok ? null : parsed.problem}
          view={view}
          rows={rows}
        />
        <QuickFilters
          list="tasks"
          label="Tasks by state"
          chosen={view.filter}
          filters={tabs.map((each) => ({ ...each, found: countOf(each.states) }))}
        />
        {(status.value?.orphans ?? 0) > 0 ? <Orphans /> : null}
        {array === undefined && tab === undefined ? null : (
          <ArrayList only={array} includesArray={tab?.includesArray ?? (() => true)} />
        )}
        <BulkActions
          tasks={rows.filter(({ id }) => checkedKeys.value.has(id))}
          onDone={() => {
            checkedKeys.value = new Set();
          }}
        />
        <TaskList
          rows={rows}
          pagination={data?.pagination}
          error={error}
          view={view}
          taskId={taskId}
          checkedKeys={checkedKeys}
        />
        {data === null ? null : <Pages total={data.pagination.total_items} />}
      </main>
      {taskId === 'new' ? <SubmitPanel /> : null}
      {taskId === undefined || taskId === 'new' ? null : <TaskPanel key={taskId} taskId={taskId} />}
    </>
  );
}

function TaskList({
  rows,
  pagination,
  error,
  view,
  taskId,
  checkedKeys,
}: {
  readonly rows: readonly LiveTaskView[];
  readonly pagination: PaginationView | undefined;
  readonly error: ApiError | null;
  readonly view: ReturnType<typeof viewState>;
  readonly taskId: string | undefined;
  readonly checkedKeys: Signal<ReadonlySet<string>>;
}) {
  if (pagination === undefined) return <LoadingOrError error={error} />;
  if (rows.length === 0 && view.filter !== '') {
    return (
      <Empty title="No tasks match the filter">
        <p class="muted">The name, node and owner filters require an exact match.</p>
      </Empty>
    );
  }
  if (rows.length === 0) {
    return (
      <Empty title="No tasks yet">
        <p>
          <a href="/tasks/new">Submit a task</a>, or run <code>muster run -- uname -a</code>
        </p>
      </Empty>
    );
  }
  return (
    <Table
      label="Tasks"
      columns={taskColumns}
      keyOf={({ id }) => id}
      hrefOf={({ id }) => `/tasks/${id}${search({ tab: null })}`}
      selected={rows.find(({ id }) => taskId !== undefined && id.startsWith(taskId))?.id}
      isOrdered
      rows={rows}
      view={view}
      checkedKeys={checkedKeys}
    />
  );
}

/** Counts the tasks in the given states, including those in job arrays. */
function countOf(states: readonly TaskView['state'][]): number | null {
  const counts = status.value?.tasks;
  if (counts === undefined) return null;
  return states.reduce((sum, state) => sum + counts[state], 0);
}

interface Action {
  readonly label: string;
  readonly description: string;
  /** True if the action applies to finished tasks, false if it applies to unfinished ones. */
  readonly appliesToFinished: boolean;
  /** @param key Idempotency key, which stays the same across retries. */
  run(id: string, key: string): Promise<unknown>;
}

const actions: readonly Action[] = [
  {
    label: 'Cancel',
    description:
      'Waiting tasks are removed from the queue. Running tasks receive SIGTERM. Logs are kept.',
    appliesToFinished: false,
    run: (id) => request('POST /tasks/:id/cancel', { id }),
  },
  {
    label: 'Run again',
    description: 'Each task is submitted again as a new task with the same spec.',
    appliesToFinished: true,
    run: (id, key) => call('POST', `/tasks/${id}/retry`, { body: {}, idempotencyKey: key + id }),
  },
  {
    label: 'Delete',
    description: 'This also deletes their logs and output files.',
    appliesToFinished: true,
    run: (id) => request('DELETE /tasks/:id', { id }),
  },
];

/** The bulk actions for the selected tasks. */
function BulkActions({
  tasks,
  onDone,
}: {
  readonly tasks: readonly LiveTaskView[];
  readonly onDone: () => void;
}) {
  const pendingAction = useSignal<Action | null>(null);
  if (tasks.length === 0 && pendingAction.value === null) return null;
  const applicableTasks = ({ appliesToFinished }: Action) =>
    tasks.filter(mayManage).filter(({ state }) => endStates.includes(state) === appliesToFinished);
  return (
    <div class="buttons bulk" role="group" aria-label="Bulk actions">
      <b role="status">{plural(tasks.length, 'task')} selected</b>
      {actions.map((action) => {
        const count = applicableTasks(action).length;
        if (count === 0) return null;
        return (
          <button
            key={action.label}
            type="button"
            onClick={() => {
              pendingAction.value = action;
            }}
          >
            {action.label}
            {count === tasks.length ? '' : ` ${count}`}…
          </button>
        );
      })}
      <button type="button" onClick={onDone}>
        Clear selection
      </button>
      {pendingAction.value === null ? null : (
        <BulkDialog
          action={pendingAction.value}
          tasks={applicableTasks(pendingAction.value)}
          onDone={onDone}
          onClose={() => {
            pendingAction.value = null;
          }}
        />
      )}
    </div>
  );
}

function BulkDialog({
  action: { label, description, run },
  tasks: now,
  onDone,
  onClose,
}: {
  readonly action: Action;
  readonly tasks: readonly LiveTaskView[];
  readonly onDone: () => void;
  readonly onClose: () => void;
}) {
  // Capture the tasks when the dialog opens, so that later state changes do not alter the
  // selection.
  const [tasks] = useState(now);
  const [key] = useState(() => crypto.randomUUID());
  const [done] = useState(() => new Set<string>());
  const [first, ...others] = tasks;
  if (first === undefined) return null;
  const subject = others.length === 0 ? titleOf(first) : plural(tasks.length, 'task');
  return (
    <Confirm
      title={`${label}: ${subject}?`}
      action={label}
      cancel="Back"
      onClose={onClose}
      onConfirm={async () => {
        // Run sequentially and record progress, so that a retry continues after the last success.
        for (const { id } of tasks) {
          if (done.has(id)) continue;
          // CONFLICT means that the task has ended in the meantime and needs no cancelling.
          await run(id, key).catch((thrown: unknown) => {
            if (toApiError(thrown).code !== 'CONFLICT') throw thrown;
          });
          done.add(id);
        }
        onDone();
      }}
    >
      <p>{description}</p>
    </Confirm>
  );
}
