/** Handlers for the commands that back up and restore projects, services and volumes. */

import { resolve } from 'node:path';
import { type RepositoryView, type SnapshotView } from '../../apps/backups/api.ts';
import { largeDataChoices } from '../../apps/backups/model/backup.ts';
import {
  choiceCommands,
  choiceText,
  overwrittenBy,
  planLines,
} from '../../apps/backups/model/restore-text.ts';
import { describeItem, unapproved } from '../../domain/changes/allow.ts';
import { retentionLossId } from '../../domain/changes/losses.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { definedFields } from '../../lib/pick.ts';
import { printable } from '../../lib/printable.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { suggestProjectFiles } from '../compose/recover-files.ts';
import { originOf } from '../origin.ts';
import {
  canPrompt,
  confirm,
  confirmingLosses,
  promptLine,
  requireConfirmation,
} from '../prompt.ts';
import { localTime, viewOf } from '../render/column.ts';
import { withPassword } from './repository-password.ts';
import { backupView, follow, untilServicesReady } from './transfer-actions.ts';

type Arguments = readonly string[];

interface RepositoryFlags {
  readonly passwordSecret?: string;
  readonly s3KeyIdSecret?: string;
  readonly s3KeySecret?: string;
  readonly s3Region?: string;
  readonly loginSecret?: string;
  readonly hostKey?: string;
}

const withAbsolutePath = (repository: string | undefined) =>
  repository && /^\.\.?(\/|$)/.test(repository) ? resolve(repository) : repository;

function repositoryFields(flags: RepositoryFlags) {
  return {
    password_secret: flags.passwordSecret,
    s3_key_id_secret: flags.s3KeyIdSecret,
    s3_key_secret: flags.s3KeySecret,
    s3_region: flags.s3Region,
    login_secret: flags.loginSecret,
    host_key: flags.hostKey,
  };
}

/** The `--no-` form of a flag sets it to false. */
interface BackupFlags extends RepositoryFlags {
  readonly live?: readonly string[] | false;
  readonly exclude?: readonly string[] | false;
  readonly include?: readonly string[] | false;
  readonly maxPause?: number;
  readonly to?: string;
  readonly schedule?: string | false;
  readonly timeZone?: string;
  readonly keepLast?: number;
  readonly keepHourly?: number;
  readonly keepDaily?: number;
  readonly keepWeekly?: number;
  readonly keepMonthly?: number;
  readonly keepYearly?: number;
  readonly preCommand?: string | false;
  readonly service?: string;
  readonly stop?: boolean;
  readonly off?: boolean;
  readonly acceptLoss?: boolean;
  readonly lossId?: string;
  readonly yes?: boolean;
}

export async function backUpVolume(
  cli: Cli,
  [id = '']: Arguments,
  flags: BackupFlags,
): Promise<number> {
  const { schedule, preCommand, service, stop, live, exclude, include, off, acceptLoss } = flags;
  const to = withAbsolutePath(flags.to);
  const settings = definedFields({
    service,
    stop,
    ...repositoryFields(flags),
    schedule: schedule === false ? null : schedule,
    time_zone: flags.timeZone,
    default_time_zone: schedule ? Intl.DateTimeFormat().resolvedOptions().timeZone : undefined,
    pre_command: preCommand === false ? null : preCommand,
    live: live === false ? [] : live,
    exclude: exclude === false ? [] : exclude,
    include: include === false ? [] : include,
    keep_last: flags.keepLast,
    keep_hourly: flags.keepHourly,
    keep_daily: flags.keepDaily,
    keep_weekly: flags.keepWeekly,
    keep_monthly: flags.keepMonthly,
    keep_yearly: flags.keepYearly,
    max_pause_ms: flags.maxPause,
  });
  const hasSettings = Object.keys(settings).length > 0;
  if (!id) {
    if (off || to || acceptLoss || hasSettings)
      throw new MusterError('INVALID_ARGUMENT', 'name the project, service or volume to back up');
    await cli.showList(
      backupView,
      await cli.request('GET /application-backups'),
      'no backups are set up; start one with: muster backup NAME --to DESTINATION\nfor the snapshots of a removed application, run: muster snapshots NAME',
    );
    return 0;
  }
  if (off) {
    if (hasSettings)
      throw new MusterError('INVALID_ARGUMENT', '--off cannot be combined with backup settings');
    const { warnings = [] } = await cli.request('DELETE /applications/:id/backup-settings', {
      id,
      to,
    });
    await cli.note(
      `muster: ${id} is no longer backed up${to ? ` to ${to}` : ''}; its snapshots are kept`,
    );
    for (const warning of warnings) await cli.note(printable(`muster: warning: ${warning}`));
    return 0;
  }
  return await withPassword(cli, id, flags, async () => {
    const started = await confirmingLosses(cli, flags, (consent) =>
      cli.request('POST /applications/:id/backup', {
        id,
        to,
        origin_node_id: originOf(cli),
        ...settings,
        ...(acceptLoss && { accept_loss: true }),
        loss_id: consent.accept_loss ? retentionLossId : flags.lossId,
        ...consent,
      }),
    );
    if (started === null) return 1;
    try {
      await follow(cli, started, `backed up ${id}${to ? ` to ${to}` : ''}`, stop);
    } catch (error) {
      const answer = await chooseForLargeData(cli, started.id);
      if (answer === undefined) throw error;
      return await backUpVolume(cli, [id], answer);
    }
    if (hasSettings) await cli.note(`muster: these settings also apply to later backups of ${id}`);
    return 0;
  });
}

/** Offers the choices for data that is too large to stage, if that has failed the operation. */
async function chooseForLargeData(cli: Cli, operationId: string): Promise<BackupFlags | undefined> {
  if (!canPrompt(cli)) return undefined;
  const failed = await cli.request('GET /data-operations/:id', { id: operationId });
  if (failed.oversized === undefined) return undefined;
  const { to, data: oversized } = failed.oversized;
  await cli.note(printable(`There is no room for a consistent copy of ${oversized.join(', ')}.`));
  for (const [choice, effect] of Object.entries(largeDataChoices))
    await cli.note(`  ${choice}: ${effect}`);
  const answer = await promptLine('Choose for this and later backups [live/stop/Cancel] ');
  if (answer !== 'live') return answer === 'stop' ? { to, stop: true } : undefined;
  const saved = await cli.request('GET /applications/:id/backup-settings', { id: failed.name });
  return { to, live: [...(saved.find((it) => it.to === to)?.live ?? []), ...oversized] };
}

export async function manageRepositories(
  cli: Cli,
  _args: Arguments,
  flags: { readonly remove?: string; readonly yes?: boolean },
): Promise<number> {
  const { remove: id } = flags;
  if (id === undefined) {
    const view = viewOf<RepositoryView>('id', {
      id: {},
      size_bytes: { title: 'size', as: formatSize },
      is_used: { title: 'in use' },
    });
    await cli.showList(
      view,
      await cli.request('GET /backup-repositories'),
      'no online node has a repository in its data directory',
    );
    return 0;
  }
  const removed = await confirmingLosses(cli, flags, (consent) =>
    cli.request('DELETE /backup-repositories/:id', { id, ...consent }),
  );
  if (removed === null) return 1;
  await cli.note(`muster: removed the repository ${id}`);
  return 0;
}

export async function listSnapshots(
  cli: Cli,
  [id = '']: Arguments,
  flags: RepositoryFlags & { readonly from?: string },
) {
  const source = definedFields({ from: withAbsolutePath(flags.from), ...repositoryFields(flags) });
  const { from = '' } = source;
  if (!id && !from)
    throw new MusterError(
      'INVALID_ARGUMENT',
      'name a project, service or volume, or a repository with --from',
    );
  if (!from && Object.keys(source).length > 0)
    throw new MusterError('INVALID_ARGUMENT', 'the options of a repository require --from');
  const view = viewOf<SnapshotView>('id', {
    id: {},
    name: {},
    created_at: { title: 'created' },
    size_bytes: { title: 'size', as: formatSize },
    before: {},
    doubt: {},
  });
  const snapshots = await withPassword(cli, id, flags, () =>
    from
      ? cli.request('POST /backup-repositories/snapshots', { ...source, from, ...(id && { id }) })
      : cli.request('GET /applications/:id/snapshots', { id }),
  );
  await cli.showList(view, snapshots, `the repository has no snapshots${id && ` of ${id}`}`);
}

interface RestoreFlags extends RepositoryFlags {
  readonly from?: string;
  readonly snapshot?: string;
  readonly into?: string;
  readonly path?: readonly string[];
  readonly include?: readonly string[];
  readonly exclude?: readonly string[];
  readonly skipLive?: boolean;
  readonly inPlace?: boolean;
  readonly undo?: boolean;
  readonly on?: string;
  readonly nodeDirectory?: string;
  readonly skipBackup?: boolean;
  readonly allow?: readonly string[];
  readonly yes?: boolean;
}

/** On a terminal, offers the access that a request lacks, appends it to `allow`, and sends it again. */
async function withApprovals<Result>(
  cli: Cli,
  { allow, yes }: { readonly allow: string[]; readonly yes: boolean | undefined },
  send: () => Promise<Result>,
): Promise<Result> {
  for (;;) {
    try {
      return await send();
    } catch (error) {
      const items = unapproved(toMusterError(error).reason?.approvals ?? [], allow);
      if (items.length === 0 || yes || !canPrompt(cli)) throw error;
      await cli.err.write('The backup needs this access:\n');
      for (const item of items) await cli.err.write(`  ${printable(describeItem(item))}\n`);
      if (!(await confirm(cli, 'Allow it?', false))) throw error;
      allow.push(...items.map(({ name }) => name));
    }
  }
}

/** On a terminal, offers the choices that `request` leaves open, adds one to it, and sends it again. */
async function withChoices<Result>(
  cli: Cli,
  {
    id,
    request,
    yes,
  }: { readonly id: string; readonly request: object; readonly yes: boolean | undefined },
  send: () => Promise<Result>,
): Promise<Result> {
  for (;;) {
    try {
      return await send();
    } catch (error) {
      const { message, reason: { choices } = {} } = toMusterError(error);
      if (choices === undefined) throw error;
      const unanswered = reworded(error, {
        suggestion: choiceCommands({ id, ...request }, choices, localTime),
      });
      if (yes || !canPrompt(cli)) throw unanswered;
      await cli.note(printable(`muster: ${message}`));
      for (const [at, choice] of choices.entries())
        await cli.note(printable(`  ${at + 1}: ${choiceText(choice, localTime)}`));
      const numbers = choices.map((_, at) => at + 1).join('/');
      const chosen = choices[Number(await promptLine(`Choose [${numbers}/Cancel] `)) - 1];
      if (chosen === undefined) throw unanswered;
      Object.assign(request, chosen.fields);
    }
  }
}

export async function restoreVolume(
  cli: Cli,
  [id = '']: Arguments,
  flags: RestoreFlags,
): Promise<number> {
  const { from, snapshot, into, path: paths, include, undo, on: node, yes } = flags;
  const allow = [...(flags.allow ?? [])];
  if (id.includes('/') || id.endsWith('.age'))
    throw new MusterError('INVALID_ARGUMENT', 'muster restore takes a project, service or volume', {
      suggestion: `for the state of the cluster, run: ${shellWords(['muster', 'admin', 'restore', id])}`,
    });
  const options = definedFields({
    from: withAbsolutePath(from),
    snapshot,
    into,
    paths,
    include,
    exclude: flags.exclude,
    undo,
    node,
    allow,
    skip_live: flags.skipLive,
    node_directory: flags.nodeDirectory,
    accept_loss: yes,
    skip_backup: flags.skipBackup,
    ...repositoryFields(flags),
  });
  const plan = await withPassword(cli, id, flags, () =>
    withApprovals(cli, { allow, yes }, () =>
      withChoices(cli, { id, request: options, yes }, () =>
        cli.request('POST /applications/:id/restore/plan', { id, ...options }),
      ),
    ),
  );
  for (const line of planLines(plan, localTime)) await cli.err.write(`${printable(line)}\n`);
  // --yes alone does not accept a loss that a script could not foresee.
  const lost = flags.inPlace || (!yes && canPrompt(cli)) ? overwrittenBy(plan) : [];
  const isConfirmed = () =>
    lost.length > 0
      ? requireConfirmation(cli, 'a restore in place needs confirmation')
      : confirm(cli, `Restore ${into ?? id}?`, true);
  if (!yes && !(await isConfirmed())) return 1;
  const started = await cli.request('POST /applications/:id/restore', {
    id,
    ...options,
    ...(plan.snapshot && { snapshot: plan.snapshot }),
    in_place: lost,
  });
  await follow(
    cli,
    started,
    `restored ${started.name}${plan.snapshot ? ` from the snapshot ${plan.snapshot}` : ''}`,
  );
  const status = await untilServicesReady(cli, started.name);
  if (!into) await suggestProjectFiles(cli, id);
  // A backup does not contain its own settings, so a new cluster has no schedule.
  if (
    options.from &&
    !into &&
    !(await cli.request('GET /application-backups')).some(({ name }) => name === id)
  )
    await cli.note(
      `muster: no backup of ${id} is scheduled on this cluster; see muster backup --help`,
    );
  return status;
}
