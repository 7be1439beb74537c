import { type Signal, useSignal } from '@preact/signals';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { GroupView, LiveTaskView, PaginationView, TaskView } from '../../src/client/client.ts';
import { type ApiError, call, request, toApiError } from '../api/api.ts';
import { status, useTaskPage } from '../api/live-tables.ts';
import { query, search, setQuery } from '../api/location.ts';
import { Confirm } from '../parts/dialog.tsx';
import { ListBar, QuickFilters } from '../parts/list-bar.tsx';
import { Empty, Meanwhile } from '../parts/notice.tsx';
import { Table } from '../parts/table.tsx';
import { viewState } from '../parts/view-state.ts';
import { plural } from '../pure/format.ts';
import { endStates, taskQuery, taskStates } from '../pure/task-query.ts';
import { Groups } from './groups.tsx';
import { Schedules } from './schedules.tsx';
import { SubmitPanel } from './submit-panel.tsx';
import { taskColumns, titleOf } from './task-columns.tsx';
import { TaskPanel } from './task-panel.tsx';

const pageSize = 50;

interface Tab {
  readonly label: string;
  readonly filter: string;
  readonly states: readonly TaskView['state'][];
  /** Has the group some in these states? */
  fits(group: GroupView): boolean;
}

const tabs: readonly Tab[] = [
  { label: 'All', filter: '', states: taskStates, fits: () => true },
  {
    label: 'Running',
    filter: 'state:active',
    states: ['assigned', 'running'],
    fits: ({ running }) => running > 0,
  },
  {
    label: 'Waiting',
    filter: 'state:waiting',
    states: ['pending', 'queued'],
    fits: (group) => group.ended_at === null && group.running === 0,
  },
  {
    label: 'Failed',
    filter: 'state:bad',
    states: ['failed', 'timeout'],
    fits: ({ failed }) => failed > 0,
  },
  {
    label: 'Completed',
    filter: 'state:completed',
    states: ['completed'],
    fits: ({ done }) => done > 0,
  },
];

/** The tasks, the newest first. */
export function Tasks({ taskId }: { readonly taskId: string | undefined }) {
  const view = viewState('tasks', taskColumns);
  const wanted = taskQuery(view.filter);
  const page = Math.max(1, Math.trunc(Number(query.value.get('page'))) || 1);
  // While a word is not typed to its end, the list stays.
  const lastQuery = useRef<Readonly<Record<string, string>>>({});
  if (wanted.ok) lastQuery.current = wanted.query;
  const { data, error } = useTaskPage(lastQuery.current, { page, pageSize });
  const rows = data?.items ?? [];
  const picked = useSignal<ReadonlySet<string>>(new Set());
  const tab = tabs.find(({ filter }) => filter === view.filter);
  const { group: groupWanted = 'none' } = lastQuery.current;
  const group = groupWanted === 'none' ? undefined : groupWanted;
  const pageMax = Math.max(1, data?.pagination.total_pages ?? page);
  useEffect(() => {
    // There were more when somebody came here, or saved the address.
    if (page > pageMax) goToPage(pageMax);
  }, [page, pageMax]);
  return (
    <>
      <main>
        <div class="title">
          <h1>Tasks</h1>
          {/* The tabs say how many of each there are, and with them those of groups. */}
          {data === null || tab !== undefined ? null : (
            <span class="muted">{plural(data.pagination.total_items, 'task')}</span>
          )}
          <a class="button primary" href="/tasks/new">
            Submit a task
          </a>
        </div>
        <ListBar
          name="tasks"
          columns={taskColumns}
          example="state:running node:nas owner:local name:train"
          problem={wanted.ok ? null : wanted.problem}
          {...{ view, rows }}
        />
        <QuickFilters
          list="tasks"
          label="Tasks by state"
          chosen={view.filter}
          filters={tabs.map((one) => ({ ...one, found: countOf(one.states) }))}
        />
        {view.filter === '' ? <Schedules /> : null}
        {group === undefined && tab === undefined ? null : (
          <Groups only={group} fits={tab?.fits ?? (() => true)} />
        )}
        <TaskBulk
          tasks={rows.filter(({ id }) => picked.value.has(id))}
          onDone={() => {
            picked.value = new Set();
          }}
        />
        <TaskList rows={rows} pagination={data?.pagination} {...{ error, view, taskId, picked }} />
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
  picked,
}: {
  readonly rows: readonly LiveTaskView[];
  readonly pagination: PaginationView | undefined;
  readonly error: ApiError | null;
  readonly view: ReturnType<typeof viewState>;
  readonly taskId: string | undefined;
  readonly picked: Signal<ReadonlySet<string>>;
}) {
  if (pagination === undefined) return <Meanwhile error={error} />;
  if (rows.length === 0 && view.filter !== '') {
    return (
      <Empty title="No task is like this">
        <p class="muted">Names, nodes and owners of tasks are compared as a whole.</p>
      </Empty>
    );
  }
  if (rows.length === 0) {
    return (
      <Empty title="No tasks yet">
        <p>
          <a href="/tasks/new">Submit one here</a>, or type <code>muster run -- uname -a</code>
        </p>
      </Empty>
    );
  }
  return (
    <>
      <Table
        label="Tasks"
        columns={taskColumns}
        keyOf={({ id }) => id}
        hrefOf={({ id }) => `/tasks/${id}${search({ tab: null })}`}
        selected={rows.find(({ id }) => taskId !== undefined && id.startsWith(taskId))?.id}
        isOrdered
        {...{ rows, view, picked }}
      />
      {pagination.total_pages <= 1 ? null : <Pages pagination={pagination} />}
    </>
  );
}

/** How many tasks are in these states, those of groups with them. */
function countOf(states: readonly TaskView['state'][]): number | null {
  const counts = status.value?.tasks;
  if (counts === undefined) return null;
  return states.reduce((sum, state) => sum + counts[state], 0);
}

function goToPage(page: number): void {
  setQuery({ page: page === 1 ? null : String(page) });
}

function Pages({ pagination }: { readonly pagination: PaginationView }) {
  return (
    <nav class="pages" aria-label="Pages">
      <button
        type="button"
        disabled={!pagination.has_previous}
        onClick={() => goToPage(pagination.page - 1)}
      >
        Newer
      </button>
      <span>
        Page {pagination.page} of {pagination.total_pages}
      </span>
      <button
        type="button"
        disabled={!pagination.has_next}
        onClick={() => goToPage(pagination.page + 1)}
      >
        Older
      </button>
    </nav>
  );
}

interface Action {
  readonly label: string;
  readonly meaning: string;
  /** Is it for tasks that have ended? */
  readonly isForEnded: boolean;
  /** @param key the same however often this is tried */
  run(id: string, key: string): Promise<unknown>;
}

const actions: readonly Action[] = [
  {
    label: 'Cancel',
    meaning:
      'What waits is taken out of the queue. What runs gets SIGTERM, and what it has printed stays.',
    isForEnded: false,
    run: (id) => request('POST /tasks/:id/cancel', { id }),
  },
  {
    label: 'Run again',
    meaning: 'Each becomes a new task that does the same.',
    isForEnded: true,
    run: (id, key) => call('POST', `/tasks/${id}/retry`, { body: {}, idempotencyKey: key + id }),
  },
  {
    label: 'Delete',
    meaning: 'Their output and their files go with them.',
    isForEnded: true,
    run: (id) => request('DELETE /tasks/:id', { id }),
  },
];

/** What can be done with the tasks that are selected. */
function TaskBulk({
  tasks,
  onDone,
}: {
  readonly tasks: readonly LiveTaskView[];
  readonly onDone: () => void;
}) {
  const asked = useSignal<Action | null>(null);
  if (tasks.length === 0 && asked.value === null) return null;
  const fitting = ({ isForEnded }: Action) =>
    tasks.filter(({ state }) => endStates.includes(state) === isForEnded);
  return (
    <div class="buttons bulk" role="group" aria-label="With the selected tasks">
      <b role="status">{plural(tasks.length, 'task')} selected</b>
      {actions.map((action) => {
        const count = fitting(action).length;
        if (count === 0) return null;
        return (
          <button
            key={action.label}
            type="button"
            onClick={() => {
              asked.value = action;
            }}
          >
            {action.label}
            {count === tasks.length ? '' : ` ${count}`}…
          </button>
        );
      })}
      <button type="button" onClick={onDone}>
        Select none
      </button>
      {asked.value === null ? null : (
        <Bulk
          action={asked.value}
          tasks={fitting(asked.value)}
          onDone={onDone}
          onClose={() => {
            asked.value = null;
          }}
        />
      )}
    </div>
  );
}

function Bulk({
  action: { label, meaning, run },
  tasks: now,
  onDone,
  onClose,
}: {
  readonly action: Action;
  readonly tasks: readonly LiveTaskView[];
  readonly onDone: () => void;
  readonly onClose: () => void;
}) {
  // As they were at the click: what ends meanwhile is still meant.
  const [tasks] = useState(now);
  const [key] = useState(() => crypto.randomUUID());
  const [done] = useState(() => new Set<string>());
  const [first, ...others] = tasks;
  if (first === undefined) return null;
  const what = others.length === 0 ? titleOf(first) : plural(tasks.length, 'task');
  return (
    <Confirm
      title={`${label}: ${what}?`}
      action={label}
      onClose={onClose}
      onConfirm={async () => {
        // One after the other: where it stops, a second try goes on.
        for (const { id } of tasks) {
          if (done.has(id)) continue;
          // What has ended by itself meanwhile needs no cancelling.
          await run(id, key).catch((problem: unknown) => {
            if (toApiError(problem).code !== 'CONFLICT') throw problem;
          });
          done.add(id);
        }
        onDone();
      }}
    >
      <p>{meaning}</p>
    </Confirm>
  );
}
