import { useSignal } from '@preact/signals';
import type { ApiRole, CreatedKeyView, KeyView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Asking, Confirm, Dialog, Opener } from '../../parts/dialog.tsx';
import { Choice, TextField } from '../../parts/form.tsx';
import { Empty, Meanwhile } from '../../parts/notice.tsx';
import { type PlainColumn, PlainTable } from '../../parts/plain-table.tsx';
import { CopyText } from '../../parts/take-along.tsx';
import { until, visible } from '../../pure/format.ts';
import { roleOptions } from './role-text.ts';

const columns: readonly PlainColumn<KeyView>[] = [
  { title: 'Name', cell: ({ name }) => <b>{visible(name)}</b> },
  { title: 'Role', cell: ({ role }) => role },
  { title: 'For', cell: ({ scopes }) => scopes?.join(', ') ?? 'all of the API' },
  { title: 'Made by', cell: ({ user }) => (user === null ? '–' : visible(user)) },
  { title: 'Made', cell: (key) => new Date(key.created_at).toLocaleDateString() },
  {
    title: 'Ends',
    cell: (key) => (key.expires_at === null ? 'never' : until(key.expires_at, Date.now())),
  },
];

/** What programs and other machines call the API with. */
export function Keys() {
  const { data, error, refresh } = useEndpoint('GET /keys');
  if (data.value === null) return <Meanwhile error={error.value} />;
  return (
    <section aria-label="API keys">
      <p class="muted">
        Programs send a key as <code>Authorization: Bearer KEY</code>, the command line as{' '}
        <code>MUSTER_API_KEY</code>. Give each the least it needs, and an end.
      </p>
      <div class="buttons">
        <Opener label="Make a key" class="primary" onClosed={refresh}>
          {(onClose) => <NewKey onClose={onClose} />}
        </Opener>
      </div>
      <PlainTable
        empty={<Empty title="No API keys" />}
        label="API keys"
        columns={columns}
        rows={data.value}
        keyOf={({ id }) => id}
        actions={({ id, name }) => (
          <Asking
            label="Revoke…"
            class="dangerous"
            title={`Revoke ${visible(name)}?`}
            action="Revoke it"
            onClosed={refresh}
            onConfirm={() => request('DELETE /keys/:id', { id })}
          >
            <p>Programs that use it are refused at once. This cannot be undone.</p>
          </Asking>
        )}
      />
    </section>
  );
}

const dayMs = 24 * 3600_000;
const lives = [
  ['30', 'in 30 days'],
  ['90', 'in 90 days'],
  ['365', 'in a year'],
  ['', 'never'],
] as const;
/** As `core/trust/roles.ts` has them, with what is behind each. */
const scopes = [
  ['tasks', 'tasks, their files and logs'],
  ['nodes', 'nodes, GPUs, metrics of a node'],
  ['cluster', 'status, events'],
  ['metrics', 'Prometheus'],
  ['text', 'text for shells'],
  ['audit', 'the audit log'],
] as const;

type Scope = (typeof scopes)[number][0];

/** Asks what a new key is for, makes it, and shows it. */
function NewKey({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const role = useSignal<ApiRole>('viewer');
  const life = useSignal<(typeof lives)[number][0]>('90');
  const chosen = useSignal<readonly Scope[]>([]);
  const created = useSignal<CreatedKeyView | null>(null);
  if (created.value !== null) {
    return (
      <Dialog title={`The key ${visible(name.value)}`} done="I have it" onClose={onClose}>
        <p>It is shown this once: keep it in a safe place now.</p>
        <CopyText text={created.value.key} />
      </Dialog>
    );
  }
  return (
    <Confirm
      title="Make an API key"
      action="Make it"
      cancel="Cancel"
      onClose={() => (created.value === null ? onClose() : undefined)}
      onConfirm={async () => {
        const wanted = {
          name: name.value,
          role: role.value,
          ...(chosen.value.length > 0 && { scopes: chosen.value }),
          ...(life.value !== '' && { expires_in_ms: Number(life.value) * dayMs }),
        };
        created.value = await request('POST /keys', wanted);
      }}
    >
      <TextField
        label="Name"
        name="name"
        value={name}
        maxLength={64}
        hint="What it is for, e.g. ci, grafana"
      />
      <Choice label="Role" value={role} options={roleOptions} />
      <fieldset class="field">
        <legend>Only for (none: all of the API)</legend>
        {scopes.map(([scope, meaning]) => (
          <label class="check" key={scope}>
            <input
              type="checkbox"
              checked={chosen.value.includes(scope)}
              onChange={(event) => {
                const others = chosen.value.filter((other) => other !== scope);
                chosen.value = event.currentTarget.checked ? [...others, scope] : others;
              }}
            />{' '}
            {scope} <span class="muted">{meaning}</span>
          </label>
        ))}
      </fieldset>
      <Choice label="Ends" value={life} options={lives} />
    </Confirm>
  );
}
