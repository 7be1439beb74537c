/** Decides which backups in a repository are kept. */
import { serviceLimits } from '../../services/limits.ts';
import { type BackupSet, type ResticSnapshots, setsOf } from './backup-format.ts';

/** Each field is a `--keep-*` rule of restic. A backup stays if any rule keeps it. */
export interface Retention {
  readonly last: number;
}

/**
 * Each occasion is counted separately, so that neither updates nor their retries displace other snapshots.
 * @param sets Oldest first, like the result.
 */
export function expiredSets<Backup extends Pick<BackupSet, 'atMs' | 'before'>>(
  sets: readonly Backup[],
  { last }: Retention,
): readonly Backup[] {
  const groups = [...Map.groupBy(sets, ({ before }) => before)];
  const kept = new Set(
    groups.flatMap(([before, group]) =>
      group.slice(before ? -serviceLimits.updateSnapshotsMax : -last),
    ),
  );
  return sets.filter((it) => !kept.has(it));
}

/** Whether `next` may delete a backup that `previous` keeps. */
export const isShorter = (next: Retention, previous: Retention): boolean =>
  next.last < previous.last;

/**
 * What can be deleted after a backup: the expired backups, and the ids of incomplete snapshots.
 * @param latest The backup that has just been saved. It stays even if a clock was wrong.
 */
export function planPruning(snapshots: ResticSnapshots, retention: Retention, latest: string) {
  const sets = setsOf(snapshots).toSorted(
    (a, b) => Number(a.id === latest) - Number(b.id === latest),
  );
  if (sets.at(-1)?.id !== latest) return { expired: [], incomplete: [] };
  const complete = new Set(sets.flatMap(snapshotsOf));
  return {
    expired: expiredSets(sets, retention),
    incomplete: snapshots.flatMap(({ id }) => (complete.has(id) ? [] : id)),
  };
}

export const snapshotsOf = ({ data, manifest }: BackupSet): readonly string[] => [data, manifest];
