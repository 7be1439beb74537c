/** The Volumes page. */

import { useSignal } from '@preact/signals';
import type { VolumeView } from '../../../src/client/client.ts';
import { call, request } from '../../api/api.ts';
import { useEndpoint, useLive } from '../../api/live.ts';
import { withProof } from '../../api/session-proof.ts';
import { Confirm, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, Field, SelectField, TextField } from '../../components/form.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { ago, sanitise, size } from '../../model/format.ts';
import { GrantsButton } from '../services/grants.tsx';
import { Replications } from './volume-replication.tsx';

interface DialogProps {
  readonly volume: VolumeView;
  readonly onClose: () => void;
}

const stopLabel = 'Stop the services that use the volume for the duration';
const archivePath = (name: string) => `/volumes/${encodeURIComponent(name)}/archive`;

/** The state of a volume's backups, with the time of the last success and any error. */
export function BackupState({ volume: { backup } }: Pick<DialogProps, 'volume'>) {
  if (backup === null) return <>none</>;
  const { state, error, succeeded_at: succeededAt } = backup;
  return (
    <div>
      <State state={state} {...(succeededAt !== null && { note: ago(succeededAt, Date.now()) })} />
      {error === null ? null : <div>{sanitise(error)}</div>}
    </div>
  );
}

function backupTarget({ backup }: VolumeView): string {
  if (backup === null) return '–';
  return sanitise(backup.schedule === null ? backup.to : `${backup.to} (${backup.schedule})`);
}

function operationText({ operation }: VolumeView): string {
  if (operation === null) return '–';
  const { kind, state, error, warnings = [] } = operation;
  const details = error ?? warnings.join('; ');
  return sanitise(`${kind} ${state}${details && `: ${details}`}`);
}

export function Volumes() {
  const { data, error, refresh } = useEndpoint('GET /volumes');
  const volumes = data.value;
  if (volumes === null) return <LoadingOrError error={error.value} />;
  const dialogs = [
    ['Back up…', BackUp],
    ['Restore…', Restore],
    ['Move…', Move],
  ] as const;
  return (
    <main>
      <div class="title">
        <h1>Volumes</h1>
        <DialogButton label="Import volume…" onClosed={refresh}>
          {(onClose) => <Import onClose={onClose} />}
        </DialogButton>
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
            cell: ({ node, is_reachable: isReachable }) =>
              `${node ?? '–'}${isReachable ? '' : ' (unreachable)'}`,
          },
          { title: 'Size', cell: ({ size_bytes: bytes }) => size(bytes) },
          { title: 'Used by', isLong: true, cell: ({ used_by: users }) => users.join(', ') || '–' },
          { title: 'Backup', isLong: true, cell: (volume) => <BackupState volume={volume} /> },
          { title: 'Repository', isLong: true, cell: backupTarget },
          { title: 'Last operation', isLong: true, cell: operationText },
        ]}
        actions={(volume) => (
          <>
            {!volume.is_cache && (
              <>
                <a class="button" href={withProof(`/api/v1${archivePath(volume.name)}`)} download>
                  Export
                </a>
                {dialogs.map(([label, Content]) => (
                  <DialogButton key={label} label={label} onClosed={refresh}>
                    {(onClose) => <Content volume={volume} onClose={onClose} />}
                  </DialogButton>
                ))}
                <GrantsButton kind="volume" name={volume.name} />
              </>
            )}
            <RemoveButton
              name={volume.name}
              remove={() => request('DELETE /volumes/:id', { id: volume.name }).then(refresh)}
            >
              <p>All of its files are permanently deleted. This cannot be undone.</p>
            </RemoveButton>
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
    </main>
  );
}

function Import({ onClose }: Pick<DialogProps, 'onClose'>) {
  const name = useSignal('');
  const node = useSignal('');
  const file = useSignal<File | undefined>(undefined);
  const send = () => {
    const query = node.value === '' ? '' : `?${new URLSearchParams({ node: node.value })}`;
    return call('PUT', archivePath(name.value) + query, file.value ? { file: file.value } : {});
  };
  return (
    <Confirm title="Import volume" action="Import" onClose={onClose} onConfirm={send}>
      <TextField label="Name" name="id" value={name} />
      <TextField
        label="Node"
        name="node"
        value={node}
        required={false}
        hint="Optional if the cluster has one worker."
      />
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
    </Confirm>
  );
}

function Move({ volume: { name: id }, onClose }: DialogProps) {
  const node = useSignal('');
  const stop = useSignal(false);
  const send = () => request('POST /volumes/:id/move', { id, node: node.value, stop: stop.value });
  return (
    <Confirm title={`Move ${id}`} action="Move" onClose={onClose} onConfirm={send}>
      <TextField label="New node" name="node" value={node} />
      <Checkbox label={stopLabel} isOn={stop.value} onChange={(isOn) => (stop.value = isOn)} />
    </Confirm>
  );
}

export function BackUp({ volume: { name: id, backup }, onClose }: DialogProps) {
  const choice = useSignal<'saved' | 'new' | 'off'>(backup === null ? 'new' : 'saved');
  const to = useSignal(backup?.to ?? '');
  const schedule = useSignal(backup?.schedule ?? '');
  const command = useSignal('');
  const live = useSignal(false);
  const stop = useSignal(false);
  const send = () => {
    if (choice.value === 'off') return request('DELETE /volumes/:id/backup', { id });
    if (choice.value === 'saved') return request('POST /volumes/:id/backup', { id });
    const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
    return request('POST /volumes/:id/backup', {
      id,
      to: to.value,
      live: live.value,
      stop: stop.value,
      ...(schedule.value !== '' && { schedule: schedule.value, time_zone: timeZone }),
      ...(command.value !== '' && { pre_command: command.value }),
    });
  };
  const action = choice.value === 'off' ? 'Turn off' : 'Back up';
  return (
    <Confirm title={`Back up ${id}`} action={action} onClose={onClose} onConfirm={send}>
      {backup !== null && (
        <SelectField
          label="Settings"
          value={choice}
          options={[
            ['saved', 'Use the saved settings'],
            ['new', 'Replace the settings'],
            ['off', 'Turn off backups, and keep the snapshots'],
          ]}
        />
      )}
      {choice.value === 'new' && (
        <>
          <TextField
            label="Repository"
            name="to"
            value={to}
            hint="/DIRECTORY, NODE, NODE:/DIRECTORY or s3:URL. Its password is the secret RESTIC_PASSWORD."
          />
          <TextField
            label="Schedule"
            name="schedule"
            value={schedule}
            required={false}
            hint="Optional, e.g. @daily or 0 3 * * *"
          />
          <TextField
            label="Pre-backup command"
            name="pre_command"
            value={command}
            required={false}
            hint="Optional. It runs in the service, e.g. to dump a database into the volume."
          />
          <Checkbox
            label="Read the files while they change, without a consistent copy"
            isOn={live.value}
            onChange={(isOn) => (live.value = isOn)}
          />
          <Checkbox label={stopLabel} isOn={stop.value} onChange={(isOn) => (stop.value = isOn)} />
        </>
      )}
    </Confirm>
  );
}

/** Listing snapshots runs restic, so the list is loaded only once. */
const onceMs = 3_600_000;

function Restore({ volume: { name: id }, onClose }: DialogProps) {
  const load = (signal: AbortSignal) => request('GET /volumes/:id/snapshots', { id }, { signal });
  const { data } = useLive(`snapshots of ${id}`, load, onceMs);
  const snapshot = useSignal('latest');
  const send = () =>
    request('POST /volumes/:id/restore', {
      id,
      snapshot: snapshot.value,
      replace: true,
      stop: true,
    });
  const known = (data.value ?? []).map((it) => [it.id, `${it.created_at} (${it.id})`] as const);
  return (
    <Confirm title={`Restore ${id}?`} action="Restore" name={id} onClose={onClose} onConfirm={send}>
      <p>
        The snapshot replaces all files in the volume. Its services are stopped for the duration.
      </p>
      <SelectField
        label="Snapshot"
        value={snapshot}
        options={[['latest', 'The latest'], ...known.toReversed()]}
      />
    </Confirm>
  );
}
