/** The Volumes page. */

import { useSignal } from '@preact/signals';
import type { VolumeView } from '../../../src/client/client.ts';
import { invalidField } from '../../../src/lib/errors.ts';
import { call, request } from '../../api/api.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { withProof } from '../../api/session-proof.ts';
import { Confirm, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, Field, TextField } from '../../components/form.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { sanitise, size } from '../../model/format.ts';
import { NodeField } from '../nodes/node-field.tsx';
import { GrantsButton } from '../services/grants.tsx';
import { BackUpNow, BackupDialog } from './backup-dialog.tsx';
import { MoveDialog } from './move-dialog.tsx';
import { detailsOf } from './operation-progress.tsx';
import { Operations } from './operations.tsx';
import { RestoreDialog } from './restore-dialog.tsx';
import { BackupState } from './volume-backups.tsx';
import { Replications } from './volume-replication.tsx';

function archivePath(name: string): string {
  // A browser would resolve these within the URL.
  if (name === '.' || name === '..')
    throw invalidField('id', { details: 'the name must begin with a letter or a digit' });
  return `/volumes/${encodeURIComponent(name)}/archive`;
}

function operationText({ operation }: VolumeView): string {
  if (operation === null) return '–';
  const { kind, state } = operation;
  const details = detailsOf(operation);
  return sanitise(`${kind} ${state}${details && `: ${details}`}`);
}

export function Volumes() {
  const { data, error, refresh } = useEndpoint('GET /volumes');
  const volumes = data.value;
  if (volumes === null) return <LoadingOrError error={error.value} />;
  return (
    <main>
      <div class="title">
        <h1>Volumes</h1>
        {maySubmit() && (
          <div class="buttons">
            <DialogButton label="Import volume…" onClosed={refresh}>
              {(onClose) => <Import onClose={onClose} />}
            </DialogButton>
            <DialogButton label="Create volume…" class="primary" onClosed={refresh}>
              {(onClose) => <Create onClose={onClose} />}
            </DialogButton>
          </div>
        )}
      </div>
      <PlainTable
        label="Volumes and caches"
        rows={volumes}
        keyOf={({ name }) => name}
        columns={[
          {
            title: 'Name',
            isLong: true,
            cell: ({ name, set_aside_from: from }) =>
              from ? `${name} (set aside from ${from})` : name,
          },
          {
            title: 'Node',
            cell: ({ node, is_reachable: isReachable, offered_by: offering }) =>
              offering
                ? `removed; move it to ${offering}, which has its files`
                : `${node ?? '–'}${isReachable ? '' : ' (unreachable)'}`,
          },
          { title: 'Size', cell: ({ size_bytes: bytes }) => size(bytes) },
          { title: 'Used by', isLong: true, cell: ({ used_by: users }) => users.join(', ') || '–' },
          {
            title: 'Backup',
            isLong: true,
            cell: (volume) => <BackupState backup={volume.backup} />,
          },
          { title: 'Last operation', isLong: true, cell: operationText },
        ]}
        actions={(volume) => (
          <>
            {!volume.is_cache && mayManage(volume) && (
              <>
                {volume.is_reachable && (
                  <a class="button" href={withProof(`/api/v1${archivePath(volume.name)}`)} download>
                    Export
                  </a>
                )}
                <DataButtons volume={volume} onClosed={refresh} />
              </>
            )}
            {!volume.is_cache && (
              <GrantsButton kind="volume" name={volume.name} mayGrant={mayManage(volume)} />
            )}
            {mayManage(volume) && (
              <RemoveButton
                name={volume.name}
                remove={() => request('DELETE /volumes/:id', { id: volume.name }).then(refresh)}
              >
                <p>All of its files are permanently deleted. This cannot be undone.</p>
              </RemoveButton>
            )}
          </>
        )}
        empty={
          <Empty title="No volumes yet">
            <p>
              Muster creates a volume when you <a href="/services/_new">deploy a service</a> that
              uses one.
            </p>
          </Empty>
        }
      />
      <Replications />
      <Operations />
    </main>
  );
}

function DataButtons({
  volume,
  onClosed,
}: {
  readonly volume: VolumeView;
  readonly onClosed: () => void;
}) {
  const { backup } = volume;
  const { name } = backup ?? volume;
  return (
    <>
      <DialogButton label={backup ? 'Back up now' : 'Back up…'} onClosed={onClosed}>
        {(onClose) =>
          backup ? (
            <BackUpNow backup={backup} onClose={onClose} />
          ) : (
            <BackupDialog name={name} onClose={onClose} />
          )
        }
      </DialogButton>
      <DialogButton label="Restore…" onClosed={onClosed}>
        {(onClose) => <RestoreDialog name={name} backup={backup} onClose={onClose} />}
      </DialogButton>
      <DialogButton label="Move…" onClosed={onClosed}>
        {(onClose) => <MoveDialog name={name} onClose={onClose} />}
      </DialogButton>
    </>
  );
}

/** A tar archive ends with two blocks of zeros. */
const emptyArchive = () => new Blob([new Uint8Array(1024)]);

function Create({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const node = useSignal('');
  const create = async () => {
    const query = new URLSearchParams({ node: node.value.trim() });
    return await call('PUT', `${archivePath(name.value.trim())}?${query}`, {
      file: emptyArchive(),
    });
  };
  return (
    <Confirm title="Create volume" action="Create" onClose={onClose} onConfirm={create}>
      <TextField label="Name" name="id" value={name} />
      <NodeField value={node} />
      <p class="muted">Tasks and services that mount the volume run on this node.</p>
    </Confirm>
  );
}

function Import({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const node = useSignal('');
  const file = useSignal<File | undefined>(undefined);
  const replace = useSignal(false);
  const stop = useSignal(false);
  const send = async () => {
    const query = `?${new URLSearchParams({
      ...(node.value !== '' && { node: node.value }),
      ...(replace.value && { replace: 'true', stop: String(stop.value) }),
    })}`;
    return await call(
      'PUT',
      archivePath(name.value) + query,
      file.value ? { file: file.value } : {},
    );
  };
  return (
    <Confirm
      title="Import volume"
      action="Import"
      {...(replace.value && { name: name.value })}
      onClose={onClose}
      onConfirm={send}
    >
      <TextField label="Name" name="id" value={name} />
      <NodeField value={node} required={false} hint="Optional if the cluster has one worker." />
      <Field label="Archive" hint="An uncompressed tar archive.">
        {(control) => (
          <input
            {...control}
            required
            type="file"
            onChange={(event) => {
              file.value = event.currentTarget.files?.[0];
            }}
          />
        )}
      </Field>
      <Checkbox
        label="Overwrite an existing volume"
        name="replace"
        isOn={replace.value}
        onChange={(isOn) => (replace.value = isOn)}
      />
      {replace.value && (
        <Checkbox
          label="Stop the services meanwhile"
          name="stop"
          isOn={stop.value}
          onChange={(isOn) => (stop.value = isOn)}
        />
      )}
    </Confirm>
  );
}
