/** The Schedules page. */

import type { ScheduleView } from '../../../src/client/client.ts';
import { commandText } from '../../../src/lib/command-text.ts';
import { request } from '../../api/api.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { ConfirmButton, DialogButton } from '../../components/dialog.tsx';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { ago, plural, sanitise, timeInZone, until } from '../../model/format.ts';
import { GrantsButton } from '../services/grants.tsx';
import { CreateSchedule, EditSchedule } from './schedule-form.tsx';

/** Lists the cron schedules, and creates, edits, runs, pauses, resumes and removes them. */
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
        <h1>
          <a href="/tasks">Tasks</a> <span class="muted">/</span> Schedules
        </h1>
        <span class="muted">
          {plural(data.value.length, 'schedule')}
          {next === undefined ? '' : `, next run ${until(next.next_at ?? '', Date.now())}`}
        </span>
        {maySubmit() && (
          <DialogButton label="Create schedule…" class="primary" onClosed={refresh}>
            {(onClose) => <CreateSchedule onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <ErrorMessage error={error} />
      <PlainTable
        label="Schedules"
        rows={data.value}
        empty={
          <Empty title="No schedules yet">
            <p>
              A schedule runs a command at regular times, on its own or with a project’s service.
            </p>
          </Empty>
        }
        keyOf={({ id }) => id}
        columns={[
          {
            title: 'Schedule',
            isLong: true,
            cell: (schedule) => (
              <>
                {titleOf(schedule)}
                {schedule.service && <span class="muted"> with {sanitise(schedule.service)}</span>}
                {schedule.name !== null && schedule.name !== schedule.id && (
                  <div>
                    <code class="muted">{sanitise(commandText(schedule.command))}</code>
                  </div>
                )}
              </>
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
            cell: ({ next_at: at, zone }) =>
              at === null ? (
                'paused'
              ) : (
                <>
                  {timeInZone(at, zone)}
                  <div class="muted">{until(at, Date.now())}</div>
                </>
              ),
          },
          {
            title: 'Last run',
            cell: ({ id, last_state: state, last_at: at }) =>
              state === null ? (
                'never'
              ) : (
                <>
                  <State state={state} /> {at && <span class="muted">{ago(at, Date.now())}</span>}
                  <div>
                    <a href={`/tasks?q=schedule:${id}`}>All runs</a>
                  </div>
                </>
              ),
          },
        ]}
        actions={(schedule) =>
          mayManage(schedule) ? (
            <Actions schedule={schedule} isBusy={isBusy} change={change} onChanged={refresh} />
          ) : (
            // A grant shows the whole schedule, and allows a start.
            maySubmit() &&
            !schedule.is_summary && (
              <button type="button" disabled={isBusy} onClick={() => change('run', schedule)}>
                Run now
              </button>
            )
          )
        }
      />
    </main>
  );
}

type Change = (action: 'pause' | 'resume' | 'run', schedule: ScheduleView) => void;

function Actions({
  schedule,
  isBusy,
  change,
  onChanged,
}: {
  readonly schedule: ScheduleView;
  readonly isBusy: boolean;
  readonly change: Change;
  readonly onChanged: () => void;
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
      <DialogButton label="Edit…" onClosed={onChanged}>
        {(onClose) => <EditSchedule schedule={schedule} onClose={onClose} />}
      </DialogButton>
      <GrantsButton kind="schedule" name={schedule.id} title={titleOf(schedule)} mayGrant />
      <ConfirmButton
        label="Remove…"
        class="dangerous"
        title={`Remove the schedule ${titleOf(schedule)}?`}
        action="Remove"
        onConfirm={() => request('DELETE /schedules/:id', { id: schedule.id }).then(onChanged)}
      >
        <p>The schedule starts no more runs. A run that has already started continues.</p>
      </ConfirmButton>
    </>
  );
}

/** Returns the schedule's name, or its command if the name is only the default ID. */
function titleOf({ id, name, command }: ScheduleView): string {
  return sanitise(name === null || name === id ? commandText(command) || id : name);
}
