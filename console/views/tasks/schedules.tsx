/** The Schedules page. */
import type { ScheduleView } from '../../../src/client/client.ts';
import { commandText } from '../../../src/lib/command-text.ts';
import { request } from '../../api/api.ts';
import { useLive } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { plural, sanitise, until } from '../../model/format.ts';

/** Lists the cron schedules, and runs, pauses and resumes them. */
export function Schedules() {
  const {
    data,
    error: loadError,
    refresh,
  } = useLive(
    'schedules',
    async (abort) => (await request('GET /schedules', {}, { signal: abort })).items,
  );
  const { error, isBusy, run } = useAction();
  if (data.value === null) return <LoadingOrError error={loadError.value} />;
  const change: Change = (action, { id }) =>
    void run(() => request(`POST /schedules/:id/${action}`, { id })).then(refresh);
  const [next] = data.value
    .filter(({ next_at: nextAt }) => nextAt !== null)
    .toSorted((a, b) => Date.parse(a.next_at ?? '') - Date.parse(b.next_at ?? ''));
  return (
    <main>
      <div class="title">
        <h1>Schedules</h1>
        <span class="muted">
          {plural(data.value.length, 'schedule')}
          {next === undefined
            ? ''
            : `; next: ${titleOf(next)}, ${until(next.next_at ?? '', Date.now())}`}
        </span>
      </div>
      <ErrorMessage error={error} />
      <PlainTable
        label="Schedules"
        rows={data.value}
        empty={
          <Empty title="No schedules yet">
            <p>A schedule submits a task at the times of a cron expression.</p>
            <code>muster schedules --help</code>
          </Empty>
        }
        keyOf={({ id }) => id}
        columns={[
          {
            title: 'Schedule',
            cell: (schedule) => (
              <span title={commandText(schedule.command)}>{titleOf(schedule)}</span>
            ),
          },
          {
            title: 'Cron',
            cell: ({ cron, zone }) => (
              <>
                <code>{sanitise(cron)}</code> <span class="muted">{sanitise(zone)}</span>
              </>
            ),
          },
          {
            title: 'Next run',
            cell: ({ next_at: nextAt }) =>
              nextAt === null ? 'paused' : new Date(nextAt).toLocaleString(),
          },
          {
            title: 'Last run',
            cell: ({ last_task_id: taskId, last_state: state }) =>
              taskId === null || state === null ? (
                'never'
              ) : (
                <a href={`/tasks/${taskId}`}>
                  <State state={state} />
                </a>
              ),
          },
        ]}
        actions={(schedule) => <Actions schedule={schedule} isBusy={isBusy} change={change} />}
      />
    </main>
  );
}

type Change = (action: 'pause' | 'resume' | 'run', schedule: ScheduleView) => void;

function Actions({
  schedule,
  isBusy,
  change,
}: {
  readonly schedule: ScheduleView;
  readonly isBusy: boolean;
  readonly change: Change;
}) {
  const isPaused = schedule.is_paused;
  return (
    <>
      {isPaused ? null : (
        <button type="button" disabled={isBusy} onClick={() => change('run', schedule)}>
          Run now
        </button>
      )}
      <button
        type="button"
        disabled={isBusy}
        onClick={() => change(isPaused ? 'resume' : 'pause', schedule)}
      >
        {isPaused ? 'Resume' : 'Pause'}
      </button>
    </>
  );
}

/** Returns the schedule's name, or its command if the name is only the default ID. */
function titleOf({ id, name, command }: ScheduleView): string {
  return sanitise(name === null || name === id ? commandText(command) || id : name);
}
