/** The notification channels on the Alerts page, and the dialog that adds one. */

import { useSignal } from '@preact/signals';
import type { AlertChannelView } from '../../../src/client/client.ts';
import { splitWords } from '../../../src/lib/command-text.ts';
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

const emptyForm = {
  url: '',
  secret: '',
  to: '',
  from: '',
  server: '',
  user: '',
  password: '',
  command: '',
};
const concealed = { type: 'password', autocomplete: 'new-password', required: false } as const;

/** The properties of each kind's text fields. */
const fieldsOfKind = {
  ntfy: [
    {
      name: 'url',
      label: 'Topic URL',
      placeholder: 'https://ntfy.sh/a-hard-to-guess-topic',
      hint: 'Subscribe to the same topic in the ntfy app.',
    },
  ],
  email: [
    { name: 'to', label: 'Recipients', placeholder: 'me@example.org, you@example.org' },
    { name: 'server', label: 'SMTP server', placeholder: 'mail.example.org:587' },
    { name: 'user', label: 'SMTP user (optional)', required: false },
    { name: 'password', label: 'SMTP password (optional)', ...concealed },
    { name: 'from', label: 'Sender (optional)', required: false },
  ],
  webhook: [
    { name: 'url', label: 'Webhook URL', placeholder: 'https://hooks.example.org/abc' },
    { name: 'secret', label: 'Signing secret (optional)', ...concealed },
  ],
  command: [
    {
      name: 'command',
      label: 'Command',
      placeholder: '/usr/local/bin/notify',
      hint: 'Runs without a shell, and receives each notification as JSON on standard input.',
    },
  ],
} as const;

function valueOf(field: keyof typeof emptyForm, text: string) {
  if (field === 'to') return text.split(/[\s,;]+/).filter(Boolean);
  if (field === 'command') return splitWords(text) ?? [];
  return field === 'password' || field === 'secret' ? text : text.trim();
}

function AddChannel({ onClose }: { readonly onClose: () => void }) {
  const kind = useSignal<ChannelKind>('ntfy');
  const channelName = useSignal('');
  const form = useSignal(emptyForm);
  const shouldTest = useSignal(true);
  const fields = fieldsOfKind[kind.value];
  const add = () => {
    const filled = fields.map(({ name }) => name).filter((name) => form.value[name] !== '');
    return request('POST /alerts/channels', {
      ...Object.fromEntries(filled.map((name) => [name, valueOf(name, form.value[name])])),
      kind: kind.value,
      name: channelName.value.trim() || kind.value,
      test: shouldTest.value,
    });
  };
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
