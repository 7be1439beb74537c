/** The dialogs that set up, change and start the backup of an application. */

import { type Signal, useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { retentionRules } from '../../../src/apps/backups/model/retention.ts';
import { retentionLossId } from '../../../src/domain/changes/losses.ts';
import { request, toApiError } from '../../api/api.ts';
import {
  type Backup,
  type BackupChoices,
  loadBackupChoices,
  withdrawBackup,
} from '../../api/backups.ts';
import { Dialog } from '../../components/dialog.tsx';
import { bindField, Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { useLossConsent } from '../../components/loss-consent.tsx';
import { Summary } from '../../components/summary.tsx';
import {
  type BackupForm,
  type BackupSettings,
  backupFormOf,
  backupSettingsOf,
  dataSettingsOf,
  frequencies,
  nightly,
} from '../../model/backup-form.ts';
import { sanitise } from '../../model/format.ts';
import { OperationForm, OperationProgress } from './operation-progress.tsx';
import { useRepository } from './repository-fields.tsx';

interface Props {
  /** A project, service or volume. If it is empty, the user selects one. */
  readonly name: string;
  readonly onClose: () => void;
}

/** Starts a backup with its saved settings. */
export function BackUpNow({
  backup: { name: id, to },
  onClose,
}: Pick<Props, 'onClose'> & { readonly backup: Backup }) {
  return (
    <Dialog title={`Back up ${id} to ${sanitise(to)}`} isWide onClose={onClose}>
      <Loaded load={() => request('POST /applications/:id/backup', { id, to })} onCancel={onClose}>
        {(started) => <OperationProgress started={started} onClose={onClose} />}
      </Loaded>
    </Dialog>
  );
}

/** Changes the settings for the repository `to`, or else adds a repository. */
export function BackupDialog({ name, to, onClose }: Props & { readonly to?: string }) {
  const selected = useSignal(name);
  const load = async (signal: AbortSignal) => {
    const choices = await loadBackupChoices(signal);
    const id = selected.value || (choices.applications[0]?.name ?? '');
    const own = choices.backups.filter((it) => it.name === id);
    const origin = to ?? (own.find((it) => it.succeeded_at !== null) ?? own[0])?.to;
    const all = origin
      ? await request('GET /applications/:id/backup-settings', { id }, { signal }).catch(
          (error: unknown) => {
            if (to || toApiError(error).code !== 'PERMISSION_DENIED') throw error;
            return [];
          },
        )
      : [];
    return { id, choices, origin, saved: all.find((it) => it.to === origin) };
  };
  const title = `Back up ${name || 'an application'}${to ? ` to ${sanitise(to)}` : ''}`;
  return (
    <Dialog title={title} isWide onClose={onClose}>
      <Loaded key={selected.value} load={load} onCancel={onClose}>
        {(data) => (
          <Settings {...data} onClose={onClose} isNew={!to}>
            {name === '' && (
              <SelectField
                label="Application"
                value={{
                  get value() {
                    return data.id;
                  },
                  set value(id) {
                    selected.value = id;
                  },
                }}
                options={data.choices.applications.map((it) => [
                  it.name,
                  `${it.name} (${it.kind})`,
                ])}
              />
            )}
          </Settings>
        )}
      </Loaded>
    </Dialog>
  );
}

function Settings({
  id,
  choices,
  isNew,
  origin,
  saved,
  children,
  onClose,
}: Pick<Props, 'onClose'> & {
  readonly id: string;
  readonly choices: BackupChoices;
  readonly isNew: boolean;
  /** The repository whose settings are changed, or copied to the new one. */
  readonly origin: string | undefined;
  /** Those settings, if the user may read them. */
  readonly saved: BackupSettings | undefined;
  readonly children: ComponentChildren;
}) {
  const {
    location: to,
    fields,
    send,
    typedSecrets,
  } = useRepository(choices, 'to', id, isNew ? undefined : origin);
  const initial = isNew ? { ...(saved && dataSettingsOf(saved)), schedule: nightly } : saved;
  const form = useSignal(backupFormOf(initial));
  // The destination of the last try, which a correction replaces.
  const added = useSignal<string | null>(null);
  const loss = useLossConsent([to, ...retentionRules.map((rule) => form.value[rule])].join());
  const start = async () => {
    const settings = {
      id,
      to,
      create_only: isNew,
      ...backupSettingsOf(form.value, initial),
      default_time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone,
    };
    if (added.value !== null) await withdrawBackup(id, added.value);
    const started = await loss.send((consent) =>
      send((options) =>
        request('POST /applications/:id/backup', {
          ...settings,
          ...options,
          ...consent,
          ...(consent.accept_loss && { loss_id: retentionLossId }),
        }),
      ),
    );
    if (isNew) added.value = to;
    return started;
  };
  return (
    <OperationForm
      action={isNew ? 'Back up' : 'Save and back up'}
      isLocked={id === ''}
      onFailed={() => void typedSecrets.discard()}
      start={start}
      onClose={onClose}
    >
      {children}
      {fields}
      <Frequency form={form} />
      {isNew && origin && (
        <small class={saved ? 'muted' : 'warning'}>
          Any pre-backup command and data options of the backup to {sanitise(origin)}{' '}
          {saved
            ? 'are copied to the advanced options.'
            : 'are not copied, because another account set them.'}
        </small>
      )}
      <AdvancedOptions form={form} />
      {loss.checkbox}
    </OperationForm>
  );
}

function Frequency({ form }: { readonly form: Signal<BackupForm> }) {
  const schedule = bindField(form, 'schedule');
  const isCustom = useSignal(!frequencies.has(schedule.value));
  const choice = {
    get value() {
      return isCustom.value ? 'custom' : schedule.value;
    },
    set value(cron) {
      isCustom.value = cron === 'custom';
      if (cron !== 'custom') schedule.value = cron;
    },
  };
  return (
    <>
      <SelectField
        label="Frequency"
        value={choice}
        options={[...frequencies, ['custom', 'Custom…']]}
      />
      {isCustom.value && <TextField label="Cron expression" name="schedule" value={schedule} />}
    </>
  );
}

const retentionLabels = {
  keep_last: 'Newest',
  keep_hourly: 'Hourly',
  keep_daily: 'Daily',
  keep_weekly: 'Weekly',
  keep_monthly: 'Monthly',
  keep_yearly: 'Yearly',
};

const advancedFields = [
  ['exclude', 'Exclude', 'Volumes, bind mounts, subdirectories or patterns, separated by commas.'],
  ['include', 'Include', 'Read-only paths outside the project, which are otherwise omitted.'],
  [
    'live',
    'Copy live',
    'Large media that is read without a pause, such as ./photos. A database in it may not be restorable.',
  ],
  [
    'max_pause_ms',
    'Longest pause',
    'How long the services may be paused for a consistent copy, such as 5s.',
  ],
  [
    'pre_command',
    'Pre-backup command',
    'Runs in a service, for example to dump a database into its volume.',
  ],
  ['service', 'Service for the command', 'Needed if several services use the data.'],
] as const;

function AdvancedOptions({ form }: { readonly form: Signal<BackupForm> }) {
  return (
    <details class="more">
      <Summary>Advanced options</Summary>
      <fieldset class="retention">
        <legend>Snapshots to keep</legend>
        {retentionRules.map((rule) => (
          <TextField
            key={rule}
            label={retentionLabels[rule]}
            name={rule}
            numeric="whole"
            value={bindField(form, rule)}
          />
        ))}
      </fieldset>
      {advancedFields.map(([name, label, hint]) =>
        name === 'service' && form.value.pre_command === '' ? null : (
          <TextField
            key={name}
            value={bindField(form, name)}
            required={false}
            name={name}
            label={label}
            hint={hint}
          />
        ),
      )}
      <Checkbox
        label="Stop the services meanwhile"
        isOn={form.value.stop}
        onChange={(stop) => (form.value = { ...form.value, stop })}
      />
    </details>
  );
}
