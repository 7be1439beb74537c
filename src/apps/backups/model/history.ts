/**
 * Judges a backup against the earlier ones. restic saves an empty mount point or starts a new repository
 * without complaint, so only the history shows such a loss.
 *
 * Invariant: while a loss is pending, no snapshot is pruned. It ends when the data or the snapshot returns,
 * or when the owner accepts it.
 */
import { shellWords } from '../../../lib/command-text.ts';
import { formatSize } from '../../../lib/size.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { BackupSet, SavedPart } from './backup-format.ts';

interface AcceptedSize extends Pick<SavedPart, 'source' | 'bytes' | 'excluded'> {
  /** The size in the last backup, if it was less than half of `bytes`. */
  readonly shrunkBytes?: number;
}

export interface History {
  /** The id of the newest recorded set. */
  readonly newest?: string | undefined;
  /** The id of a set that was the newest recorded one when it disappeared. */
  readonly lost?: string | undefined;
  /** The last backup has found no repository. */
  readonly isMissing?: boolean;
  readonly sizes?: readonly AcceptedSize[] | undefined;
}

/** The history after the repository has been listed. */
export function withListing(history: History, sets: readonly Pick<BackupSet, 'id'>[]): History {
  const lost = [history.lost, history.newest].find(
    (id) => id !== undefined && !sets.some((it) => it.id === id),
  );
  return { ...history, lost, isMissing: false };
}

/** The history after the parts have been measured. */
export function withSizes(history: History, parts: readonly AcceptedSize[]): History {
  const sizes = parts.map(({ source, bytes, excluded }): AcceptedSize => {
    const accepted = history.sizes?.find((it) => it.source === source);
    // A new exclusion explains a smaller size, but not one that was reported before it.
    const isComparable =
      accepted?.shrunkBytes !== undefined ||
      excluded.every((it) => accepted?.excluded.includes(it));
    const hasShrunk =
      accepted && accepted.bytes >= serviceLimits.watchedPartBytesMin && bytes < accepted.bytes / 2;
    return hasShrunk && isComparable
      ? { ...accepted, shrunkBytes: bytes }
      : { source, bytes, excluded };
  });
  return { ...history, sizes };
}

export const shrunkPartsOf = ({ sizes = [] }: History) =>
  sizes.filter(({ shrunkBytes }) => shrunkBytes !== undefined);

export const hasLoss = (history: History): boolean =>
  history.isMissing === true || history.lost !== undefined || shrunkPartsOf(history).length > 0;

/**
 * Describes the pending loss and the next step, if there is one.
 * @param to Describes the repository.
 */
export function lossText(history: History, name: string, to: string): string | undefined {
  const accept = shellWords(['muster', 'backup', name, '--to', to, '--accept-loss']);
  if (history.isMissing)
    return `there is no repository in ${to} any more; mount its disk, or start a new one with ${accept}`;
  const losses = [
    ...(history.lost ? [`the snapshot ${history.lost} is gone from ${to}`] : []),
    ...shrunkPartsOf(history).map(
      ({ source, bytes, shrunkBytes = 0 }) =>
        `${source} has shrunk from ${formatSize(bytes)} to ${formatSize(shrunkBytes)}`,
    ),
  ];
  if (losses.length === 0) return undefined;
  const paths = shrunkPartsOf(history).flatMap(({ source }) => ['--path', source]);
  const restore = shellWords(['muster', 'restore', name, '--from', to, ...paths]);
  const recovery = paths.length > 0 ? `, or recover the files with \`${restore}\`,` : '';
  return `${losses.join(', and ')}, so no snapshot is pruned; mount any missing disk${recovery} and repeat the backup; or accept the loss with ${accept}`;
}

/** Why a restore does not use a snapshot unless it is named. */
export const doubts = {
  shrunk: 'a part of it has less than half of its earlier size',
  unrecorded: 'this cluster has no record that it has taken and checked it',
} as const;

/**
 * Returns a function that has the doubt about each of the sets, if there is one.
 * @param recorded See `BackupRecord.recorded`.
 */
export function doubtsIn(sets: readonly BackupSet[], recorded: readonly string[] = []) {
  const ids = new Set(recorded);
  const isRecorded = ({ data, manifest }: BackupSet) => ids.has(data) && ids.has(manifest);
  const hasRecords = sets.some(isRecorded);
  return (set: BackupSet): keyof typeof doubts | undefined => {
    if (hasRecords && !isRecorded(set)) return 'unrecorded';
    return set.isShrunk ? 'shrunk' : undefined;
  };
}
