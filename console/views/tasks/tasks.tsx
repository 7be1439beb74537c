/** The Tasks page. */

import { type Signal, useSignal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import type { LiveJobView } from '../../../src/client/client.ts';
import { call, request, toApiError } from '../../api/api.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { status, useJobPage } from '../../api/live-tables.ts';
import { Confirm } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar, type QuickFilter, QuickFilters } from '../../components/list-bar.tsx';
import { currentPage, Pages, pageSize } from '../../components/pages.tsx';
import { Table } from '../../components/table.tsx';
import { useLatest, viewState } from '../../components/view-state.ts';
import { plural, sanitise } from '../../model/format.ts';
import { endStates, taskQuery } from '../../model/task-query.ts';
import { Orphans } from './orphans.tsx';
import { SubmitPanel } from './submit-panel.tsx';
import { arrayHref, jobHref, taskColumns, titleOf } from './task-columns.tsx';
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
  const { data, error } = useJobPage(lastQuery.current, { page, pageSize });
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
            <a class="button primary" href="/tasks/new">
              Submit task
            </a>
          )}
        </div>
        <ListBar
          name="tasks"
          columns={taskColumns}
          example="name:train node:nas owner:anna"
          problem={parsed.ok ? null : parsed.problem}
          view={view}
          rows={rows}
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
    return (
      <Empty title="No tasks match the filter">
        {quickFilters(0).some(({ filter }) => filter === view.filter) ? null : (
          <p class="muted">The name, node and owner filters require an exact match.</p>
        )}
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
      hrefOf={jobHref}
      selected={rows.find(({ id }) => taskId !== undefined && id.startsWith(taskId))?.id}
      isOrdered
      rows={rows}
      view={view}
      checkedKeys={checkedKeys}
    />
  );
}

interface Action {
  readonly label: string;
  readonly description: string;
  appliesTo(job: LiveJobView): boolean;
  /** @param key Idempotency key, which stays the same across retries. */
  run(job: LiveJobView, key: string): Promise<unknown>;
}

const hasEnded = ({ state }: LiveJobView) => endStates.includes(state);
const isSingle = ({ counts }: LiveJobView) => counts === null;

const actions: readonly Action[] = [
  {
    label: 'Cancel',
    description:
      'Waiting tasks are removed from the queue. Running tasks receive SIGTERM. Logs are kept.',
    appliesTo: (job) => !hasEnded(job),
    run: ({ kind, id }) =>
      request(kind === 'array' ? 'POST /arrays/:id/cancel' : 'POST /tasks/:id/cancel', { id }),
  },
  {
    label: 'Run again',
    description:
      'A task is submitted again with the same spec. A job array repeats the tasks that did not complete.',
    appliesTo: (job) =>
      hasEnded(job) && (isSingle(job) || (job.kind === 'array' && job.state !== 'completed')),
    run: ({ kind, id }, key) =>
      kind === 'array'
        ? request('POST /arrays/:id/retry', { id })
        : call('POST', `/tasks/${id}/retry`, { body: {}, idempotencyKey: key + id }),
  },
  {
    label: 'Delete',
    description: 'This also deletes their logs and output files.',
    appliesTo: (job) => isSingle(job) && hasEnded(job),
    run: ({ id }) => request('DELETE /tasks/:id', { id }),
  },
];

/** Returns a text such as `2 tasks and 1 job array`. */
function selectionText(jobs: readonly LiveJobView[]): string {
  const nouns = { task: 'task', array: 'job array', program: 'program', replica: 'replica' };
  return [...Map.groupBy(jobs, ({ kind }) => nouns[kind])]
    .map(([noun, { length }]) => plural(length, noun))
    .join(' and ');
}

/** The bulk actions for the selected jobs. */
function BulkActions({
  jobs,
  onDone,
}: {
  readonly jobs: readonly LiveJobView[];
  readonly onDone: () => void;
}) {
  const pendingAction = useSignal<Action | null>(null);
  if (jobs.length === 0 && pendingAction.value === null) return null;
  const applicableJobs = (action: Action) =>
    jobs.filter((job) => mayManage(job) && action.appliesTo(job));
  return (
    <div class="buttons bulk" role="group" aria-label="Bulk actions">
      <b role="status">{selectionText(jobs)} selected</b>
      {actions.map((action) => {
        const count = applicableJobs(action).length;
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
            {count === jobs.length ? '' : ` ${count}`}…
          </button>
        );
      })}
      <button type="button" onClick={onDone}>
        Clear selection
      </button>
      {pendingAction.value === null ? null : (
        <BulkDialog
          action={pendingAction.value}
          jobs={applicableJobs(pendingAction.value)}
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
  jobs: now,
  onDone,
  onClose,
}: {
  readonly action: Action;
  readonly jobs: readonly LiveJobView[];
  readonly onDone: () => void;
  readonly onClose: () => void;
}) {
  // Capture the jobs when the dialog opens, so that later state changes do not alter the
  // selection.
  const [jobs] = useState(now);
  const [key] = useState(() => crypto.randomUUID());
  const [done] = useState(() => new Set<string>());
  const [first, ...others] = jobs;
  if (first === undefined) return null;
  const subject = others.length === 0 ? titleOf(first) : selectionText(jobs);
  return (
    <Confirm
      title={`${label}: ${subject}?`}
      action={label}
      cancel="Back"
      onClose={onClose}
      onConfirm={async () => {
        // Run sequentially and record progress, so that a retry continues after the last success.
        for (const job of jobs) {
          if (done.has(job.id)) continue;
          // CONFLICT means that the task has ended in the meantime and needs no cancelling.
          await run(job, key).catch((thrown: unknown) => {
            if (toApiError(thrown).code !== 'CONFLICT') throw thrown;
          });
          done.add(job.id);
        }
        onDone();
      }}
    >
      <p>{description}</p>
    </Confirm>
  );
}
