/** Form controls and dialogs for the trust in a node. */
import { type Signal, useSignal } from '@preact/signals';
import type { NodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { Confirm, ConfirmButton, Dialog } from '../../components/dialog.tsx';
import { Checkbox, SelectField } from '../../components/form.tsx';
import { sanitise } from '../../model/format.ts';

/** What an admin grants to a joining machine. The fields match those of the API. */
export interface Admission {
  readonly lent: boolean;
}

export const managedAdmission: Admission = { lent: false };

const modeOptions = [
  ['managed', 'managed: admins control it, and it runs any work'],
  ['lent', 'lent: obeys its owner, and runs only work that opts in'],
] as const;

/** Selects the mode of a joining machine. */
export function ModeField({ admission }: { readonly admission: Signal<Admission> }) {
  const value = {
    get value() {
      return admission.value.lent ? 'lent' : 'managed';
    },
    set value(mode: 'managed' | 'lent') {
      admission.value = { lent: mode === 'lent' };
    },
  };
  return <SelectField label="Mode" value={value} options={modeOptions} />;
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
        notes.value = (await request('POST /nodes/:id/trust', { id: node.name, trusted })).notes;
      }}
    >
      <p>
        {trusted
          ? 'The node will run any work, and receive secrets and certificates.'
          : 'Work that requires trust is stopped on this node and rescheduled. The node gets no more secrets or certificates, stops acting as a gateway and loses its logins.'}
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
      onConfirm={() => request('POST /nodes/:id/gateway', { id: node.name, enabled })}
    >
      <p>
        A gateway serves public domains and the services that require sign-in. It receives the
        private keys of custom certificates, and can reach every private port.
      </p>
    </ConfirmButton>
  );
}
