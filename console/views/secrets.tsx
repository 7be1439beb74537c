/** The Secrets and Volumes sections of the Services page. */

import { useSignal } from '@preact/signals';
import type { SecretView } from '../../src/client/client.ts';
import { request } from '../api/api.ts';
import { useLive } from '../api/live.ts';
import { Confirm, DialogButton, RemoveButton } from '../components/dialog.tsx';
import { TextField } from '../components/form.tsx';
import { PlainTable } from '../components/plain-table.tsx';
import { sanitise } from '../model/format.ts';
import { GrantsButton } from './grants.tsx';
import { Volumes } from './volumes.tsx';

const usedBy = {
  title: 'Used by',
  cell: ({ used_by: users }: SecretView) => users.join(', ') || '–',
};

/** Lists secrets, volumes and caches. */
export function SecretsAndVolumes() {
  const { data, refresh } = useLive('secrets and volumes', async (abort) => ({
    secrets: await request('GET /secrets', {}, { signal: abort }),
    volumes: await request('GET /volumes', {}, { signal: abort }),
  }));
  if (data.value === null) return null;
  const { secrets, volumes } = data.value;
  return (
    <>
      <div class="title second">
        <h2>Secrets</h2>
        <DialogButton label="Set secret…" onClosed={refresh}>
          {(onClose) => <NewSecret onClose={onClose} />}
        </DialogButton>
      </div>
      <PlainTable
        label="Secrets"
        rows={secrets}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Name', cell: ({ name }) => name },
          usedBy,
          { title: 'Owner', cell: ({ owner }) => sanitise(owner) },
        ]}
        actions={({ name }) => (
          <>
            <GrantsButton kind="secret" name={name} />
            <RemoveButton
              name={name}
              remove={() => request('DELETE /secrets/:id', { id: name }).then(refresh)}
            >
              <p>The secret is permanently deleted. This cannot be undone.</p>
            </RemoveButton>
          </>
        )}
        empty={
          <p class="muted">
            No secrets. Use secrets to pass passwords and keys to services as environment variables.
          </p>
        }
      />
      <Volumes volumes={volumes} refresh={refresh} />
    </>
  );
}

/** The dialog that creates or updates a secret. */
function NewSecret({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const value = useSignal('');
  return (
    <Confirm
      title="Set secret"
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={() => request('POST /secrets', { name: name.value, value: value.value })}
    >
      <TextField label="Name" name="name" value={name} hint="e.g. DB_PASSWORD" />
      <TextField
        label="Value"
        name="value"
        value={value}
        type="password"
        autocomplete="new-password"
        hint="Running tasks and services keep the old value until they restart."
      />
    </Confirm>
  );
}
