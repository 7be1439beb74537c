/** The Tasks page. */

import { type Signal, useSignal } from '@preact/signals';
import { useRef } from 'preact/hooks';
import type { LiveJobView } from '../../../src/client/client.ts';
import { maySubmit } from '../../api/identity.ts';
import { status, useJobPage } from '../../api/live-tables.ts';
import { listSearch } from '../../api/location.ts';
import { allJobs } from '../../api/tasks.ts';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar, type QuickFilter, QuickFilters } from '../../components/list-bar.tsx';
import { currentPage, Pages, pageSize } from '../../components/pages.tsx';
import { Table } from '../../components/table.tsx';
import { sortOf, useLatest, viewState } from '../../components/view-state.ts';
import { sanitise } from '../../model/format.ts';
import { taskQuery } from '../../model/task-query.ts';
import { BulkActions } from './bulk-actions.tsx';
import { Orphans } from './orphans.tsx';
import { SubmitPanel } from './submit-panel.tsx';
import { arrayHref, jobHref, taskColumns } from './task-columns.tsx';
import { TaskPanel } from './task-panel.tsx';

/** The counts are those of tasks, so a job array contributes each of its elements. */
function quickFilters(tasksFailed: number | undefined): readonly QuickFilter[] {
  const { running, waiting } = status.value?.jobs ?? {};
  return [
    { label: 'All', filter: '', found: null },
    { label: 'Running', filter: 'state:active', found: running ?? null },
    { label: 'Waiting', filter: 'state:waiting', found: waiting ?? null },
    { label: 'Failed', filter: 'state:bad', found: tasksFailed ?? null },
    { label: 'Arrays', filter: 'kind:array', found: null },
    { label: 'Replicas', filter: 'kind:replica', found: null },
  ];
}

/** A paginated list of tasks, job arrays and programs, running ones first. */
export function Tasks({ taskId }: { readonly taskId: string | undefined }) {
  const view = viewState('tasks', taskColumns);
  const parsed = taskQuery(view.filter);
  const page = currentPage();
  // Keep the last valid query, so that the list stays while the user is still typing a term.
  const lastQuery = useRef<Readonly<Record<string, string>>>({});
  if (parsed.ok) lastQuery.current = parsed.query;
  const query = { ...lastQuery.current, ...sortOf(view) };
  const { data, error } = useJobPage(query, { page, pageSize });
  const rows = data?.jobs ?? [];
  const tasksFailed = useLatest(data)?.totals.tasks_failed;
  const checkedKeys = useSignal<ReadonlySet<string>>(new Set());
  const { array } = lastQuery.current;
  return (
    <>
      <main class="job-list">
        <div class="title">
          <h1>Tasks</h1>
          {array !== undefined && (
            <a href={arrayHref(encodeURIComponent(array))}>Open job array {sanitise(array)}</a>
          )}
          <a class="button" href="/schedules">
            Schedules
          </a>
          {maySubmit() && (
            <a class="button primary" href={`/tasks/new${listSearch()}`}>
              Submit task
            </a>
          )}
        </div>
        <ListBar
          name="tasks"
          columns={taskColumns}
          example="train node:nas took>1m"
          problem={parsed.ok ? null : parsed.problem}
          view={view}
          allRows={() => allJobs(query)}
        >
          <QuickFilters
            list="tasks"
            label="Quick filters"
            chosen={view.filter}
            filters={quickFilters(tasksFailed)}
          />
        </ListBar>
        {(status.value?.orphans ?? 0) > 0 ? <Orphans /> : null}
        <BulkActions
          jobs={rows.filter(({ id }) => checkedKeys.value.has(id))}
          onDone={() => {
            checkedKeys.value = new Set();
          }}
        />
        {data === null ? (
          <LoadingOrError error={error} />
        ) : (
          <TaskList rows={rows} view={view} taskId={taskId} checkedKeys={checkedKeys} />
        )}
        {data === null ? null : <Pages total={data.totals.total_items} />}
      </main>
      {taskId === 'new' ? <SubmitPanel /> : null}
      {taskId === undefined || taskId === 'new' ? null : <TaskPanel key={taskId} taskId={taskId} />}
    </>
  );
}

function TaskList({
  rows,
  view,
  taskId,
  checkedKeys,
}: {
  readonly rows: readonly LiveJobView[];
  readonly view: ReturnType<typeof viewState>;
  readonly taskId: string | undefined;
  readonly checkedKeys: Signal<ReadonlySet<string>>;
}) {
  if (rows.length === 0 && view.filter !== '') {
    return <Empty title="No tasks match the filter" />;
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
      hrefOf={jobHref}
      selected={rows.find(({ id }) => taskId !== undefined && id.startsWith(taskId))?.id}
      rows={rows}
      view={view}
      checkedKeys={checkedKeys}
    />
  );
}
