import { type Signal, useSignal } from '@preact/signals';
import type { ApiRole, UserView } from '../../../src/client/client.ts';
import { useAct } from '../../api/act.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Asking, Confirm, Opener } from '../../parts/dialog.tsx';
import { Choice, TextField } from '../../parts/form.tsx';
import { Empty, Meanwhile, Problem } from '../../parts/notice.tsx';
import { type PlainColumn, PlainTable } from '../../parts/plain-table.tsx';
import { State } from '../../parts/state.tsx';
import { ago, count, visible } from '../../pure/format.ts';
import { roleOptions } from './role-text.ts';

/** The accounts of people. */
export function Users() {
  const { data, error: unread, refresh } = useEndpoint('GET /users');
  const who = useEndpoint('GET /session', {}, 60_000).data.value;
  const { error, run } = useAct();
  const setRole = ({ name }: UserView, role: ApiRole) =>
    run(() => request('POST /users/:name/role', { name, role })).then(refresh);
  if (data.value === null) return <Meanwhile error={unread.value} />;
  return (
    <section aria-label="Users">
      <p class="muted">
        People sign in at <code>/signin</code> with name and password. An account that is removed
        takes its sessions and API keys with it; its tasks go on. Accounts of the controller’s
        machine can sign in too, where its <code>muster.toml</code> says so (PAM).
      </p>
      <div class="buttons">
        <Opener label="Add a user" class="primary" onClosed={refresh}>
          {(onClose) => <NewUser onClose={onClose} />}
        </Opener>
      </div>
      <Problem error={error} />
      <PlainTable
        empty={
          <Empty title="No accounts yet">
            <p>Without one, people sign in with a link: muster signin-link</p>
          </Empty>
        }
        label="Users"
        columns={columnsFor((user, role) => void setRole(user, role), refresh)}
        rows={data.value}
        keyOf={({ name }) => name}
        actions={(user) => (
          <UserActions user={user} isOwn={who?.user === user.name} onClosed={refresh} />
        )}
      />
    </section>
  );
}

function columnsFor(
  setRole: (user: UserView, role: ApiRole) => void,
  onClosed: () => void,
): readonly PlainColumn<UserView>[] {
  return [
    { title: 'Name', cell: ({ name }) => <b>{visible(name)}</b> },
    {
      title: 'Role',
      cell: (user) => (
        <select
          aria-label={`Role of ${visible(user.name)}`}
          value={user.role}
          // The options are the roles.
          onChange={(event) => setRole(user, event.currentTarget.value as ApiRole)}
        >
          {roleOptions.map(([role]) => (
            <option key={role}>{role}</option>
          ))}
        </select>
      ),
    },
    {
      title: 'State',
      cell: ({ disabled }) => <State state={disabled ? 'disabled' : 'enabled'} />,
    },
    {
      title: 'Share',
      cell: (user) => (
        <Opener
          label={
            <span title="Change how much of the cluster it is due">
              × {user.weight}
              {user.max_running === null ? '' : `, ${count(user.max_running)} at once`}
            </span>
          }
          class="small"
          onClosed={onClosed}
        >
          {(onClose) => <SetLimits user={user} onClose={onClose} />}
        </Opener>
      ),
    },
    { title: 'Signed in', cell: ({ sessions }) => (sessions === 0 ? '–' : count(sessions)) },
    { title: 'Password set', cell: (user) => ago(user.password_changed_at, Date.now()) },
    { title: 'Made', cell: (user) => new Date(user.created_at).toLocaleDateString() },
  ];
}

function UserActions({
  user: { name, disabled },
  isOwn,
  onClosed,
}: {
  readonly user: UserView;
  readonly isOwn: boolean;
  readonly onClosed: () => void;
}) {
  const shown = visible(name);
  return (
    <>
      <Opener label="Password…" onClosed={onClosed}>
        {(onClose) => <SetPassword {...{ name, isOwn, onClose }} />}
      </Opener>
      {isOwn ? null : (
        <Asking
          label={disabled ? 'Enable' : 'Disable'}
          title={`${disabled ? 'Enable' : 'Disable'} ${shown}?`}
          action={disabled ? 'Enable it' : 'Disable it'}
          onClosed={onClosed}
          onConfirm={() => request('POST /users/:name/disabled', { name, disabled: !disabled })}
        >
          <p>
            {disabled
              ? 'The account can sign in again with its password, and its API keys work again.'
              : 'Its sessions end, nobody can sign in with it, and its API keys do not work until it is enabled again.'}
          </p>
        </Asking>
      )}
      <Asking
        label="Remove…"
        class="dangerous"
        title={`Remove ${shown}?`}
        action="Remove the account"
        name={shown}
        onClosed={onClosed}
        onConfirm={() => request('DELETE /users/:name', { name })}
      >
        <p>
          Its sessions, sign-in links and API keys end at once; its tasks go on. This cannot be
          undone.
        </p>
      </Asking>
    </>
  );
}

/** The field for a password that is chosen now. */
function NewPassword({ label, value }: { readonly label: string; readonly value: Signal<string> }) {
  return (
    <TextField
      label={label}
      name="password"
      type="password"
      autocomplete="new-password"
      minLength={10}
      maxLength={256}
      value={value}
      hint="Ten characters or more; a few words in a row are easy to remember."
    />
  );
}

/** Makes an account. */
function NewUser({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const password = useSignal('');
  const role = useSignal<ApiRole>('operator');
  return (
    <Confirm
      title="Add a user"
      action="Add"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={() =>
        request('POST /users', { name: name.value, role: role.value, password: password.value })
      }
    >
      <TextField
        label="Name"
        name="name"
        value={name}
        maxLength={32}
        hint="Lower-case letters, digits, . _ -"
      />
      <Choice label="Role" value={role} options={roleOptions} />
      <NewPassword label="Password" value={password} />
    </Confirm>
  );
}

/** How much of the cluster an account is due. */
function SetLimits({
  user: { name, weight, max_running: most },
  onClose,
}: {
  readonly user: UserView;
  readonly onClose: () => void;
}) {
  const share = useSignal(String(weight));
  const running = useSignal(most === null ? '' : String(most));
  return (
    <Confirm
      title={`Share of ${visible(name)}`}
      action="Set it"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const text = running.value.trim();
        const wanted = {
          weight: Number(share.value),
          max_running: text === '' ? null : Number(text),
        };
        await request('POST /users/:name/limits', { name, ...wanted });
      }}
    >
      <TextField
        label="Weight"
        name="weight"
        value={share}
        inputMode="decimal"
        pattern="[0-9]+([.][0-9]+)?"
        hint="2 is due twice as much as 1 when there is not enough for all"
      />
      <TextField
        label="Tasks at once"
        name="max_running"
        value={running}
        required={false}
        pattern="[0-9]*"
        hint="empty: as many as fit"
      />
    </Confirm>
  );
}

/** Sets a new password; who changes their own says what it is now. */
export function SetPassword({
  name,
  isOwn,
  onClose,
}: {
  readonly name: string;
  readonly isOwn: boolean;
  readonly onClose: () => void;
}) {
  const current = useSignal('');
  const password = useSignal('');
  return (
    <Confirm
      title={isOwn ? 'Change your password' : `New password for ${visible(name)}`}
      action="Set it"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const wanted = {
          name,
          password: password.value,
          ...(isOwn && { current_password: current.value }),
        };
        await request('POST /users/:name/password', wanted, { hasPassword: isOwn });
      }}
    >
      {isOwn ? (
        <TextField
          label="Password now"
          name="current_password"
          type="password"
          autocomplete="current-password"
          value={current}
        />
      ) : null}
      <NewPassword label="New password" value={password} />
      <p class="muted">{isOwn ? 'Your other browsers are' : 'Their browsers are'} signed out.</p>
    </Confirm>
  );
}
