/** The "Add node" button and its dialog. */

import { signal, useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { InputOf, JoinCodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { CopyText } from '../../components/copy.tsx';
import { Dialog } from '../../components/dialog.tsx';
import { ErrorMessage, Loading, LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, TextField } from '../../components/form.tsx';
import { State } from '../../components/state.tsx';
import { Summary } from '../../components/summary.tsx';
import { sanitise, until } from '../../model/format.ts';
import { ModeField, managedAdmission } from './node-trust.tsx';

const grantLabels = [
  ['gateway', 'Gateway: serves public domains and services that require sign-in'],
  ['login', 'Sign me in on the machine'],
] as const;

const isOpen = signal(false);
const close = () => {
  isOpen.value = false;
};

/** A button that shows the command to run on a new machine. */
export function AddNodeButton({ isPrimary = false }: { readonly isPrimary?: boolean }) {
  return (
    isAdmin() && (
      <button
        type="button"
        class={isPrimary ? 'primary' : ''}
        onClick={() => (isOpen.value = true)}
      >
        Add node
      </button>
    )
  );
}

/** The shell renders this dialog, because a page may remove its button when the machine joins. */
export function AddNodeDialog() {
  return isOpen.value ? (
    <Dialog title="Add node" done="Close" onClose={close}>
      <NodeInvitation />
    </Dialog>
  ) : null;
}

/** Creates a join code, and shows the commands that use it until a machine has joined. */
function NodeInvitation() {
  const code = useSignal<JoinCodeView | null>(null);
  const { error, isBusy, run } = useAction();
  const admission = useSignal(managedAdmission);
  const { lent } = admission.value;
  const grants = useSignal({ gateway: false, login: false });
  const typedName = useSignal('');
  const name = useSignal('');
  const lacksName = lent && name.value === '';
  const options: InputOf<'POST /join/codes'> = lent ? { lent, name: name.value } : grants.value;
  const wanted = JSON.stringify(options);
  const requested = useSignal('');
  useEffect(() => {
    const previous = code.value;
    if (isBusy || requested.value === wanted) return;
    requested.value = wanted;
    code.value = null;
    void run(async () => {
      // The previous code would admit a machine with other permissions. Revoking it fails if it was used.
      if (previous) await request('DELETE /join/codes/:id', { id: previous.id }).catch(() => null);
      if (!lacksName) code.value = await request('POST /join/codes', options);
    });
  }, [wanted, isBusy, requested.value]);
  const invitations = useEndpoint('GET /join/codes').data.value;
  const nodeId = invitations?.find(({ id }) => id === code.value?.id)?.node_id;
  const restart = () => {
    code.value = null;
    for (const text of [typedName, name, requested]) text.value = '';
  };
  if (nodeId) return <JoinedNode id={nodeId} onAnother={restart} />;
  return (
    <>
      <ModeField admission={admission} />
      {lent && (
        <>
          <TextField
            label="Node name"
            name="name"
            value={typedName}
            required={false}
            hint="Work that names this node runs on it."
          />
          <button
            type="button"
            onClick={() => {
              name.value = typedName.value.trim();
            }}
          >
            Create invitation
          </button>
        </>
      )}
      {!lent &&
        grantLabels.map(([grant, label]) => (
          <Checkbox
            key={grant}
            label={label}
            isOn={grants.value[grant]}
            onChange={(isOn) => {
              grants.value = { ...grants.value, [grant]: isOn };
            }}
          />
        ))}
      <ErrorMessage error={error} />
      {code.value === null && error === null && !lacksName ? <Loading /> : null}
      {code.value === null ? null : (
        <>
          <JoinCommands code={code.value} />
          <p role="status">Waiting for the machine to join…</p>
        </>
      )}
    </>
  );
}

function JoinedNode({ id, onAnother }: { readonly id: string; readonly onAnother: () => void }) {
  const { data, error } = useEndpoint('GET /nodes/:id', { id });
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <>
      <p role="status">
        <a href={`/nodes/${id}`} onClick={close}>
          {sanitise(data.value.name)}
        </a>{' '}
        has joined the cluster. <State state={data.value.state} />
      </p>
      <button type="button" onClick={onAnother}>
        Add another node
      </button>
    </>
  );
}

/** The commands that accept an invitation. */
export function JoinCommands({ code }: { readonly code: JoinCodeView }) {
  return (
    <>
      <p>{sanitise(code.summary)} Paste this line into a shell on that machine:</p>
      <CopyText text={code.install_command} />
      <details class="more">
        <Summary>With wget</Summary>
        <CopyText text={code.wget_command} />
      </details>
      <details class="more">
        <Summary>On Windows, in PowerShell</Summary>
        <CopyText text={code.powershell_command} />
      </details>
      <p>If Muster is already installed:</p>
      <CopyText text={code.command} />
      <p class="muted">
        The invitation works once, and expires {until(code.expires_at, Date.now())}.
      </p>
    </>
  );
}
