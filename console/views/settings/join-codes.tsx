/** The "Join codes" tab of the Settings page. */
import { useSignal } from '@preact/signals';
import type { ActiveJoinCodeView, JoinCodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Confirm, ConfirmButton, Dialog, DialogButton } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { SelectField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { QrCode } from '../../components/share.tsx';
import { ago, until } from '../../model/format.ts';
import { JoinCommands } from '../nodes/invite.tsx';
import { TrustField, trustedAdmission } from '../nodes/node-trust.tsx';

const columns: readonly PlainColumn<ActiveJoinCodeView>[] = [
  { title: 'Code', cell: ({ id }) => <code>{id}</code> },
  { title: 'Roles', cell: ({ roles }) => roles.join(', ') },
  { title: 'Trust', cell: ({ trusted }) => (trusted ? 'trusted' : 'untrusted') },
  { title: 'Created', cell: (code) => ago(code.created_at, Date.now()) },
  { title: 'Expires', cell: (code) => until(code.expires_at, Date.now()) },
];

/** Lists, creates and revokes join codes. */
export function JoinCodes() {
  const { data, error, refresh } = useEndpoint('GET /join/codes');
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <section aria-label="Join codes">
      <p class="muted">
        A join code lets one machine join without approval. Without a code, run{' '}
        <code>muster join</code> on a machine on this network and approve it under{' '}
        <a href="/nodes">Nodes</a>.
      </p>
      <div class="buttons">
        <DialogButton label="Create join code" class="primary" onClosed={refresh}>
          {(onClose) => <NewJoinCode onClose={onClose} />}
        </DialogButton>
      </div>
      <PlainTable
        empty={<Empty title="No active join codes" />}
        label="Join codes"
        columns={columns}
        rows={data.value}
        keyOf={({ id }) => id}
        actions={({ id }) => (
          <ConfirmButton
            label="Revoke…"
            class="dangerous"
            title={`Revoke join code ${id}?`}
            action="Revoke"
            onClosed={refresh}
            onConfirm={() => request('DELETE /join/codes/:id', { id })}
          >
            <p>The code can no longer be used. Nodes that have already joined are not affected.</p>
          </ConfirmButton>
        )}
      />
    </section>
  );
}

const lifetimes = [
  ['10', '10 minutes'],
  ['60', '1 hour'],
  ['1440', '1 day'],
] as const;
const kinds = [
  ['both', 'worker and memory'],
  ['worker', 'worker: runs tasks'],
  ['memory', 'memory: provides remote memory'],
] as const;
const rolesOf = { both: ['worker', 'memory'], worker: ['worker'], memory: ['memory'] } as const;

/** The dialog that creates a join code and then shows it. */
function NewJoinCode({ onClose }: { readonly onClose: () => void }) {
  const lifetime = useSignal<(typeof lifetimes)[number][0]>('10');
  const kind = useSignal<(typeof kinds)[number][0]>('both');
  const admission = useSignal(trustedAdmission);
  const created = useSignal<JoinCodeView | null>(null);
  if (created.value !== null) {
    return (
      <Dialog title="Join code created" done="Done" onClose={onClose}>
        <JoinCommands code={created.value} />
        <p class="muted">
          On a phone, scan the QR code and paste the command into Termux. This code is shown only
          once and expires {until(created.value.expires_at, Date.now())}.
        </p>
        <QrCode text={created.value.install_command} label="QR code of the install command" />
      </Dialog>
    );
  }
  return (
    <Confirm
      title="Create join code"
      action="Create"
      cancel="Cancel"
      onClose={() => (created.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        const input = {
          ttl_ms: Number(lifetime.value) * 60_000,
          roles: rolesOf[kind.value],
          ...admission.value,
        };
        created.value = await request('POST /join/codes', input);
      }}
    >
      <SelectField label="Node roles" value={kind} options={kinds} />
      <TrustField admission={admission} />
      <SelectField label="Valid for" value={lifetime} options={lifetimes} />
    </Confirm>
  );
}
