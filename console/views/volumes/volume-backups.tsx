/** The list of application backups, and the dialogs that back up, restore and move an application. */

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { VolumeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint, useLive } from '../../api/live.ts';
import { untilSucceeded } from '../../api/operations.ts';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { useLossConsent } from '../../components/loss-consent.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { ago, sanitise } from '../../model/format.ts';
import { CurrentOperations } from './operations.tsx';

interface DialogProps {
  /** A project, service or volume. */
  readonly name: string;
  readonly backup: VolumeView['backup'];
  readonly onClose: () => void;
}

const stopLabel = 'Stop the services that use the data for the duration';
const repositoryHint = '/DIRECTORY, NODE, NODE:/DIRECTORY or s3:URL';

/** Splits the text of a field at commas. */
export const itemsOf = (text: string): string[] =>
  text.split(',').flatMap((item) => item.trim() || []);

/** The state of a backup, with the time of the last success and any problems. */
export function BackupState({ backup }: Pick<DialogProps, 'backup'>) {
  if (backup === null) return <>none</>;
  const { state, error, warnings, succeeded_at: succeededAt } = backup;
  return (
    <div>
      <State state={state} {...(succeededAt !== null && { note: ago(succeededAt, Date.now()) })} />
      {(error === null ? warnings : [error]).map((line) => (
        <div key={line}>{sanitise(line)}</div>
      ))}
    </div>
  );
}

export function DataButtons({
  name,
  backup,
  onClosed,
}: Omit<DialogProps, 'onClose'> & { readonly onClosed: () => void }) {
  const dialogs = [
    ['Back up…', BackUp],
    ['Restore…', Restore],
    ['Move…', Move],
  ] as const;
  return (
    <>
      {dialogs.map(([label, Content]) => (
        <DialogButton key={label} label={label} onClosed={onClosed}>
          {(onClose) => <Content {...{ name, backup, onClose }} />}
        </DialogButton>
      ))}
    </>
  );
}

export function ApplicationBackups() {
  const { data, error, refresh } = useEndpoint('GET /volume-backups');
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <>
      <div class="title">
        <h2>Applications</h2>
        <DialogButton label="New backup…" onClosed={refresh}>
          {(onClose) => <BackUp name="" backup={null} onClose={onClose} />}
        </DialogButton>
        <DialogButton label="Restore from a repository…" onClosed={refresh}>
          {(onClose) => <Restore name="" backup={null} onClose={onClose} />}
        </DialogButton>
      </div>
      <PlainTable
        label="Backups"
        rows={data.value}
        keyOf={({ name, to }) => `${name} ${to}`}
        columns={[
          { title: 'Name', isLong: true, cell: ({ name, kind }) => `${name} (${kind})` },
          { title: 'Data', isLong: true, cell: (it) => sanitise(it.data.join(', ')) },
          { title: 'State', isLong: true, cell: (backup) => <BackupState backup={backup} /> },
          {
            title: 'Repository',
            isLong: true,
            cell: ({ to, schedule }) => sanitise(schedule === null ? to : `${to} (${schedule})`),
          },
        ]}
        actions={(backup) => <DataButtons name={backup.name} backup={backup} onClosed={refresh} />}
        empty={<p class="muted">No project, service or volume is backed up.</p>}
      />
    </>
  );
}

function Move({ name: id, onClose }: DialogProps) {
  const node = useSignal('');
  const stop = useSignal(false);
  const send = async () =>
    await untilSucceeded(
      await request('POST /volumes/:id/move', { id, node: node.value, stop: stop.value }),
    );
  return (
    <Confirm title={`Move ${id}`} action="Move" onClose={onClose} onConfirm={send}>
      <TextField label="New node" name="node" value={node} />
      <Checkbox label={stopLabel} isOn={stop.value} onChange={(isOn) => (stop.value = isOn)} />
      <CurrentOperations name={id} />
    </Confirm>
  );
}

/** The interval for what a dialog loads only once. */
const onceMs = 3_600_000;

function BackUp({ name, backup, onClose }: DialogProps) {
  const subject = useSignal(name);
  const choice = useSignal<'saved' | 'change' | 'new' | 'off'>(backup === null ? 'new' : 'saved');
  const to = useSignal('');
  const secret = useSignal('');
  const schedule = useSignal('');
  const keep = useSignal('');
  const command = useSignal('');
  const service = useSignal('');
  const exclude = useSignal('');
  const live = useSignal('');
  const stop = useSignal(false);
  const loss = useLossConsent(`${subject.value} ${to.value} ${keep.value}`);
  const isChange = choice.value === 'change';
  const load = async (signal: AbortSignal) =>
    isChange ? await request('GET /volumes/:id/backup', { id: name }, { signal }) : [];
  const settings = useLive(`backup of ${name} ${isChange}`, load, onceMs);
  const saved = settings.data.value?.find((it) => it.to === backup?.to);
  const initial = new Map([
    [secret, saved?.password_secret ?? 'RESTIC_PASSWORD'],
    [schedule, saved?.schedule ?? ''],
    [keep, String(saved?.keep ?? '')],
    [command, saved?.pre_command ?? ''],
    [service, saved?.service ?? ''],
    [exclude, saved?.exclude?.join(', ') ?? ''],
    [live, saved?.live?.join(', ') ?? ''],
  ]);
  useEffect(() => {
    for (const [field, text] of initial) field.value = text;
    stop.value = saved?.stop ?? false;
  }, [saved?.to]);
  const isEdited = (field: typeof secret) => field.value !== initial.get(field);
  // The controller keeps the settings that a request omits.
  const changes = () => ({
    ...(isEdited(secret) && { password_secret: secret.value }),
    ...(isEdited(schedule) && { schedule: schedule.value || null }),
    ...(keep.value !== '' && { keep: Number(keep.value) }),
    ...(isEdited(command) && { pre_command: command.value || null }),
    ...(isEdited(service) && service.value !== '' && { service: service.value }),
    ...(isEdited(exclude) && { exclude: itemsOf(exclude.value) }),
    ...(isEdited(live) && { live: itemsOf(live.value) }),
    ...(stop.value !== (saved?.stop ?? false) && { stop: stop.value }),
    default_time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone,
  });
  const send = async () => {
    const target = { id: subject.value, to: choice.value === 'new' ? to.value : backup?.to };
    if (choice.value === 'off') return await request('DELETE /volumes/:id/backup', target);
    if (choice.value === 'saved') return await request('POST /volumes/:id/backup', target);
    return await untilSucceeded(
      await loss.send((consent) =>
        request('POST /volumes/:id/backup', { ...target, ...changes(), ...consent }),
      ),
    );
  };
  const action = choice.value === 'off' ? 'Turn off' : 'Back up';
  return (
    <Confirm
      title={`Back up ${name || 'an application'}`}
      action={action}
      onClose={onClose}
      onConfirm={send}
    >
      {name === '' && <TextField label="Project, service or volume" name="id" value={subject} />}
      {backup !== null && (
        <SelectField
          label="Settings"
          value={choice}
          options={[
            ['saved', `Use the saved settings for ${sanitise(backup.to)}`],
            ['change', 'Change the settings'],
            ['new', 'Add another repository'],
            ['off', 'Turn off these backups, and keep the snapshots'],
          ]}
        />
      )}
      {isChange && !saved && <LoadingOrError error={settings.error.value} />}
      {(choice.value === 'new' || saved) && (
        <>
          {!isChange && <TextField label="Repository" name="to" value={to} hint={repositoryHint} />}
          <TextField label="Password secret" name="password_secret" value={secret} />
          <TextField
            label="Schedule"
            name="schedule"
            value={schedule}
            required={false}
            hint="Optional, e.g. @daily or 0 3 * * *"
          />
          <TextField
            label="Snapshots to keep"
            name="keep"
            value={keep}
            required={false}
            hint="Optional. Default: 30."
          />
          <TextField
            label="Pre-backup command"
            name="pre_command"
            value={command}
            required={false}
            hint="Optional. It runs in the service, e.g. to dump a database into the volume."
          />
          {command.value !== '' && (
            <TextField
              label="Service for the command"
              name="service"
              value={service}
              required={false}
              hint="Optional if only one service uses the data."
            />
          )}
          <TextField
            label="Exclude"
            name="exclude"
            value={exclude}
            required={false}
            hint="Optional. Volumes or bind mounts, separated by commas."
          />
          <TextField
            label="Copy live"
            name="live"
            value={live}
            required={false}
            hint="Optional. Large media that is read without a pause, such as ./photos."
          />
          <Checkbox label={stopLabel} isOn={stop.value} onChange={(isOn) => (stop.value = isOn)} />
          {loss.checkbox}
        </>
      )}
      <CurrentOperations name={subject.value} />
    </Confirm>
  );
}

function Restore({ name, backup, onClose }: DialogProps) {
  const load = async (signal: AbortSignal) =>
    backup === null
      ? []
      : await request('GET /volumes/:id/snapshots', { id: name, from: backup.to }, { signal });
  const { data } = useLive(`snapshots of ${name}`, load, onceMs);
  const id = useSignal(name);
  const from = useSignal('');
  const secret = useSignal('RESTIC_PASSWORD');
  const snapshot = useSignal('latest');
  const node = useSignal('');
  const directory = useSignal('');
  const allow = useSignal('');
  const confirmsLosses = useSignal(false);
  const send = async () =>
    await untilSucceeded(
      await request('POST /volumes/:id/restore', {
        id: id.value,
        snapshot: snapshot.value,
        allow: itemsOf(allow.value),
        confirm_losses: confirmsLosses.value,
        ...(backup ? { from: backup.to } : { from: from.value, password_secret: secret.value }),
        ...(node.value !== '' && { node: node.value }),
        ...(directory.value !== '' && { node_directory: directory.value }),
      }),
    );
  const known = (data.value ?? []).map(
    (it) =>
      [it.id, `${it.created_at} (${it.id}${it.before ? `, before ${it.before}` : ''})`] as const,
  );
  return (
    <Confirm
      title={`Restore ${name || 'from a repository'}?`}
      action="Restore"
      {...(name !== '' && { name })}
      onClose={onClose}
      onConfirm={send}
    >
      <p>
        The services restart with the data and settings of the snapshot. The present data is set
        aside.
      </p>
      {name === '' && <TextField label="Project, service or volume" name="id" value={id} />}
      {backup === null ? (
        <>
          <TextField label="Repository" name="from" value={from} hint={repositoryHint} />
          <TextField label="Password secret" name="password_secret" value={secret} />
          <TextField label="Snapshot" name="snapshot" value={snapshot} />
        </>
      ) : (
        <SelectField
          label="Snapshot"
          value={snapshot}
          options={[['latest', 'The latest'], ...known.toReversed()]}
        />
      )}
      <TextField
        label="Node"
        name="node"
        value={node}
        required={false}
        hint="Optional. Default: the current or the original node."
      />
      <TextField
        label="Directory"
        name="node_directory"
        value={directory}
        required={false}
        hint="Optional. For relative bind mounts; default: the original one."
      />
      <TextField
        label="Approved access"
        name="allow"
        value={allow}
        required={false}
        hint="If the backup needs approval, enter the --allow items of the error, separated by commas."
      />
      <Checkbox
        label="Drop settings that the snapshot lacks, such as a sign-in (--yes)"
        isOn={confirmsLosses.value}
        onChange={(isOn) => (confirmsLosses.value = isOn)}
      />
      <CurrentOperations name={id.value} />
    </Confirm>
  );
}
