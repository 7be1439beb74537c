/** The list of application backups, and the dialogs that back up, restore and move an application. */

import { signal as newSignal, useSignal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { retentionOf, retentionRules } from '../../../src/apps/volumes/model/retention.ts';
import { formatSize } from '../../../src/lib/size.ts';
import { request } from '../../api/api.ts';
import { useEndpoint, useLive } from '../../api/live.ts';
import { untilSucceeded } from '../../api/operations.ts';
import { Confirm, Dialog, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { useLossConsent } from '../../components/loss-consent.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { ago, sanitise } from '../../model/format.ts';
import {
  type DialogProps,
  itemsOf,
  onceMs,
  repositoryHint,
  ServerFields,
} from './backup-fields.tsx';
import { CurrentOperations } from './operations.tsx';
import { Restore } from './volume-restore.tsx';

const stopLabel = 'Stop the services that use the data for the duration';
const retentionLabels = {
  keep_last: 'Newest',
  keep_hourly: 'Hourly',
  keep_daily: 'Daily',
  keep_weekly: 'Weekly',
  keep_monthly: 'Monthly',
  keep_yearly: 'Yearly',
};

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

function sizesOf(backup: NonNullable<DialogProps['backup']>): string {
  const sizes = {
    'of data': backup.size_bytes,
    added: backup.added_bytes,
    stored: backup.repository_bytes,
  };
  const known = Object.entries(sizes).flatMap(([label, bytes]) =>
    bytes === null ? [] : `${formatSize(bytes)} ${label}`,
  );
  return known.join(', ') || '–';
}

/** Loaded on request, because the nodes measure their repositories. */
function NodeRepositories({ onClose }: Pick<DialogProps, 'onClose'>) {
  const load = (signal: AbortSignal) => request('GET /volume-repositories', {}, { signal });
  const { data, error, refresh } = useLive('repositories', load, onceMs);
  const remove = (id: string) =>
    request('DELETE /volume-repositories/:id', { id, confirm_losses: true }).then(refresh);
  return (
    <Dialog title="Repositories on nodes" onClose={onClose}>
      {data.value === null ? (
        <LoadingOrError error={error.value} />
      ) : (
        <PlainTable
          label="Repositories"
          rows={data.value}
          keyOf={({ id }) => id}
          columns={[
            { title: 'Name', isLong: true, cell: ({ id }) => id },
            { title: 'Size', cell: (it) => formatSize(it.size_bytes) },
          ]}
          actions={({ id, is_used: isUsed }) =>
            isUsed ? (
              <>in use</>
            ) : (
              <RemoveButton name={id} remove={() => remove(id)}>
                <p>All its snapshots are deleted.</p>
              </RemoveButton>
            )
          }
          empty={<p class="muted">No online node has a repository in its data directory.</p>}
        />
      )}
      <div class="buttons">
        <button type="button" onClick={onClose}>
          Close
        </button>
      </div>
    </Dialog>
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
        <DialogButton label="Repositories on nodes…">
          {(onClose) => <NodeRepositories onClose={onClose} />}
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
          { title: 'Size', isLong: true, cell: sizesOf },
          {
            title: 'Checked',
            cell: (it) => (it.checked_at ? ago(it.checked_at, Date.now()) : '–'),
          },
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

function BackUp({ name, backup, onClose }: DialogProps) {
  const subject = useSignal(name);
  const choice = useSignal<'saved' | 'change' | 'new' | 'off'>(backup === null ? 'new' : 'saved');
  const to = useSignal('');
  const secret = useSignal('');
  const schedule = useSignal('');
  const keep = useMemo(() => retentionRules.map((rule) => ({ rule, field: newSignal('') })), []);
  const login = useSignal('');
  const hostKey = useSignal('');
  const include = useSignal('');
  const command = useSignal('');
  const service = useSignal('');
  const exclude = useSignal('');
  const live = useSignal('');
  const stop = useSignal(false);
  const loss = useLossConsent(
    `${subject.value} ${to.value} ${keep.map(({ field }) => field.value).join()}`,
  );
  const isChange = choice.value === 'change';
  const load = async (signal: AbortSignal) =>
    isChange ? await request('GET /volumes/:id/backup', { id: name }, { signal }) : [];
  const settings = useLive(`backup of ${name} ${isChange}`, load, onceMs);
  const saved = settings.data.value?.find((it) => it.to === backup?.to);
  const initial = new Map([
    [secret, saved?.password_secret ?? 'RESTIC_PASSWORD'],
    [schedule, saved?.schedule ?? ''],
    ...keep.map(({ rule, field }) => [field, String(retentionOf(saved ?? {})[rule])] as const),
    [login, saved?.login_secret ?? ''],
    [hostKey, saved?.host_key ?? ''],
    [include, saved?.include?.join(', ') ?? ''],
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
    ...Object.fromEntries(
      keep
        .filter(({ field }) => isEdited(field))
        .map(({ rule, field }) => [rule, Number(field.value)]),
    ),
    ...(login.value !== '' && { login_secret: login.value }),
    ...(hostKey.value !== '' && { host_key: hostKey.value }),
    ...(isEdited(include) && { include: itemsOf(include.value) }),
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
          <ServerFields repository={saved?.to ?? to.value} login={login} hostKey={hostKey} />
          <TextField
            label="Schedule"
            name="schedule"
            value={schedule}
            required={false}
            hint="Optional, e.g. @daily or 0 3 * * *"
          />
          {keep.map(({ rule, field }) => (
            <TextField
              key={rule}
              label={`${retentionLabels[rule]} snapshots to keep`}
              name={rule}
              value={field}
            />
          ))}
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
            hint="Optional. Volumes, bind mounts, subdirectories or patterns, separated by commas."
          />
          <TextField
            label="Include"
            name="include"
            value={include}
            required={false}
            hint="Optional. Read-only paths outside the project, which are otherwise omitted."
          />
          <TextField
            label="Copy live"
            name="live"
            value={live}
            required={false}
            hint="Optional. Large media that is read without a pause, such as ./photos. A database in it may not be restorable."
          />
          <Checkbox label={stopLabel} isOn={stop.value} onChange={(isOn) => (stop.value = isOn)} />
          {loss.checkbox}
        </>
      )}
      <CurrentOperations name={subject.value} />
    </Confirm>
  );
}
