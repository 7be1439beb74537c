/** The Images section of the Services page, which shows the available updates. */

import { useSignal } from '@preact/signals';
import { request } from '../../api/api.ts';
import { isAdmin, maySubmit } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { ErrorMessage } from '../../components/feedback.tsx';
import { TextField } from '../../components/form.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { Verdict } from '../../components/state.tsx';
import { ago, sanitise } from '../../model/format.ts';

const verdicts = {
  outdated: ['warning', 'update available'],
  current: ['ok', 'up to date'],
} as const;

export function ImageUpdates() {
  const { data, refresh } = useEndpoint('GET /image-updates');
  const { error, isBusy, run } = useAction();
  if (!data.value?.images.length) return null;
  const { images, schedule } = data.value;
  const check = () => void run(() => request('POST /image-updates/check', {})).then(refresh);
  return (
    <>
      <div class="title second">
        <h2>Images</h2>
        {maySubmit() && (
          <button type="button" disabled={isBusy} onClick={check}>
            {isBusy ? 'Checking…' : 'Check for updates'}
          </button>
        )}
        {isAdmin() && (
          <DialogButton
            label={schedule ? `Schedule: ${sanitise(schedule.cron)}` : 'Schedule…'}
            onClosed={refresh}
          >
            {(onClose) => <Schedule current={schedule?.cron ?? '@daily'} onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <ErrorMessage error={error} />
      <PlainTable
        label="Images"
        rows={images}
        keyOf={({ service }) => service}
        columns={[
          { title: 'Service', cell: ({ service }) => service },
          { title: 'Image', isLong: true, cell: ({ image }) => sanitise(image) },
          {
            title: 'State',
            isLong: true,
            cell: ({ state, reason }) =>
              state === 'unknown' ? (
                <span class="muted">{reason}</span>
              ) : (
                <Verdict level={verdicts[state][0]}>{verdicts[state][1]}</Verdict>
              ),
          },
          {
            title: 'Checked',
            cell: ({ checked_at: at }) => (at === null ? '–' : ago(at, Date.now())),
          },
        ]}
        actions={({ service, state }) =>
          state === 'outdated' ? (
            <a class="button" href={`/services/${service}?tab=change&pull=1`}>
              Update…
            </a>
          ) : null
        }
      />
    </>
  );
}

function Schedule({
  current,
  onClose,
}: {
  readonly current: string;
  readonly onClose: () => void;
}) {
  const cron = useSignal(current);
  const { timeZone: zone } = Intl.DateTimeFormat().resolvedOptions();
  const save = () =>
    request('POST /image-updates/schedule', { cron: cron.value.trim() || null, zone });
  return (
    <Confirm
      title="Check for image updates"
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={save}
    >
      <TextField
        label="Schedule"
        name="cron"
        value={cron}
        required={false}
        hint={`A cron expression in ${zone}, e.g. 0 6 * * *. Leave empty for no schedule. A check updates nothing.`}
      />
    </Confirm>
  );
}
