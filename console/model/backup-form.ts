/** Converts between the fields of the backup and restore dialogs and the API's requests. */

import { retentionOf, retentionRules } from '../../src/apps/backups/model/retention.ts';
import { serviceLimits } from '../../src/apps/services/limits.ts';
import type { InputOf, OutputOf } from '../../src/client/client.ts';
import { parseDuration } from '../../src/lib/duration.ts';
import { pick } from '../../src/lib/pick.ts';

export type BackupSettings = OutputOf<'GET /applications/:id/backup-settings'>[number];
export type RestoreInput = InputOf<'POST /applications/:id/restore'>;

/** Splits the text of a field at commas. */
export const itemsOf = (text: string): string[] =>
  text.split(',').flatMap((item) => item.trim() || []);

export const nightly = '0 3 * * *';

/** The frequency of a backup that has no schedule. */
export const onRequest = 'Only on request';

/** By cron expression. */
export const frequencies = new Map([
  ['0 * * * *', 'Every hour'],
  [nightly, 'Every day at 03:00'],
  ['0 3 * * 0', 'Every Sunday at 03:00'],
  ['', onRequest],
]);

/** The settings that depend on the data, and so apply to a further destination too. */
export const dataSettingsOf = (saved: BackupSettings) =>
  pick(saved, ['pre_command', 'service', 'exclude', 'include', 'live', 'max_pause_ms', 'stop']);

export function backupFormOf(saved: Partial<BackupSettings> = {}) {
  const retention = retentionOf(saved);
  return {
    schedule: saved.schedule ?? '',
    keep_last: String(retention.keep_last),
    keep_hourly: String(retention.keep_hourly),
    keep_daily: String(retention.keep_daily),
    keep_weekly: String(retention.keep_weekly),
    keep_monthly: String(retention.keep_monthly),
    keep_yearly: String(retention.keep_yearly),
    pre_command: saved.pre_command ?? '',
    service: saved.service ?? '',
    exclude: saved.exclude?.join(', ') ?? '',
    include: saved.include?.join(', ') ?? '',
    live: saved.live?.join(', ') ?? '',
    max_pause_ms: saved.max_pause_ms === undefined ? '' : `${saved.max_pause_ms / 1000}s`,
    stop: saved.stop ?? false,
  };
}
export type BackupForm = ReturnType<typeof backupFormOf>;

/**
 * The settings of a request. The retention is sent only if it was edited, because the controller then
 * applies it also to the snapshots of earlier settings.
 */
export function backupSettingsOf(form: BackupForm, saved?: Partial<BackupSettings>) {
  const before = backupFormOf(saved);
  const edited = retentionRules.filter((rule) => form[rule] !== before[rule]);
  // A saved name may contain a comma.
  const listOf = (field: 'exclude' | 'include' | 'live') =>
    form[field] === before[field] ? (saved?.[field] ?? []) : itemsOf(form[field]);
  return {
    ...Object.fromEntries(edited.map((rule) => [rule, Number(form[rule])])),
    schedule: form.schedule || null,
    pre_command: form.pre_command || null,
    ...(form.pre_command !== '' && form.service !== '' && { service: form.service }),
    exclude: listOf('exclude'),
    include: listOf('include'),
    live: listOf('live'),
    max_pause_ms:
      form.max_pause_ms === ''
        ? serviceLimits.copyPauseMsDefault
        : parseDuration(form.max_pause_ms),
    stop: form.stop,
  };
}

type Secret = Pick<OutputOf<'GET /secrets'>[number], 'name' | 'owner' | 'used_by'>;

/**
 * The secrets that could hold a credential whose default name is `base`.
 * Another account's secret is never offered, because that account could read the backups. An unused one is
 * never preferred, because it may hold a mistyped password.
 */
export function secretChoices(base: string, secrets: readonly Secret[], actor: string) {
  const own = secrets.filter(({ name, owner }) => owner === actor && name.startsWith(base));
  const taken = new Set(secrets.map(({ name }) => name));
  let freeName = base;
  for (let number = 2; taken.has(freeName); number += 1) freeName = `${base}_${number}`;
  return {
    saved: own.map(({ name }) => name),
    preferred: own.find(({ used_by: users }) => users.length > 0)?.name,
    freeName,
  };
}
