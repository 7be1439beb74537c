/** The columns of the task table, whose rows are jobs. */
import { CircleX } from 'lucide-preact';
import type { LiveJobView, TaskView } from '../../../src/client/client.ts';
import { jobColumns, progressText, runtimeMs } from '../../../src/core/tasks/model/job-columns.ts';
import { commandText } from '../../../src/lib/command-text.ts';
import { listSearch } from '../../api/location.ts';
import { State } from '../../components/state.tsx';
import type { Column, ServerColumn } from '../../components/table.tsx';
import { ago, count, duration, plural, sanitise } from '../../model/format.ts';

/** Returns a task's display name: its name, its command without the `sh -c` wrapper, or else its id. */
export function titleOf({ id, name, command }: Pick<TaskView, 'id' | 'name' | 'command'>): string {
  return sanitise(name ?? (commandText(command) || id.slice(0, 8)));
}

/** Returns the URL of a job array's page. */
export function arrayHref(id: string): string {
  return `/arrays/${id}`;
}

/** A task opens next to the current list, and a program as the list of its workers. */
export function jobHref({ kind, id }: LiveJobView): string {
  if (kind === 'array') return arrayHref(id);
  return kind === 'program' ? `/tasks?q=program:${id}` : `/tasks/${id}${listSearch()}`;
}

const values = jobColumns(Date.now);

const definitions: readonly ServerColumn<LiveJobView, typeof values>[] = [
  {
    key: 'task',
    title: 'Task',
    tooltip: 'Task name, or the command if it has no name.',
    cell: (job) => (
      <>
        {titleOf(job)}
        {job.kind === 'array' && <span class="muted"> array {job.id}</span>}
        {job.kind === 'program' && <span class="muted"> {sanitise(job.command.join(' '))}</span>}
        {job.index !== null && <span class="muted"> #{job.index}</span>}
      </>
    ),
  },
  {
    key: 'state',
    title: 'State',
    tooltip: 'Open a pending or queued task to see why it is waiting.',
    cell: (job) => <State state={values.state(job)} />,
  },
  {
    key: 'progress',
    isLong: true,
    title: 'Progress',
    tooltip: 'The progress that a task reports, or why it is waiting or has ended.',
    cell: (job) => <JobProgress job={job} />,
  },
  {
    key: 'node',
    isLong: true,
    title: 'Node',
    tooltip: 'Where the job runs, or where it ran.',
  },
  {
    key: 'owner',
    isLong: true,
    title: 'Owner',
    tooltip: 'The user who submitted the task.',
  },
  {
    key: 'priority',
    title: 'Priority',
    tooltip: 'Urgent, high, normal or low. Higher priorities are scheduled first.',
    isHiddenByDefault: true,
  },
  {
    key: 'exit',
    title: 'Exit code',
    tooltip: 'Exit code, or the signal that terminated the task.',
    isNumber: true,
    isHiddenByDefault: true,
  },
  {
    key: 'attempt',
    title: 'Attempt',
    tooltip: 'Number of the latest attempt.',
    isNumber: true,
    isHiddenByDefault: true,
  },
  {
    key: 'took',
    exportedAs: 'took_ms',
    title: 'Duration',
    tooltip: 'Run time of the latest attempt, or the time left for a running job array.',
    isNumber: true,
    cell: timeText,
  },
  {
    key: 'created',
    title: 'Submitted',
    tooltip: 'When the task was submitted.',
    isNumber: true,
    cell: (job) => ago(job.created_at, Date.now()),
  },
  { key: 'id', title: 'ID', tooltip: 'Task ID.', isHiddenByDefault: true },
];

/** Tells the items of a job array apart in an export. */
const titleWithIndex = (job: LiveJobView): string =>
  job.index === null ? values.task(job) : `${values.task(job)} #${job.index}`;

export const taskColumns: readonly Column<LiveJobView>[] = definitions.map((column) => ({
  ...column,
  value: column.key === 'task' ? titleWithIndex : values[column.key],
}));

/** The progress of a job array or a program as a bar, and that of any other job as text. */
export function JobProgress({ job }: { readonly job: LiveJobView }) {
  const { running = 0, failed = 0, done = 0, total = 0 } = job.counts ?? {};
  const text = sanitise(progressText(job) ?? '');
  if (job.counts === null) return <span class="muted">{text}</span>;
  return (
    <>
      {job.kind === 'array' && <progress value={done} max={total} aria-label="Progress" />}
      {job.calls?.calls_total ? (
        <progress value={job.calls.calls_done} max={job.calls.calls_total} aria-label="Progress" />
      ) : null}
      {text}
      {running > 0 && (
        <span class="muted">
          , {job.calls ? plural(running, 'worker') : `${count(running)} running`}
        </span>
      )}
      {job.state === 'queued' && job.reason !== null && (
        <span class="muted">: {sanitise(job.reason)}</span>
      )}
      {failed > 0 && (
        <span class="danger failed-count">
          {' '}
          <CircleX aria-hidden="true" /> {count(failed)} failed
        </span>
      )}
    </>
  );
}

/** The time left if it is known, and otherwise the run time. */
export function timeText(job: LiveJobView): string {
  return job.remaining_ms === null
    ? duration(runtimeMs(job, Date.now()))
    : `${duration(job.remaining_ms)} left`;
}
