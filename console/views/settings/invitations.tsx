/** The table of invitations, and the dialog that invites a user. */

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type {
  ApiRole,
  InvitationView,
  JoinCodeView,
  OutputOf,
} from '../../../src/client/client.ts';
import { request, unwrapForm } from '../../api/api.ts';
import { identity } from '../../api/identity.ts';
import { useAction } from '../../api/use-action.ts';
import { CopyText } from '../../components/copy.tsx';
import { Confirm, ConfirmButton, Dialog } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { SelectField, TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { RemovalButton } from '../../components/removal.tsx';
import { Summary } from '../../components/summary.tsx';
import { ago, sanitise, until } from '../../model/format.ts';
import { JoinCommands } from '../nodes/invite.tsx';
import { roleOptions } from './role-options.ts';

const columns: readonly PlainColumn<InvitationView>[] = [
  { title: 'ID', cell: ({ id }) => <code>{id}</code> },
  { title: 'Kind', cell: ({ kind, roles }) => [kind, ...roles].join(', ') },
  { title: 'Node', cell: ({ node, name }) => sanitise(node ?? name ?? '–') },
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
const userColumns = columns.filter(({ title }) => title !== 'Node');

export function InvitationTable(props: {
  readonly rows: readonly InvitationView[];
  readonly onChanged: () => void;
}) {
  return (
    <PlainTable
      empty={<Empty title="No invitations" />}
      label="Invitations"
      columns={props.rows.some(({ kind }) => kind !== 'user') ? columns : userColumns}
      rows={props.rows}
      keyOf={({ id }) => id}
      actions={(row) => <Revoke invitation={row} onClosed={props.onChanged} />}
    />
  );
}

function Revoke({
  invitation: { id, kind, node, used_from: usedFrom, is_node_removed: isRemoved },
  onClosed,
}: {
  readonly invitation: InvitationView;
  readonly onClosed: () => void;
}) {
  const path = kind === 'user' ? '/user-invitations/:id' : '/join/codes/:id';
  if (isRemoved) return <span class="muted">Node removed</span>;
  if (usedFrom === null) {
    return (
      <ConfirmButton
        label="Revoke…"
        class="dangerous"
        title={`Revoke invitation ${id}?`}
        action="Revoke"
        onClosed={onClosed}
        onConfirm={() => request(`DELETE ${path}`, { id })}
      >
        <p>The invitation can no longer be used.</p>
      </ConfirmButton>
    );
  }
  return (
    <RemovalButton
      label="Undo…"
      title={`Undo invitation ${id}, which was used from ${sanitise(usedFrom)}?`}
      action="Undo"
      {...(node !== null && { name: sanitise(node) })}
      onClosed={onClosed}
      preview={(signal) => request(`GET ${path}/removal`, { id }, { signal })}
      remove={(acceptance) =>
        kind === 'user'
          ? request('DELETE /user-invitations/:id', { id, undo: true })
          : request('DELETE /join/codes/:id', { id, undo: true, ...acceptance })
      }
    >
      <p>
        {kind === 'user'
          ? 'This removes the login or the user that the invitation created. If it set a password, the user loses that password and all logins and keys.'
          : `This removes ${sanitise(node ?? 'the node')}, which joined with the invitation, from the cluster.`}
      </p>
    </RemovalButton>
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

/** An invitation has a link only until its user has a password. */
function SigninLink() {
  const link = useSignal<OutputOf<'POST /signin-links'> | null>(null);
  const { error, run } = useAction();
  useEffect(() => void run(async () => (link.value = await request('POST /signin-links', {}))), []);
  if (link.value === null) return <LoadingOrError error={error} />;
  return (
    <>
      <p>
        To sign a browser in, open this link on the device. It works once, and expires{' '}
        {until(link.value.expires_at, Date.now())}.
      </p>
      <CopyText text={link.value.url} />
      <h3>For the command line</h3>
    </>
  );
}

function NewInvitation({ code }: { readonly code: JoinCodeView }) {
  if (code.link === null) {
    return (
      <>
        {code.user === identity.value?.user && <SigninLink />}
        <JoinCommands code={code} />
      </>
    );
  }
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
