/** The table of invitations, and the dialog that invites a user. */
import { useSignal } from '@preact/signals';
import type { ApiRole, InvitationView, JoinCodeView } from '../../../src/client/client.ts';
import { request, unwrapForm } from '../../api/api.ts';
import { CopyText } from '../../components/copy.tsx';
import { Confirm, ConfirmButton, Dialog } from '../../components/dialog.tsx';
import { Empty } from '../../components/feedback.tsx';
import { SelectField, TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { Summary } from '../../components/summary.tsx';
import { ago, sanitise, until } from '../../model/format.ts';
import { JoinCommands } from '../nodes/invite.tsx';
import { roleOptions } from './role-options.ts';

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
              : 'This also removes the node, the login or the user that the invitation created. If it set a password, the user loses that password and all logins and keys.'}
          </p>
        </ConfirmButton>
      )}
    />
  );
}

/** Invites a new user, or the existing `user`. */
export function InviteUser({
  title,
  user,
  onClose,
}: {
  readonly title: string;
  readonly user?: string;
  readonly onClose: () => void;
}) {
  const name = useSignal('');
  const role = useSignal<ApiRole>('submitter');
  const created = useSignal<JoinCodeView | null>(null);
  if (created.value !== null) {
    return (
      <Dialog title="Invitation created" done="Done" onClose={onClose}>
        <NewInvitation code={created.value} />
      </Dialog>
    );
  }
  const invite = async () => {
    if (user !== undefined) return await request('POST /user-invitations', { name: user });
    const newName = name.value.trim().toLowerCase();
    // The invitation would give the new person the account of the existing user.
    if ((await request('GET /users', {})).some((it) => it.name === newName))
      unwrapForm({
        ok: false,
        field: 'name',
        problem: 'this user exists; choose another name, or use the buttons in the user’s row',
      });
    return await request('POST /user-invitations', { name: newName, role: role.value });
  };
  return (
    <Confirm
      title={title}
      action="Invite"
      cancel="Cancel"
      onClose={() => (created.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        created.value = await invite();
      }}
    >
      {user === undefined ? (
        <>
          <p>
            You get a link to pass on. The new user opens it in a browser and chooses a password.
          </p>
          <TextField
            label="Name"
            name="name"
            value={name}
            maxLength={32}
            hint="Lower-case letters, digits, dots and dashes."
          />
          <SelectField label="Role" value={role} options={roleOptions} />
        </>
      ) : (
        <p>The invitation signs one device in as {sanitise(user)}.</p>
      )}
    </Confirm>
  );
}

function NewInvitation({ code }: { readonly code: JoinCodeView }) {
  if (code.link === null) return <JoinCommands code={code} />;
  return (
    <>
      <p>
        Send this link to <b>{sanitise(code.user ?? '')}</b>. It works once, and expires{' '}
        {until(code.expires_at, Date.now())}.
      </p>
      <CopyText text={code.link} />
      <details class="more">
        <Summary>Use the command line instead</Summary>
        <JoinCommands code={code} />
      </details>
    </>
  );
}
