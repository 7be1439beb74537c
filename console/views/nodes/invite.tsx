/** The "Add node" button and its dialog. */

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { JoinCodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useAction } from '../../api/use-action.ts';
import { Dialog, DialogButton } from '../../components/dialog.tsx';
import { ErrorMessage, Loading } from '../../components/feedback.tsx';
import { Checkbox } from '../../components/form.tsx';
import { CopyText } from '../../components/share.tsx';
import { Summary } from '../../components/summary.tsx';
import { TrustField, trustedAdmission } from './node-trust.tsx';

const grantLabels = [
  ['gateway', 'Gateway: serves public domains and services that require sign-in'],
  ['allow_upgrades', 'Allow remote upgrades with executables that the controller signs'],
  [
    'allow_unisolated',
    'Run work without a sandbox or on the host network if the node cannot isolate it',
  ],
] as const;

/** A button that shows the command to run on a new machine. */
export function AddNodeButton({ isPrimary = false }: { readonly isPrimary?: boolean }) {
  return (
    <DialogButton label="Add node" class={isPrimary ? 'primary' : ''}>
      {(onClose) => <AddNodeDialog onClose={onClose} />}
    </DialogButton>
  );
}

/** Creates a join code and shows the commands that use it. */
function AddNodeDialog({ onClose }: { readonly onClose: () => void }) {
  const code = useSignal<JoinCodeView | null>(null);
  const { error, isBusy, run } = useAction();
  const admission = useSignal(trustedAdmission);
  const { untrusted } = admission.value;
  const grants = useSignal({ gateway: false, allow_upgrades: false, allow_unisolated: false });
  const options = { untrusted, ...(!untrusted && grants.value) };
  const wanted = JSON.stringify(options);
  const requested = useSignal('');
  useEffect(() => {
    const previous = code.value;
    if (isBusy || error !== null || requested.value === wanted) return;
    requested.value = wanted;
    code.value = null;
    void run(async () => {
      // The previous code would admit a machine with other permissions. Revoking it fails if it was used.
      if (previous) await request('DELETE /join/codes/:id', { id: previous.id }).catch(() => null);
      code.value = await request('POST /join/codes', options);
    });
  }, [wanted, isBusy]);
  return (
    <Dialog title="Add node" done="Close" onClose={onClose}>
      <TrustField admission={admission} />
      {!untrusted &&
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
      {code.value === null && error === null ? <Loading /> : null}
      {code.value === null ? null : (
        <>
          <JoinCommands code={code.value} />
          <p class="muted">
            This single-use join code expires at{' '}
            {new Date(code.value.expires_at).toLocaleTimeString()}.{' '}
            {code.value.trusted
              ? 'Local users of the new node can submit tasks and manage their own.'
              : 'Local users of the new node have no access to the cluster.'}
          </p>
        </>
      )}
    </Dialog>
  );
}

/** The commands that join a machine with the given code. */
export function JoinCommands({ code }: { readonly code: JoinCodeView }) {
  return (
    <>
      <p>Run this command on the new machine to install Muster and join the cluster:</p>
      <CopyText text={code.install_command} />
      <details class="more">
        <Summary>On Windows, in PowerShell</Summary>
        <CopyText text={code.powershell_command} />
      </details>
      <p>If Muster is already installed:</p>
      <CopyText text={code.command} />
    </>
  );
}
