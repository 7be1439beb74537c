/** Decides which backups in a repository are kept. */
import { type BackupSet, type ResticSnapshots, setsOf } from './backup-format.ts';

/** Each field is a `--keep-*` rule of restic. A backup stays if any rule keeps it. */
export interface Retention {
  readonly last: number;
}

/** @param sets Oldest first, like the result. */
export function expiredSets<Backup extends Pick<BackupSet, 'id' | 'atMs'>>(
  sets: readonly Backup[],
  { last }: Retention,
): readonly Backup[] {
  return sets.slice(0, -last);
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
