/** The Secrets page. */

import { type Signal, useSignal } from '@preact/signals';
import type { SecretView } from '../../../src/client/client.ts';
import { withoutLineEnd } from '../../../src/domain/tasks/secret-value.ts';
import { request } from '../../api/api.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { Confirm, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, TextField } from '../../components/form.tsx';
import { useLossConsent } from '../../components/loss-consent.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { ownerName, sanitise, timestamp } from '../../model/format.ts';
import { GrantsButton } from './grants.tsx';

const usedBy = {
  title: 'Used by',
  cell: ({ used_by: users }: SecretView) => users.join(', ') || '–',
};

export function Secrets() {
  const { data, error, refresh } = useEndpoint('GET /secrets');
  const secrets = data.value;
  if (secrets === null) return <LoadingOrError error={error.value} />;
  return (
    <main>
      <div class="title">
        <h1>Secrets</h1>
        {maySubmit() && (
          <DialogButton label="Set secret…" class="primary" onClosed={refresh}>
            {(onClose) => <NewSecret onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <PlainTable
        label="Secrets"
        rows={secrets}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Name', cell: ({ name }) => name },
          usedBy,
          { title: 'Changed', cell: ({ changed_at: at }) => timestamp(at, Date.now()) },
          { title: 'Owner', cell: ({ owner }) => ownerName(owner) },
        ]}
        actions={({ name, owner }) => (
          <>
            <GrantsButton kind="secret" name={name} mayGrant={mayManage({ owner })} />
            {mayManage({ owner }) && (
              <RemoveButton
                name={name}
                remove={() => request('DELETE /secrets/:id', { id: name }).then(refresh)}
              >
                <p>The secret is permanently deleted. This cannot be undone.</p>
              </RemoveButton>
            )}
          </>
        )}
        empty={
          <Empty title="No secrets yet">
            <p>Use secrets to pass passwords and keys to tasks and services.</p>
          </Empty>
        }
      />
    </main>
  );
}

/** The dialog that creates or updates a secret. */
function NewSecret({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const value = useSignal('');
  const loss = useLossConsent(name.value);
  const existing = useEndpoint('GET /secrets').data.value?.find((it) => it.name === name.value);
  const toReplace = useSignal<string | null>(null);
  const replaces = toReplace.value === name.value;
  return (
    <Confirm
      title="Set secret"
      action="Save"
      cancel="Cancel"
      isLocked={existing !== undefined && !replaces}
      onClose={onClose}
      onConfirm={() =>
        loss.send((consent) =>
          request('POST /secrets', {
            name: name.value,
            value: value.value,
            create_only: !replaces,
            ...consent,
          }),
        )
      }
    >
      <TextField label="Name" name="name" value={name} hint="e.g. DB_PASSWORD" />
      <ValueField value={value} />
      {existing && (
        <div class="notice warning-edge">
          <p>
            This secret exists
            {existing.used_by.length > 0 &&
              `, and is used by ${sanitise(existing.used_by.join(', '))}`}
            . Its present value cannot be recovered.
          </p>
          <Checkbox
            label="Replace the secret"
            isOn={replaces}
            onChange={(isOn) => (toReplace.value = isOn ? name.value : null)}
          />
        </div>
      )}
      {loss.checkbox}
    </Confirm>
  );
}

const lineBreak = /\r\n?|\n/;

/** A password field would remove the line breaks of a pasted key, so such a value is kept outside it. */
function ValueField({ value }: { readonly value: Signal<string> }) {
  if (lineBreak.test(value.value)) {
    return (
      <p role="status">
        The pasted value has several lines, and is stored exactly.{' '}
        <button
          type="button"
          onClick={() => {
            value.value = '';
          }}
        >
          Clear
        </button>
      </p>
    );
  }
  return (
    <TextField
      label="Value"
      name="value"
      value={value}
      type="password"
      autocomplete="new-password"
      hint="Running tasks and services keep the old value until they restart."
      onPaste={(event) => {
        const text = withoutLineEnd(event.clipboardData?.getData('text/plain') ?? '');
        if (!lineBreak.test(text)) return;
        event.preventDefault();
        value.value = text;
      }}
    />
  );
}
