/** The table of invitations, and the dialog that invites a user. */
import { useSignal } from '@preact/signals';
import type { InvitationView, JoinCodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { Confirm, ConfirmButton, Dialog } from '../../components/dialog.tsx';
import { Empty } from '../../components/feedback.tsx';
import { TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { ago, sanitise, until } from '../../model/format.ts';
import { JoinCommands } from '../nodes/invite.tsx';

const columns: readonly PlainColumn<InvitationView>[] = [
  { title: 'ID', cell: ({ id }) => <code>{id}</code> },
  { title: 'Kind', cell: ({ kind, roles }) => [kind, ...roles].join(', ') },
  { title: 'Signs in', cell: ({ user }) => sanitise(user ?? '–') },
  { title: 'Created', cell: (it) => ago(it.created_at, Date.now()) },
  {
    title: 'State',
    cell: (it) =>
      it.used_from === null
        ? `expires ${until(it.expires_at, Date.now())}`
        : `used from ${sanitise(it.used_from)}`,
  },
];

export function InvitationTable(props: {
  readonly rows: readonly InvitationView[];
  readonly onChanged: () => void;
}) {
  return (
    <PlainTable
      empty={<Empty title="No invitations" />}
      label="Invitations"
      columns={columns}
      rows={props.rows}
      keyOf={({ id }) => id}
      actions={({ id, kind, used_from: usedFrom }) => (
        <ConfirmButton
          label="Revoke…"
          class="dangerous"
          title={`Revoke invitation ${id}?`}
          action="Revoke"
          onClosed={props.onChanged}
          onConfirm={() =>
            request(kind === 'user' ? 'DELETE /user-invitations/:id' : 'DELETE /join/codes/:id', {
              id,
              undo: usedFrom !== null,
            })
          }
        >
          <p>
            {usedFrom === null
              ? 'The invitation can no longer be used.'
              : 'This also removes the node, the login or the user that the invitation created.'}
          </p>
        </ConfirmButton>
      )}
    />
  );
}

/** Invites a new user, or a device of the given `user`. */
export function InviteUser({
  user,
  onClose,
}: {
  readonly user?: string;
  readonly onClose: () => void;
}) {
  const name = useSignal(user ?? '');
  const created = useSignal<JoinCodeView | null>(null);
  if (created.value !== null) {
    return (
      <Dialog title="Invitation created" done="Done" onClose={onClose}>
        <JoinCommands code={created.value} />
      </Dialog>
    );
  }
  return (
    <Confirm
      title={user === undefined ? 'Invite user' : 'Add a device'}
      action="Invite"
      cancel="Cancel"
      onClose={() => (created.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        created.value = await request('POST /user-invitations', { name: name.value.trim() });
      }}
    >
      <p>The invitation is one line that installs the command-line client and signs in.</p>
      {user === undefined && (
        <TextField
          label="Name"
          name="name"
          value={name}
          maxLength={32}
          hint="A new user becomes a submitter."
        />
      )}
    </Confirm>
  );
}
