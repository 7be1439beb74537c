/** Takes a snapshot before an image changes, because the new one may migrate the data. */

import { untilPrepared } from '../../../domain/changes/preparing.ts';
import type { SnapshotOccasion } from '../../../execution/volumes/model/jobs.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import type { ServiceUpdates } from '../../services/controller/storage.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import type { OperationContext, Warnings } from '../../volumes/controller/operations.ts';
import { type ApplicationRef, ownDataOf } from '../../volumes/model/application.ts';
import { type BackupRecord, regularOf } from '../model/backup.ts';
import { undoScopeOf } from '../model/selection.ts';
import { type BackupDeps } from './backup-subjects.ts';
import type { VolumeBackups } from './backups.ts';

interface Deps extends Pick<BackupDeps, 'services' | 'operations' | 'repositories'> {
  readonly backups: VolumeBackups;
}

/** Whether the last update of a service has failed, or has yet to succeed. */
const isUnsettled = ({ isProven, earlier, failure, isStopped, replicas }: ServiceRecord) =>
  failure !== null || (!isProven && earlier.length > 0 && !isStopped && replicas > 0);

/** Prefers a repository that works, and then one that is near. */
const rankOf = ({ error, isDamaged = false, history, repository }: BackupRecord) =>
  2 * Number(error !== undefined || isDamaged || history?.isMissing === true) +
  Number(repository.nodeId === undefined);

export class Updates implements ServiceUpdates {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  #recordsOf({ kind, name }: ApplicationRef): readonly BackupRecord[] {
    return this.#deps.backups.active.filter((it) => it.kind === kind && it.name === name);
  }

  isBackedUp(ref: ApplicationRef): boolean {
    return this.#recordsOf(ref).length > 0;
  }

  /**
   * Starts an operation that takes the snapshot and then calls `apply`. Returns its id.
   * @param apply Must validate the change again, because a snapshot can take hours.
   */
  start(
    kind: 'update' | 'rollback',
    ref: ApplicationRef,
    { caller, commit }: Pick<Call, 'caller' | 'commit'>,
    apply: (commit: Call['commit']) => Promise<unknown>,
  ): string {
    const { operations, services } = this.#deps;
    const subject = {
      kind,
      name: ref.name,
      by: ownedBy(caller.principal),
      covers: ownDataOf(ref, services.all),
    };
    return operations.startAfterBackup(subject, async (context) => {
      const warnings = await this.snapshotBefore(kind, ref, context);
      context.begin('deploying');
      // A node may have deleted an image meanwhile.
      await untilPrepared(
        () => apply(commit.with(() => [context.stepToCommit()])),
        () => context.signal.throwIfAborted(),
      );
      return warnings;
    }).view.id;
  }

  /** Uses the first repository that works. */
  async #takeAny(
    [record, next, ...others]: readonly [BackupRecord, ...BackupRecord[]],
    context: OperationContext,
    before: SnapshotOccasion,
  ): Promise<{ record: BackupRecord; set: string; warnings: Warnings }> {
    try {
      return { record, ...(await this.#deps.backups.take(record, context, { before })) };
    } catch (error) {
      if (next === undefined || context.signal.aborted) throw error;
      return await this.#takeAny([next, ...others], context, before);
    }
  }

  /** A failure stops an update. A rollback or a restore repairs an application, so it only gets a warning. */
  async snapshotBefore(
    kind: 'update' | 'rollback' | 'restore',
    ref: ApplicationRef,
    context: OperationContext,
  ): Promise<Warnings> {
    const { backups, services, repositories } = this.#deps;
    const records = this.#recordsOf(ref);
    const [first, ...others] = regularOf(records).toSorted((a, b) => rankOf(a) - rankOf(b));
    if (first === undefined) return [];
    const isRepair = kind !== 'update' || ownDataOf(ref, services.all).services.some(isUnsettled);
    try {
      const before = isRepair ? 'repair' : 'update';
      const { record, set, warnings } = await this.#takeAny([first, ...others], context, before);
      const scope = undoScopeOf(backups.subjects.selectionOf(record));
      if (scope === undefined && kind === 'restore') return warnings;
      if (scope === undefined)
        return [
          ...warnings,
          `no data was saved at one instant, so the snapshot ${set} is no undo for this ${kind}`,
        ];
      const from = records.length > 1 && { from: repositories.describe(record.repository) };
      context.annotate({ undo: { id: ref.name, snapshot: set, ...from, ...scope } });
      return warnings;
    } catch (error) {
      context.signal.throwIfAborted();
      if (kind !== 'update')
        return [`no snapshot was taken before the ${kind}: ${errorText(error)}`];
      throw new MusterError(
        'CONFLICT',
        'nothing was changed, because the snapshot before the update failed',
        {
          details: errorText(error),
          reason: { code: 'needs_option', field: 'skip_backup' },
          suggestion: 'repair the backup, or update without a snapshot by passing --skip-backup',
        },
      );
    }
  }
}
