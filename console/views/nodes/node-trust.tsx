/** Form controls and dialogs for the trust in a node. */
import { type Signal, useSignal } from '@preact/signals';
import type { NodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { Confirm, ConfirmButton, Dialog } from '../../components/dialog.tsx';
import { bindField, Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { sanitise } from '../../model/format.ts';
import { type LocalRoleOption, localRoleOptions } from '../settings/role-options.ts';

/** What an admin grants to a joining machine. The fields match those of the API. */
export interface Admission {
  readonly untrusted: boolean;
  readonly local_role: LocalRoleOption;
}

export const trustedAdmission: Admission = { untrusted: false, local_role: 'submitter' };
const untrustedAdmission: Admission = { untrusted: true, local_role: 'none' };

const trustOptions = [
  ['trusted', 'trusted: runs any work and receives secrets'],
  ['untrusted', 'untrusted (borrowed): runs only work that allows it'],
] as const;

/** Selects the trust in a joining machine, and resets its local role to the matching default. */
export function TrustField({ admission }: { readonly admission: Signal<Admission> }) {
  const value = {
    get value() {
      return admission.value.untrusted ? 'untrusted' : 'trusted';
    },
    set value(trust: 'trusted' | 'untrusted') {
      admission.value = trust === 'trusted' ? trustedAdmission : untrustedAdmission;
    },
  };
  return <SelectField label="Trust" value={value} options={trustOptions} />;
}

/** Selects the trust and the local role of a joining machine. */
export function AdmissionFields({ admission }: { readonly admission: Signal<Admission> }) {
  const options = localRoleOptions.filter(
    ([role]) => !admission.value.untrusted || (role !== 'operator' && role !== 'admin'),
  );
  return (
    <>
      <TrustField admission={admission} />
      <SelectField
        label="Local role (for users of the node’s CLI)"
        value={bindField(admission, 'local_role')}
        options={options}
      />
    </>
  );
}

/** The checkbox with which a task or service opts in to untrusted nodes. */
export function AllowUntrusted(props: {
  readonly isOn: boolean;
  readonly onChange: (isOn: boolean) => void;
}) {
  return (
    <Checkbox
      label="Allow untrusted nodes (not used for work with secrets, volumes or links)"
      {...props}
    />
  );
}

/** Confirms a change of trust, and then shows its effects. */
export function ChangeTrust({
  node,
  onClose,
}: {
  readonly node: NodeView;
  readonly onClose: () => void;
}) {
  const notes = useSignal<readonly string[] | null>(null);
  // The node's row changes while the result is shown.
  const { value: trusted } = useSignal(!node.trusted);
  const name = sanitise(node.name);
  if (notes.value !== null) {
    return (
      <Dialog
        title={`${name} is now ${trusted ? 'trusted' : 'untrusted'}`}
        done="Done"
        onClose={onClose}
      >
        {notes.value.map((note) => (
          <p key={note}>{sanitise(note)}</p>
        ))}
      </Dialog>
    );
  }
  const action = trusted ? 'Trust' : 'Untrust';
  return (
    <Confirm
      title={`${action} ${name}?`}
      action={action}
      onClose={() => (notes.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        notes.value = (await request('POST /nodes/:id/trust', { id: node.id, trusted })).notes;
      }}
    >
      <p>
        {trusted
          ? 'The node will run any work, and receive secrets and certificates.'
          : 'Work that requires trust is stopped on this node and rescheduled. The node gets no more secrets or certificates, stops acting as a gateway and loses its local role.'}
      </p>
    </Confirm>
  );
}

/** Grants or revokes the gateway role. */
export function GatewayButton({
  node,
  onChanged,
}: {
  readonly node: NodeView;
  readonly onChanged: () => void;
}) {
  const enabled = !node.roles.includes('gateway');
  const action = enabled ? 'Grant gateway role' : 'Revoke gateway role';
  return (
    <ConfirmButton
      label={`${action}…`}
      title={`Gateway role of ${sanitise(node.name)}`}
      action={action}
      onClosed={onChanged}
      onConfirm={() => request('POST /nodes/:id/gateway', { id: node.id, enabled })}
    >
      <p>
        A gateway serves public domains and the services that require sign-in. It receives the
        private keys of custom certificates, and can reach every private port.
      </p>
    </ConfirmButton>
  );
}

/** Maps a node's local users to an account, or removes the mapping. */
export function MapLocalUser({
  node,
  onClose,
}: {
  readonly node: NodeView & { readonly local_user?: string | null };
  readonly onClose: () => void;
}) {
  const user = useSignal(node.local_user ?? '');
  const save = () =>
    request('POST /nodes/:id/local-user', { id: node.id, local_user: user.value.trim() || null });
  return (
    <Confirm
      title={`Local user of ${sanitise(node.name)}`}
      action="Save"
      onClose={onClose}
      onConfirm={save}
    >
      <p>
        Commands that run on this node will control all of the user’s work, including secrets. The
        user also takes over the work that was submitted from this node.
      </p>
      <TextField
        label="User"
        name="local_user"
        value={user}
        required={false}
        maxLength={32}
        hint="Leave empty to remove the mapping."
      />
    </Confirm>
  );
}
