/** The Users tab of the Settings page, and the password dialog. */

import { type Signal, useSignal } from '@preact/signals';
import type { ApiRole, UserView } from '../../../src/client/client.ts';
import { parseSize } from '../../../src/lib/size.ts';
import { request, unwrapForm } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Confirm, ConfirmButton, DialogButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { RemovalButton } from '../../components/removal.tsx';
import { State } from '../../components/state.tsx';
import { sizeUnits, withUnit } from '../../model/amounts.ts';
import { ago, calendarDate, count, sanitise } from '../../model/format.ts';
import { parseField } from '../../model/task-form.ts';
import { InvitationTable, InviteUser } from './invitations.tsx';
import { RateLimitField } from './rate-limit-field.tsx';
import { roleOptions } from './role-options.ts';

/** Lists and manages user accounts. */
export function Users() {
  const { data, error: loadError, refresh } = useEndpoint('GET /users');
  const identity = useEndpoint('GET /session', {}, 60_000).data.value;
  const invitations = useEndpoint('GET /user-invitations');
  const refreshAll = () => {
    refresh();
    invitations.refresh();
  };
  const roleChange = useSignal<RoleChange | null>(null);
  if (data.value === null) return <LoadingOrError error={loadError.value} />;
  return (
    <section aria-label="Users">
      <p class="muted">
        Users sign in at <code>/signin</code> with a name and password. Unix accounts of the
        controller can also sign in if PAM is enabled in its <code>muster.toml</code>.
      </p>
      <div class="buttons">
        <DialogButton label="Invite user" class="primary" onClosed={refreshAll}>
          {(onClose) => <InviteUser title="Invite user" onClose={onClose} />}
        </DialogButton>
        <DialogButton label="Add user" onClosed={refresh}>
          {(onClose) => <NewUser onClose={onClose} />}
        </DialogButton>
      </div>
      {roleChange.value && (
        <ConfirmRole
          {...roleChange.value}
          onClose={() => {
            roleChange.value = null;
            refresh();
          }}
        />
      )}
      <PlainTable
        empty={null}
        label="Users"
        columns={columnsFor((user, role) => (roleChange.value = { user, role }), refresh)}
        rows={data.value}
        keyOf={({ name }) => name}
        actions={(user) => (
          <UserActions user={user} isOwn={identity?.user === user.name} onClosed={refreshAll} />
        )}
      />
      {invitations.data.value?.length ? (
        <>
          <h2>Invitations</h2>
          <InvitationTable rows={invitations.data.value} onChanged={refreshAll} />
        </>
      ) : null}
    </section>
  );
}

interface RoleChange {
  readonly user: UserView;
  readonly role: ApiRole;
}

function ConfirmRole({
  user,
  role: chosen,
  onClose,
}: RoleChange & { readonly onClose: () => void }) {
  const role = useSignal(chosen);
  const name = sanitise(user.name);
  return (
    <Confirm
      title={`Change the role of ${name}?`}
      action="Change role"
      onClose={onClose}
      onConfirm={() => request('POST /users/:name/role', { name: user.name, role: role.value })}
    >
      <p>
        {name} has the role {user.role}.
      </p>
      <SelectField label="New role" name="role" value={role} options={roleOptions} />
      {role.value === 'admin' && user.role !== 'admin' && (
        <p class="notice warning-edge">
          An admin can read and change the work of all users, and is root on managed machines.
        </p>
      )}
      {role.value !== 'admin' && user.role === 'admin' && (
        <p class="notice warning-edge">Demoting an admin cancels their active tasks.</p>
      )}
    </Confirm>
  );
}

function columnsFor(
  setRole: (user: UserView, role: ApiRole) => void,
  onClosed: () => void,
): readonly PlainColumn<UserView>[] {
  return [
    { title: 'Name', cell: ({ name }) => <b>{sanitise(name)}</b> },
    {
      title: 'Role',
      cell: (user) => (
        <select
          aria-label={`Role of ${sanitise(user.name)}`}
          value={user.role}
          onChange={({ currentTarget: select }) => {
            // Every option of this select is a role.
            setRole(user, select.value as ApiRole);
            select.value = user.role;
          }}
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
      title: 'Fair share',
      cell: (user) => (
        <DialogButton
          label={
            <span title="Edit fair-share weight, quotas and rate limit">
              × {user.weight}
              {user.max_running === null ? '' : `, max ${count(user.max_running)} running`}
              {(user.max_cpus ?? user.max_memory_bytes ?? user.max_gpus) === null ? '' : ', quotas'}
              {user.requests_per_minute === null
                ? ''
                : `, ${count(user.requests_per_minute)} requests/min`}
            </span>
          }
          class="small"
          onClosed={onClosed}
        >
          {(onClose) => <SetLimits user={user} onClose={onClose} />}
        </DialogButton>
      ),
    },
    {
      title: 'Unix account',
      cell: (user) =>
        user.issuer === null ? (
          <DialogButton
            label={sanitise(user.unix_account ?? 'Link…')}
            class="small"
            onClosed={onClosed}
          >
            {(onClose) => <LinkAccount user={user} onClose={onClose} />}
          </DialogButton>
        ) : (
          sanitise(user.issuer === 'pam' ? user.name : '–')
        ),
    },
    { title: 'Sessions', cell: ({ sessions }) => (sessions === 0 ? '–' : count(sessions)) },
    {
      title: 'Password changed',
      cell: ({ password_changed_at: time }) => (time === null ? '–' : ago(time, Date.now())),
    },
    { title: 'Created', cell: (user) => calendarDate(user.created_at) },
  ];
}

const workOptions = [
  ['stop', 'stop their tasks, schedules and services'],
  ['keep', 'keep it running'],
] as const;

function UserActions({
  user: { name, disabled, password_changed_at: passwordChangedAt },
  isOwn,
  onClosed,
}: {
  readonly user: UserView;
  readonly isOwn: boolean;
  readonly onClosed: () => void;
}) {
  const displayName = sanitise(name);
  const work = useSignal<(typeof workOptions)[number][0]>('stop');
  return (
    <>
      {passwordChangedAt === null && !isOwn ? (
        <DialogButton label="Invite…" onClosed={onClosed}>
          {(onClose) => (
            <InviteUser title={`Invite ${displayName}`} user={name} onClose={onClose} />
          )}
        </DialogButton>
      ) : (
        <DialogButton label="Set password…" onClosed={onClosed}>
          {(onClose) => <SetPassword name={name} isOwn={isOwn} onClose={onClose} />}
        </DialogButton>
      )}
      {isOwn ? null : (
        <ConfirmButton
          label={disabled ? 'Enable' : 'Disable'}
          title={`${disabled ? 'Enable' : 'Disable'} ${displayName}?`}
          action={disabled ? 'Enable' : 'Disable'}
          onClosed={onClosed}
          onConfirm={() => request('POST /users/:name/disabled', { name, disabled: !disabled })}
        >
          <p>
            {disabled
              ? 'The user will be able to sign in again, and their API keys will work again.'
              : 'The user is signed out and cannot sign in or use their API keys until you enable the account again.'}
          </p>
        </ConfirmButton>
      )}
      <RemovalButton
        label="Remove…"
        title={`Remove ${displayName}?`}
        action="Remove user"
        name={displayName}
        onClosed={onClosed}
        preview={(signal) => request('GET /users/:name/removal', { name }, { signal })}
        remove={() => request('DELETE /users/:name', { name, work: work.value })}
      >
        <p>
          The user’s sessions, sign-in links and API keys are revoked immediately. Their volumes and
          secrets remain. This cannot be undone.
        </p>
        <SelectField label="Active work" value={work} options={workOptions} />
      </RemovalButton>
    </>
  );
}

/** The input for a new password. */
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
      hint="At least 10 characters. A passphrase of several words is easy to remember."
    />
  );
}

/** The dialog that creates a user. */
function NewUser({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const password = useSignal('');
  const role = useSignal<ApiRole>('submitter');
  return (
    <Confirm
      title="Add user"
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
      <SelectField label="Role" value={role} options={roleOptions} />
      <NewPassword label="Password" value={password} />
    </Confirm>
  );
}

/** The dialog that links a user to a Unix account, or removes the link. */
function LinkAccount({
  user: { name, unix_account: linked },
  onClose,
}: {
  readonly user: UserView;
  readonly onClose: () => void;
}) {
  const account = useSignal(linked ?? name);
  return (
    <Confirm
      title={`Unix account of ${sanitise(name)}`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={() =>
        request('POST /users/:name/unix-account', {
          name,
          unix_account: account.value.trim() || null,
        })
      }
    >
      <TextField
        label="Account on the controller"
        name="unix_account"
        value={account}
        required={false}
        hint="With PAM enabled, its password also signs this user in. Leave it empty to remove the link. The user’s logins and API keys stay valid until you revoke them."
      />
    </Confirm>
  );
}

/** The dialog that edits a user's fair-share weight and quotas. */
function SetLimits({
  user: { name, weight, max_running: maxRunning, ...quotas },
  onClose,
}: {
  readonly user: UserView;
  readonly onClose: () => void;
}) {
  const weightText = useSignal(String(weight));
  const running = useSignal(maxRunning === null ? '' : String(maxRunning));
  const cpus = useSignal(quotas.max_cpus?.toString() ?? '');
  const memory = useSignal(withUnit(quotas.max_memory_bytes, sizeUnits));
  const rateLimit = useSignal(quotas.requests_per_minute?.toString() ?? '');
  const gpus = useSignal(quotas.max_gpus?.toString() ?? '');
  const hasHostNetwork = useSignal(quotas.host_network);
  return (
    <Confirm
      title={`Limits for ${sanitise(name)}`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const limitOf = ({ value }: typeof cpus, parse: (text: string) => number = Number) =>
          value.trim() === '' ? null : parse(value.trim());
        const input = {
          weight: Number(weightText.value),
          max_running: limitOf(running),
          max_cpus: limitOf(cpus),
          max_memory_bytes: unwrapForm(
            parseField('max_memory_bytes', () => limitOf(memory, parseSize)),
          ).value,
          max_gpus: limitOf(gpus),
          requests_per_minute: limitOf(rateLimit),
          host_network: hasHostNetwork.value,
        };
        await request('POST /users/:name/limits', { name, ...input });
      }}
    >
      <TextField
        label="Fair-share weight"
        name="weight"
        value={weightText}
        numeric="decimal"
        hint="When the cluster is full, weight 2 gets twice the resources of weight 1."
      />
      <TextField
        label="Max. running tasks"
        name="max_running"
        value={running}
        required={false}
        numeric="whole"
        hint="Leave a limit empty to remove it."
      />
      <TextField
        label="Max. CPUs"
        name="max_cpus"
        value={cpus}
        required={false}
        numeric="decimal"
      />
      <TextField
        label="Max. memory"
        name="max_memory_bytes"
        value={memory}
        required={false}
        placeholder="32g"
      />
      <TextField label="Max. GPUs" name="max_gpus" value={gpus} required={false} numeric="whole" />
      <RateLimitField value={rateLimit} />
      <Checkbox
        label="Permit the host network, multi-node jobs and backups to servers. The user can then reach the loopback servers and Docker containers of nodes."
        isOn={hasHostNetwork.value}
        onChange={(isOn) => {
          hasHostNetwork.value = isOn;
        }}
      />
    </Confirm>
  );
}

/** The dialog that sets a password. Users who change their own must enter the current one. */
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
      title={isOwn ? 'Change your password' : `Set password for ${sanitise(name)}`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const input = {
          name,
          password: password.value,
          ...(current.value !== '' && { current_password: current.value }),
        };
        await request('POST /users/:name/password', input, { hasPassword: isOwn });
      }}
    >
      {isOwn ? (
        <TextField
          label="Current password"
          name="current_password"
          type="password"
          autocomplete="current-password"
          value={current}
          required={false}
          hint="Leave it empty if you have none yet."
        />
      ) : null}
      <NewPassword label="New password" value={password} />
      <p class="muted">
        {isOwn ? 'Your other sessions' : 'The user’s sessions'} will be signed out.
      </p>
    </Confirm>
  );
}
