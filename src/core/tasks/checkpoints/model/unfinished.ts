/** Recognises the files in a checkpoint directory that a program has not finished writing. */
import type { FileState } from '../../../../domain/tasks/checkpoint.ts';

/** What consecutive tries of a save have seen of a file that is open for writing. */
export interface OpenFile {
  /** Since when the file has been open, in wall-clock ms. */
  readonly since: number;
  readonly sightings: number;
  readonly sizeBytes: number;
  readonly grownBytes: number;
}

/** With the backoff between tries, this many take 15 seconds. */
const sightingsMin = 5;
/** A file that grows faster between two tries is taken for a large checkpoint that is being written. */
const grownBytesMax = 1 << 20;

/** @param since Applies if the previous try did not find the file open. */
export function observeOpen(
  earlier: OpenFile | undefined,
  sizeBytes: number,
  since: number,
): OpenFile {
  // A file that has shrunk was opened again in the meantime.
  if (earlier === undefined || sizeBytes < earlier.sizeBytes)
    return { since, sightings: 1, sizeBytes, grownBytes: 0 };
  return {
    since: earlier.since,
    sightings: earlier.sightings + 1,
    sizeBytes,
    grownBytes: sizeBytes - earlier.sizeBytes,
  };
}

/** Whether the program keeps this file open while it writes its checkpoints, so that waiting cannot help. */
export function staysOpen(file: OpenFile, closed: readonly FileState[]): boolean {
  return (
    file.sightings >= sightingsMin &&
    file.grownBytes <= grownBytesMax &&
    closed.some(({ modifiedAt }) => modifiedAt >= file.since)
  );
}

/** Matches a path up to the end of a name such as `checkpoint-200` or `epoch=3.ckpt`. */
const numberedStep = /^.*?(checkpoint|ckpt|step|epoch|iter)[-_=]?\d[^/]*/i;
/** Sizes that differ by less are not evidence, because the length of text varies. */
const sizeToleranceBytes = 256;

/**
 * Returns the path of the latest numbered file or directory, if it has fewer files or is clearly smaller
 * than all of its predecessors. A program that resumes from the latest step would fail on it.
 */
export function findIncompleteStep(files: readonly FileState[]): string | undefined {
  const stepOf = ({ path }: FileState) => numberedStep.exec(path)?.[0] ?? '';
  // Only the step's number may differ, so that the shards of one step are not compared with each other.
  const withoutNumber = (step: string) =>
    step.replace(/(checkpoint|ckpt|step|epoch|iter)[-_=]?\d+/gi, '$1');
  const [newest] = files.toSorted((a, b) => b.modifiedAt - a.modifiedAt);
  const latest = newest && stepOf(newest);
  if (!latest) return undefined;
  const steps = Map.groupBy(files, stepOf);
  const own = steps.get(latest) ?? [];
  const bytesOf = (step: readonly FileState[]) =>
    step.reduce((sum, file) => sum + file.sizeBytes, 0);
  const ownBytes = bytesOf(own);
  const isLarger = (other: readonly FileState[]) =>
    other.length > own.length ||
    0.9 * bytesOf(other) > (ownBytes === 0 ? 0 : ownBytes + sizeToleranceBytes);
  const earlier = [...steps].filter(
    ([step]) => step !== latest && withoutNumber(step) === withoutNumber(latest),
  );
  return earlier.length > 0 && earlier.every(([, other]) => isLarger(other)) ? latest : undefined;
}
