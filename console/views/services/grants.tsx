/** The dialog that manages the grants on a service, volume, secret, share, task or schedule. */

import { useSignal } from '@preact/signals';
import {
  type Access,
  accessLevels,
  accessText,
  type GrantKind,
} from '../../../src/cluster/accounts/model/grants.ts';
import { request } from '../../api/api.ts';
import { maySubmit } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { Dialog, DialogButton } from '../../components/dialog.tsx';
import { ErrorMessage } from '../../components/feedback.tsx';
import { Form, SelectField, TextField } from '../../components/form.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { escapeInvisible, ownerName, sanitise } from '../../model/format.ts';

interface Props {
  readonly kind: GrantKind;
  readonly name: string;
  /** The sanitised text that the page shows, if `name` is an id. */
  readonly title?: string;
  /** Otherwise, the dialog only lets the user accept or give up a grant of their own. */
  readonly mayGrant: boolean;
}

export function GrantsButton(props: Props) {
  return (
    maySubmit() && (
      <DialogButton label="Grants…">
        {(onClose) => <Grants {...props} onClose={onClose} />}
      </DialogButton>
    )
  );
}

function Grants({
  kind,
  name,
  title = sanitise(name),
  mayGrant,
  onClose,
}: Props & { readonly onClose: () => void }) {
  const { data, error, refresh } = useEndpoint('GET /grants', { kind, name });
  const caller = useEndpoint('GET /session').data.value?.actor;
  const action = useAction();
  const grantee = useSignal('');
  const access = useSignal<Access>('read');
  const ofRoot = useSignal<readonly string[]>([]);
  const warnings = useSignal<readonly string[]>([]);
  const chown = useSignal('');
  const needsOwner = ofRoot.value.length > 0 && access.value === 'write';
  const options = accessLevels.flatMap((level) => {
    const text = accessText[kind][level];
    return text === undefined ? [] : [[level, `${level}: ${text}`] as const];
  });
  const button = (label: string, send: () => Promise<unknown>) => (
    <button
      type="button"
      disabled={action.isBusy}
      onClick={() => void action.run(() => send().then(refresh))}
    >
      {label}
    </button>
  );
  const grant = async () => {
    const owner = needsOwner && chown.value.trim();
    const typed = grantee.value.trim();
    const change = await request('POST /grants', {
      kind,
      name,
      // The console shows users without their prefix.
      grantee: typed.includes(':') ? typed : `user:${typed}`,
      access: access.value,
      ...(owner && { chown: owner }),
    });
    warnings.value = change.warnings ?? [];
    ofRoot.value = change.root_directories ?? [];
    if (ofRoot.value.length === 0) grantee.value = '';
    refresh();
  };
  return (
    <Dialog title={`Grants on ${title}`} {...(!mayGrant && { done: 'Close' })} onClose={onClose}>
      <PlainTable
        label="Grants"
        rows={data.value ?? []}
        keyOf={(row) => row.grantee}
        columns={[
          { title: 'Grantee', cell: (row) => ownerName(row.grantee) },
          { title: 'Access', cell: (row) => row.access },
          { title: 'State', cell: (row) => row.state },
          { title: 'Owner', cell: (row) => ownerName(row.owner) },
        ]}
        actions={(row) => (
          <>
            {row.state === 'pending' &&
              row.grantee === caller &&
              button('Accept', () => request('POST /grants/accept', { kind, name }))}
            {(mayGrant || row.grantee === caller) &&
              button('Revoke', () =>
                request('POST /grants/revoke', { kind, name, grantee: row.grantee }),
              )}
          </>
        )}
        empty={<p class="muted">No grants.</p>}
      />
      <ErrorMessage error={action.error ?? error.value} />
      {warnings.value.map((warning) => (
        <p key={warning} class="notice warning-edge">
          Warning: {escapeInvisible(warning)}
        </p>
      ))}
      <p class="muted">Revoking a grant stops the grantee’s work that relies on it.</p>
      {mayGrant && (
        <Form action="Grant" cancel="Close" onCancel={onClose} onSubmit={grant}>
          <TextField
            label="Grantee"
            name="grantee"
            value={grantee}
            hint="The name of a user, or key:NAME"
          />
          <SelectField label="Access" value={access} options={options} />
          {needsOwner && (
            <TextField
              label="New owner of the directory"
              name="chown"
              value={chown}
              hint={`The grantee cannot write to ${sanitise(ofRoot.value.join(', '))} while it belongs to root. Enter a Unix account of that node, and grant again.`}
            />
          )}
        </Form>
      )}
    </Dialog>
  );
}
