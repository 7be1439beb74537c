/** The "API keys" tab of the Settings page. */

import { type Signal, useSignal } from '@preact/signals';
import type { ApiRole, KeyView } from '../../../src/client/client.ts';
import { type Scope, scopes } from '../../../src/domain/roles.ts';
import { request } from '../../api/api.ts';
import { identity } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { CopyText } from '../../components/copy.tsx';
import { Confirm, Dialog, DialogButton } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { RemovalButton } from '../../components/removal.tsx';
import { calendarDate, count, sanitise, until } from '../../model/format.ts';
import { RateLimitField } from './rate-limit-field.tsx';
import { roleOptions } from './role-options.ts';

const columns: readonly PlainColumn<KeyView>[] = [
  { title: 'Name', cell: ({ name }) => <b>{sanitise(name)}</b> },
  { title: 'Role', cell: ({ role }) => role },
  { title: 'Scopes', cell: (key) => key.scopes?.join(', ') ?? 'all' },
  {
    title: 'Acts as',
    cell: ({ acts_as: actsAs }) => (actsAs === null ? 'itself' : sanitise(actsAs)),
  },
  {
    title: 'Requests/min',
    cell: (key) => (key.requests_per_minute === null ? '–' : count(key.requests_per_minute)),
  },
  { title: 'Created', cell: (key) => calendarDate(key.created_at) },
  {
    title: 'Expires',
    cell: (key) => (key.expires_at === null ? 'never' : until(key.expires_at, Date.now())),
  },
];

/** Lists, creates and revokes API keys. */
export function Keys() {
  const { data, error, refresh } = useEndpoint('GET /keys');
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <section aria-label="API keys">
      <p class="muted">
        Send a key as <code>Authorization: Bearer KEY</code>, or set <code>MUSTER_API_KEY</code> for
        the CLI. Give each key only the access it needs, and an expiry date.
      </p>
      <div class="buttons">
        <DialogButton label="Create API key" class="primary" onClosed={refresh}>
          {(onClose) => <NewKey onClose={onClose} />}
        </DialogButton>
      </div>
      <PlainTable
        empty={<Empty title="No API keys" />}
        label="API keys"
        columns={columns}
        rows={data.value}
        keyOf={({ id }) => id}
        actions={({ id, name, requests_per_minute: perMinute }) => (
          <>
            <DialogButton label="Rate limit…" onClosed={refresh}>
              {(onClose) => (
                <SetRateLimit id={id} name={name} perMinute={perMinute} onClose={onClose} />
              )}
            </DialogButton>
            <RemovalButton
              label="Revoke…"
              title={`Revoke ${sanitise(name)}?`}
              action="Revoke"
              onClosed={refresh}
              preview={(signal) => request('GET /keys/:id/removal', { id }, { signal })}
              remove={() => request('DELETE /keys/:id', { id })}
            >
              <p>Requests with this key will be rejected immediately. This cannot be undone.</p>
            </RemovalButton>
          </>
        )}
      />
    </section>
  );
}

const perMinuteOf = (text: string) => (text === '' ? null : Number(text));

/** The dialog that edits the request rate limit of a key. */
function SetRateLimit({
  id,
  name,
  perMinute,
  onClose,
}: {
  readonly id: string;
  readonly name: string;
  readonly perMinute: number | null;
  readonly onClose: () => void;
}) {
  const rateLimit = useSignal(perMinute?.toString() ?? '');
  return (
    <Confirm
      title={`Rate limit for ${sanitise(name)}`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={() =>
        request('POST /keys/:id/limits', { id, requests_per_minute: perMinuteOf(rateLimit.value) })
      }
    >
      <RateLimitField value={rateLimit} />
    </Confirm>
  );
}

const dayMs = 24 * 3600_000;
const lifetimes = [
  ['30', 'in 30 days'],
  ['90', 'in 90 days'],
  ['365', 'in 1 year'],
  ['', 'never'],
] as const;
const principals = [
  ['itself', 'itself: has only its own work and its grants'],
  ['caller', 'you: has your role, work, secrets and services'],
  ['user', 'a user: has that user’s role, work, secrets and services'],
] as const;

const scopeTexts: Readonly<Record<Scope, string>> = {
  tasks: 'tasks, their files and logs',
  services: 'services, projects, volumes and secrets',
  memory: 'remote memory',
  nodes: 'nodes, GPUs, node metrics',
  cluster: 'status, events',
  metrics: 'Prometheus metrics',
  text: 'plain-text API for shell scripts',
  audit: 'audit log',
  gateway: 'services that require a sign-in',
};

/** The dialog that creates an API key and then shows it. A key that acts as a user is a login. */
function NewKey({ onClose }: { readonly onClose: () => void }) {
  const ownName = identity.value?.user ?? null;
  const users = useEndpoint('GET /users').data.value ?? [];
  const name = useSignal('');
  const user = useSignal('');
  const actsAs = useSignal<(typeof principals)[number][0]>('itself');
  const role = useSignal<ApiRole>('viewer');
  const lifetime = useSignal<(typeof lifetimes)[number][0]>('90');
  const selectedScopes = useSignal<readonly Scope[]>([]);
  const rateLimit = useSignal('');
  const secret = useSignal<string | null>(null);
  if (secret.value !== null) {
    return (
      <Dialog title={`API key ${sanitise(name.value)} created`} done="Done" onClose={onClose}>
        <p>Copy the key now and store it securely. It will not be shown again.</p>
        <CopyText text={secret.value} />
      </Dialog>
    );
  }
  const userName = actsAs.value === 'caller' ? ownName : user.value;
  const create = () =>
    actsAs.value === 'itself'
      ? request('POST /keys', {
          name: name.value,
          role: role.value,
          requests_per_minute: perMinuteOf(rateLimit.value),
          ...(selectedScopes.value.length > 0 && { scopes: selectedScopes.value }),
          ...(lifetime.value !== '' && { expires_in_ms: Number(lifetime.value) * dayMs }),
        })
      : request('POST /logins', { user: userName ?? '', device: name.value });
  return (
    <Confirm
      title="Create API key"
      action="Create"
      cancel="Cancel"
      onClose={() => (secret.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        const created = await create();
        name.value = created.name ?? name.value;
        secret.value = created.key;
      }}
    >
      <TextField label="Name" name="name" value={name} maxLength={64} hint="e.g. ci or grafana" />
      <SelectField
        label="Acts as"
        value={actsAs}
        options={principals.filter(([kind]) => kind !== 'caller' || ownName !== null)}
      />
      {actsAs.value === 'user' && (
        <SelectField
          label="User"
          name="user"
          prompt="Select a user…"
          value={user}
          options={users.map((it) => [it.name, sanitise(it.name)] as const)}
        />
      )}
      {actsAs.value === 'itself' ? (
        <>
          <SelectField label="Role" value={role} options={roleOptions} />
          <Scopes selected={selectedScopes} />
          <SelectField label="Expires" value={lifetime} options={lifetimes} />
          <RateLimitField value={rateLimit} />
        </>
      ) : (
        <p class="muted">
          The key has all scopes, and is valid until you revoke it. It is listed as USER@NAME.
        </p>
      )}
    </Confirm>
  );
}

function Scopes({ selected }: { readonly selected: Signal<readonly Scope[]> }) {
  return (
    <fieldset class="field">
      <legend>Scopes (select none to allow all)</legend>
      {scopes.map((scope) => (
        <Checkbox
          key={scope}
          label={
            <>
              {scope} <span class="muted">({scopeTexts[scope]})</span>
            </>
          }
          isOn={selected.value.includes(scope)}
          onChange={(isOn) => {
            const others = selected.value.filter((other) => other !== scope);
            selected.value = isOn ? [...others, scope] : others;
          }}
        />
      ))}
    </fieldset>
  );
}
