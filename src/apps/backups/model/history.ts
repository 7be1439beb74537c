/**
 * Judges a backup against the earlier ones. restic saves an empty mount point or starts a new repository
 * without complaint, so only the history shows such a loss.
 *
 * Invariant: while a loss is pending, no snapshot is pruned. It ends when the data or the snapshot returns,
 * or when the owner accepts it. An acceptance covers only the losses that have been reported.
 */
import { lossIdFor } from '../../../domain/changes/loss-id.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { formatSize } from '../../../lib/size.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { BackupSet, SavedPart } from './backup-format.ts';

interface MeasuredPart extends Pick<SavedPart, 'source' | 'bytes' | 'excluded'> {
  /** It has no file that the backup would save. A manifest does not record this. */
  readonly isEmpty?: boolean;
}

/** `isEmpty` describes the last backup, and the other fields the last accepted one. */
interface AcceptedSize extends MeasuredPart {
  /** The size in the last backup, if the part had become empty, or had less than half of `bytes`. */
  readonly shrunkBytes?: number;
  /** Absent if unknown. It is normal for such a part, like a spool directory, to become empty again. */
  readonly hasBeenEmpty?: boolean | undefined;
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

/** Like `withListing`, if the owner has accepted the losses that the history reports. */
export function withAcceptance(history: History, sets: readonly Pick<BackupSet, 'id'>[]): History {
  const { newest, lost, isMissing = false, sizes } = history;
  const coversNewest = newest === lost || (isMissing && sets.length === 0);
  return withListing(
    { newest: coversNewest ? undefined : newest, sizes: acceptedSizes(sizes) },
    sets,
  );
}

export const acceptedSizes = (sizes: History['sizes']): History['sizes'] =>
  sizes?.map(({ shrunkBytes, ...part }) => ({
    ...part,
    bytes: shrunkBytes ?? part.bytes,
    hasBeenEmpty: part.isEmpty === true || part.hasBeenEmpty,
  }));

/** Below this size, the blocks of directories and small files make the sizes incomparable. */
const comparableBytesMin = 1 << 20;

function hasShrunk(accepted: AcceptedSize, { bytes, excluded, isEmpty }: MeasuredPart): boolean {
  const isPending = accepted.shrunkBytes !== undefined;
  // A new exclusion explains a smaller size, but not one that was reported before it.
  if (!isPending && !excluded.every((it) => accepted.excluded.includes(it))) return false;
  const alwaysHadFiles =
    accepted.hasBeenEmpty === undefined ? bytes < accepted.bytes : !accepted.hasBeenEmpty;
  if (isEmpty && alwaysHadFiles) return true;
  // A program that creates a new database in an emptied directory must not end the loss.
  const bytesMin = isPending ? comparableBytesMin : serviceLimits.watchedPartBytesMin;
  return accepted.bytes >= bytesMin && bytes < accepted.bytes / 2;
}

/** The history after the parts have been measured. */
export function withSizes(history: History, parts: readonly MeasuredPart[]): History {
  const sizes = parts.map((part): AcceptedSize => {
    const { source, bytes, excluded, isEmpty } = part;
    const accepted = history.sizes?.find((it) => it.source === source);
    const measured = { source, excluded, ...(isEmpty && { isEmpty }) };
    const { hasBeenEmpty } = accepted ?? {};
    return accepted && hasShrunk(accepted, part)
      ? { ...measured, bytes: accepted.bytes, shrunkBytes: bytes, hasBeenEmpty }
      : { ...measured, bytes, hasBeenEmpty: hasBeenEmpty === true || isEmpty };
  });
  return { ...history, sizes };
}

export const shrunkPartsOf = ({ sizes = [] }: History) =>
  sizes.filter(({ shrunkBytes }) => shrunkBytes !== undefined);

export const hasLoss = (history: History): boolean =>
  history.isMissing === true || history.lost !== undefined || shrunkPartsOf(history).length > 0;

/**
 * Identifies the pending losses, so that the command in an old alert accepts no later one. It ignores
 * the daily changes of a part that has shrunk, but changes before that part has halved again.
 */
export function lossIdOf(history: History): string {
  const parts = shrunkPartsOf(history).map(({ source, shrunkBytes = 0, isEmpty }) => [
    source,
    isEmpty,
    Math.floor(Math.log2(Math.max(shrunkBytes, serviceLimits.watchedPartBytesMin / 2))),
  ]);
  return lossIdFor([history.isMissing === true, history.lost, parts]);
}

/**
 * Describes the pending losses and the next step, if there are any.
 * @param to Describes the repository.
 * @param excluded The saved words of `--exclude`, which a command must repeat.
 */
export function lossText(
  history: History,
  name: string,
  to: string,
  excluded: readonly string[],
): string | undefined {
  if (!hasLoss(history)) return undefined;
  const backUp = (...flags: string[]) =>
    shellWords(['muster', 'backup', name, '--to', to, ...flags]);
  const accept = backUp('--accept-loss', '--loss-id', lossIdOf(history));
  const shrunk = shrunkPartsOf(history);
  const sizes = shrunk.map(
    ({ source, bytes, shrunkBytes = 0, isEmpty }) =>
      `${source} has shrunk from ${formatSize(bytes)} ${isEmpty ? 'and is empty' : `to ${formatSize(shrunkBytes)}`}`,
  );
  if (history.isMissing)
    return `${[`there is no repository in ${to} any more`, ...sizes].join(', and ')}; mount its disk, or start a new one with ${accept}`;
  const losses = [
    ...(history.lost ? [`the snapshot ${history.lost} is gone from ${to}`] : []),
    ...sizes,
  ];
  const sources = shrunk.map(({ source }) => source);
  const paths = sources.flatMap((it) => ['--path', it]);
  const restore = shellWords(['muster', 'restore', name, '--from', to, ...paths]);
  const exclusions = shellWords([...excluded, ...sources].flatMap((it) => ['--exclude', it]));
  const steps =
    shrunk.length > 0
      ? `mount any missing disk, or recover the files with \`${restore}\`, and repeat the backup; or omit a mere cache with ${exclusions}`
      : 'mount any missing disk and repeat the backup';
  return `${losses.join(', and ')}, so no snapshot is pruned; ${steps}; or accept the loss with ${accept}`;
}

/** Why a restore does not use a snapshot unless it is named. */
export const doubts = {
  shrunk: 'a part of it has become empty, or has less than half of its earlier size',
  unrecorded: 'this cluster has no record that it has taken and checked it',
} as const;

/**
 * Returns a function that has the doubt about each of the sets, if there is one.
 * @param recorded See `Rotation.recorded`.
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
