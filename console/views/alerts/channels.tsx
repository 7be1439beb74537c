/** The notification channels on the Alerts page, and the dialog that adds one. */

import { useSignal } from '@preact/signals';
import type { AlertChannelView } from '../../../src/client/client.ts';
import type { ChannelKind } from '../../../src/observability/alerts/model/channel.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { Confirm, ConfirmButton, DialogButton } from '../../components/dialog.tsx';
import { ErrorMessage } from '../../components/feedback.tsx';
import { bindField, Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { channelOf, emptyChannel, fieldsOfKind } from '../../model/channel-form.ts';
import { ago, sanitise } from '../../model/format.ts';

const pollMs = 10_000;

const columns: readonly PlainColumn<AlertChannelView>[] = [
  { title: 'Name', cell: ({ name }) => <b>{name}</b> },
  { title: 'Kind', cell: ({ kind }) => kind },
  { title: 'Destination', isLong: true, cell: ({ target }) => sanitise(target) },
  {
    title: 'State',
    isLong: true,
    cell: ({ state, waiting, error }) => (
      <div>
        <State state={state} />
        {waiting === 0 ? '' : `, ${waiting} queued`}
        {error === null ? null : <div class="danger">{sanitise(error)}</div>}
      </div>
    ),
  },
  { title: 'Last sent', cell: (it) => ago(it.last_sent_at, Date.now()) },
];

/** Lists, adds, tests and removes notification channels. */
export function AlertChannels() {
  const { data, refresh } = useEndpoint('GET /alerts/channels', {}, pollMs);
  const outcome = useSignal('');
  const { error, isBusy, run } = useAction();
  const test = (channel: string) =>
    run(async () => {
      outcome.value = '';
      const [result] = await request('POST /alerts/test', { channel });
      outcome.value = `The test notification to ${channel} ${result?.ok ? 'was sent' : 'failed'}.`;
    }).then(refresh);
  const onClosed = () => {
    outcome.value = '';
    refresh();
  };
  return (
    <section aria-label="Notification channels">
      <div class="title">
        <h2>Notification channels</h2>
        {isAdmin() && (
          <DialogButton label="Add channel…" onClosed={onClosed}>
            {(onClose) => <AddChannel onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <ErrorMessage error={error} />
      <PlainTable
        label="Notification channels"
        columns={columns}
        rows={data.value ?? []}
        keyOf={({ name }) => name}
        empty={
          data.value && (
            <p class="muted">
              No channels. Add one to receive alerts on your phone, by email or in a chat.
            </p>
          )
        }
        actions={({ name }) =>
          isAdmin() && (
            <>
              <button type="button" disabled={isBusy} onClick={() => void test(name)}>
                Send test
              </button>
              <ConfirmButton
                label="Remove…"
                class="dangerous"
                title={`Remove the channel ${name}?`}
                action="Remove"
                onClosed={onClosed}
                onConfirm={() => request('DELETE /alerts/channels/:name', { name })}
              >
                <p>The channel receives no more notifications, and its credentials are deleted.</p>
              </ConfirmButton>
            </>
          )
        }
      />
      <div role="status">{outcome.value && <p>{outcome.value}</p>}</div>
    </section>
  );
}

const kinds = [
  ['ntfy', 'ntfy: push notifications'],
  ['email', 'Email'],
  ['webhook', 'Webhook: Slack, Discord and others'],
  ['command', 'Command on the controller'],
] as const;

function AddChannel({ onClose }: { readonly onClose: () => void }) {
  const kind = useSignal<ChannelKind>('ntfy');
  const channelName = useSignal('');
  const form = useSignal(emptyChannel);
  const shouldTest = useSignal(true);
  const fields = fieldsOfKind[kind.value];
  const add = () =>
    request('POST /alerts/channels', {
      ...channelOf(kind.value, form.value),
      name: channelName.value.trim() || kind.value,
      test: shouldTest.value,
    });
  return (
    <Confirm title="Add notification channel" action="Add" onClose={onClose} onConfirm={add}>
      <SelectField label="Kind" value={kind} options={kinds} />
      {fields.map((field) => (
        <TextField key={field.name} {...field} value={bindField(form, field.name)} />
      ))}
      <TextField
        label="Name (optional)"
        name="name"
        value={channelName}
        required={false}
        placeholder={kind.value}
        hint="Lower-case letters, digits and dashes."
      />
      <Checkbox
        label="Send a test notification first"
        isOn={shouldTest.value}
        onChange={(isOn) => (shouldTest.value = isOn)}
      />
      <p class="muted">URLs and passwords are stored encrypted, and are not shown again.</p>
    </Confirm>
  );
}
