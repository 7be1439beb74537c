/** The "Join codes" tab of the Settings page. */

import { useSignal } from '@preact/signals';
import type { JoinCodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { QrCode } from '../../components/copy.tsx';
import { Confirm, Dialog, DialogButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { SelectField, TextField } from '../../components/form.tsx';
import { JoinCommands } from '../nodes/invite.tsx';
import { ModeField, managedAdmission } from '../nodes/node-trust.tsx';
import { InvitationTable } from './invitations.tsx';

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
      <InvitationTable rows={data.value} onChanged={refresh} />
    </section>
  );
}

const lifetimes = [
  ['10', '10 minutes'],
  ['60', '1 hour'],
  ['1440', '1 day'],
  ['4320', '3 days'],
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
  const admission = useSignal(managedAdmission);
  const name = useSignal('');
  const created = useSignal<JoinCodeView | null>(null);
  if (created.value !== null) {
    return (
      <Dialog title="Join code created" done="Done" onClose={onClose}>
        <JoinCommands code={created.value} />
        <p class="muted">On a phone, scan the QR code and paste the command into Termux.</p>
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
          ...(admission.value.lent && { name: name.value.trim() }),
        };
        created.value = await request('POST /join/codes', input);
      }}
    >
      <SelectField label="Node roles" value={kind} options={kinds} />
      <ModeField admission={admission} />
      {admission.value.lent && <TextField label="Node name" name="name" value={name} />}
      <SelectField label="Valid for" value={lifetime} options={lifetimes} />
    </Confirm>
  );
}
