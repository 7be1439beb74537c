/** Decides which stored files to delete, and which unfetched outputs to warn about first. */
import { fetchCommand, type TaskResult } from '../../../domain/tasks/results.ts';
import { counted } from '../../../lib/counted-names.ts';
import { displayName } from '../../../lib/principals.ts';
import { formatSize } from '../../../lib/size.ts';

/** A file in the store. Times are wall-clock ms. */
export interface StoredFile {
  readonly sha256: string;
  readonly diskBytes: number;
  readonly usedAt: number;
}

/** An output that its owner has never downloaded. */
export interface UnfetchedOutput {
  readonly owner: string;
  /** The id of its job array, or else of its task. */
  readonly work: string;
  /** Only the outputs of schedules do, because nothing else would bound a schedule's history. */
  readonly expires: boolean;
}

export type UnfetchedFile = StoredFile & UnfetchedOutput;

/** A reason for the alert `results_at_risk`. */
export interface ResultsRisk {
  readonly subject: string;
  readonly text: string;
}

const namesShownMax = 5;

export const totalBytes = (files: readonly StoredFile[]): number =>
  files.reduce((sum, { diskBytes }) => sum + diskBytes, 0);

/** Returns the shortest start of the list that has at least `bytes`, or the whole list. */
export function firstBytes<File extends StoredFile>(
  files: readonly File[],
  bytes: number,
): readonly File[] {
  let missing = bytes;
  const end = files.findIndex(({ diskBytes }) => (missing -= diskBytes) + diskBytes <= 0);
  return end < 0 ? files : files.slice(0, end);
}

/**
 * Selects the files that have expired, and then as many replaceable ones as the size limit requires.
 * @param files The files that may be deleted now, least recently used first.
 */
export function selectEvictions(
  files: readonly StoredFile[],
  isReplaceable: (sha256: string) => boolean,
  { excessBytes, expiredBefore }: { readonly excessBytes: number; readonly expiredBefore: number },
): readonly StoredFile[] {
  const expired = files.filter(({ usedAt }) => usedAt < expiredBefore);
  const replaceable = files.slice(expired.length).filter(({ sha256 }) => isReplaceable(sha256));
  return [...expired, ...firstBytes(replaceable, excessBytes - totalBytes(expired))];
}

/**
 * Puts the files of the owner with the most unfetched bytes first, so that one user's outputs cannot push out
 * another's. The order is otherwise kept.
 */
export function largestOwnerFirst(
  files: readonly StoredFile[],
  ownerOf: (sha256: string) => string | undefined,
): readonly StoredFile[] {
  const groups = Map.groupBy(files, ({ sha256 }) => ownerOf(sha256));
  const sizeOf = (owner: string | undefined, own: readonly StoredFile[]) =>
    owner === undefined ? Number.MAX_SAFE_INTEGER : totalBytes(own);
  return [...groups].sort((a, b) => sizeOf(...b) - sizeOf(...a)).flatMap(([, own]) => own);
}

function describe(files: readonly UnfetchedFile[]): string {
  const works = [...new Set(files.map(({ work }) => work))];
  const more = works.length > namesShownMax ? ` and ${works.length - namesShownMax} more` : '';
  const names = works.slice(0, namesShownMax).join(', ') + more;
  return `${counted(files.length, 'output')} (${formatSize(totalBytes(files))}) of ${names}`;
}

/** @param files Least recently used first. */
export function diskRisk(files: readonly UnfetchedFile[]): readonly ResultsRisk[] {
  if (files.length === 0) return [];
  const text = `the controller's disk is nearly full, and has the only copy of ${describe(files)}; free some space, or run: muster fetch ${files[0]?.work}`;
  return [{ subject: 'disk', text }];
}

/** The unfetched results of one kind that a task or job array has in the store. */
export interface Holding {
  readonly work: string;
  readonly owner: string;
  readonly kind: TaskResult['kind'];
  readonly bytes: number;
}

/** Adds up the holdings of the same work and kind, and returns the largest of each owner, largest first. */
export function largestHoldings(parts: Iterable<Holding>): readonly Holding[] {
  const sums = new Map<string, Holding>();
  for (const part of parts) {
    const key = `${part.work} ${part.kind}`;
    sums.set(key, { ...part, bytes: part.bytes + (sums.get(key)?.bytes ?? 0) });
  }
  const sorted = [...sums.values()].sort((a, b) => b.bytes - a.bytes);
  return [...Map.groupBy(sorted, ({ owner }) => owner).values()].flatMap((own) => own.slice(0, 1));
}

/** Names the holder of the space for which `owner` waits, and the commands that free that space. */
export function holdingAdvice({ work, kind, owner: holder }: Holding, owner: string): string {
  const subject = holder === owner ? work : `${work}, which belongs to ${displayName(holder)},`;
  return `${subject} has the most unfetched results; discard them with: muster rm ${work} --accept-loss, or download them with: ${fetchCommand(kind, work)} --follow`;
}

/**
 * Returns the owners whose job arrays must pause, because the history is full of tasks with unfetched
 * outputs. An owner with less than an equal share continues.
 */
export function ownersAtHistoryLimit(owners: readonly string[], max: number): ReadonlySet<string> {
  const groups = owners.length >= max ? [...Map.groupBy(owners, (owner) => owner)] : [];
  return new Set(
    groups.flatMap(([owner, { length }]) => (length >= max / groups.length ? owner : [])),
  );
}
