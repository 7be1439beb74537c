/** The schedules on the Tasks page. */
import type { ScheduleView } from '../../src/client/client.ts';
import { commandText } from '../../src/lib/command-text.ts';
import { request } from '../api/api.ts';
import { useLive } from '../api/live.ts';
import { useAction } from '../api/use-action.ts';
import { ErrorMessage } from '../components/feedback.tsx';
import { PlainTable } from '../components/plain-table.tsx';
import { State } from '../components/state.tsx';
import { plural, sanitise, until } from '../model/format.ts';

/** A collapsible list of schedules, shown above the task table. */
export function Schedules() {
  const { data, refresh } = useLive(
    'schedules',
    async (abort) => (await request('GET /schedules', {}, { signal: abort })).items,
  );
  const { error, isBusy, run } = useAction();
  if (data.value === null || data.value.length === 0) return null;
  const change: Change = (action, { id }) =>
    void run(() => request(`POST /schedules/:id/${action}`, { id })).then(refresh);
  const [next] = data.value
    .filter(({ next_at: nextAt }) => nextAt !== null)
    .toSorted((a, b) => Date.parse(a.next_at ?? '') - Date.parse(b.next_at ?? ''));
  return (
    <details class="box" aria-label="Schedules">
      <summary>
        {plural(data.value.length, 'schedule')}{' '}
        <span class="muted">
          {next === undefined
            ? 'paused'
            : `next: ${titleOf(next)}, ${until(next.next_at ?? '', Date.now())}`}
        </span>
      </summary>
      <ErrorMessage error={error} />
      <PlainTable
        label="Schedules"
        rows={data.value}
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
              taskId === null || state === null ? null : (
                <a href={`/tasks/${taskId}`}>
                  <State state={state} />
                </a>
              ),
          },
        ]}
        actions={(schedule) => <Actions schedule={schedule} isBusy={isBusy} change={change} />}
      />
    </details>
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
  return sanitise(name === null || name === id ? commandText(command) : name);
}
