/**
 * Decides which job arrays to delete at the limits on their number and on the size of their item lists. Both
 * functions throw RESOURCE_EXHAUSTED if the arrays that must stay leave no room.
 */

import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { ArrayRecord } from './array.ts';

export interface StoredArrays {
  /** Oldest first. */
  readonly all: readonly ArrayRecord[];
  /** Whether the array must not be evicted. */
  readonly isNeeded: (array: ArrayRecord) => boolean;
  /** The size of the stored pages of a streamed array. */
  readonly pageBytesOf: (id: string) => number;
}

/**
 * Returns the ended arrays that must go before a new array fits.
 * @param pageBytes The size of its first page, if it is streamed.
 */
export function arraysToEvict(
  stored: StoredArrays,
  { listBytes, owner }: Omit<ArrayRecord, 'id'>,
  pageBytes?: number,
): readonly ArrayRecord[] {
  const { all, isNeeded } = stored;
  const arraysMax = taskLimits.arraysMax;
  const bytesMax = taskLimits.arrayListsBytesMax;
  const unfinished = new Set(all.filter((array) => isNeeded(array)));
  const own = [...unfinished].filter((array) => array.owner === owner).length;
  let count = all.length;
  let bytes = all.reduce((sum, array) => sum + array.listBytes, listBytes);
  const ended = Map.groupBy(
    all.filter((array) => !unfinished.has(array)),
    (array) => array.owner,
  );
  const evicted: ArrayRecord[] = [];
  while (count >= arraysMax || bytes > bytesMax) {
    const [oldest] = largestGroup(ended.values());
    if (oldest === undefined) {
      throw tooManyArrays(
        `${count} job arrays are unfinished or have unfetched outputs, and their item lists total ${bytes} bytes`,
      );
    }
    ended.set(oldest.owner, ended.get(oldest.owner)?.slice(1) ?? []);
    count -= 1;
    bytes -= oldest.listBytes;
    evicted.push(oldest);
  }
  if (own >= arraysMax / 2)
    throw tooManyArrays(`${own} of your job arrays are unfinished or have unfetched outputs`);
  if (pageBytes !== undefined) evicted.push(...arraysToEvictForPages(stored, owner, pageBytes));
  return evicted;
}

/** Returns the oldest ended arrays whose pages must go before `addedBytes` more fit. */
export function arraysToEvictForPages(
  { all, isNeeded, pageBytesOf }: StoredArrays,
  owner: string,
  addedBytes: number,
): readonly ArrayRecord[] {
  const bytesOf = (arrays: readonly ArrayRecord[]) =>
    arrays.reduce((sum, { id }) => sum + pageBytesOf(id), addedBytes);
  const bytesMax = taskLimits.streamedListsBytesMax;
  const streamed = all.filter(({ isStreamed }) => isStreamed);
  const needed = streamed.filter((array) => isNeeded(array));
  const ownBytes = bytesOf(needed.filter((array) => array.owner === owner));
  if (ownBytes > bytesMax / 2 || bytesOf(needed) > bytesMax)
    throw tooManyArrays(
      `the item lists of the job arrays that are unfinished or have unfetched outputs total ${bytesOf(needed)} bytes`,
    );
  let excessBytes = bytesOf(streamed) - bytesMax;
  return streamed.filter((array) => {
    if (excessBytes <= 0 || needed.includes(array)) return false;
    excessBytes -= pageBytesOf(array.id);
    return true;
  });
}

/**
 * Returns the arrays of the owner who uses the largest share of the limits, or [] if there are
 * none. Evicting from that owner stops one user from displacing the arrays of others.
 */
function largestGroup(all: Iterable<readonly ArrayRecord[]>): readonly ArrayRecord[] {
  const arraysMax = taskLimits.arraysMax;
  const arrayListsBytesMax = taskLimits.arrayListsBytesMax;
  const shareOf = (arrays: readonly ArrayRecord[]) =>
    arrays.reduce((sum, each) => sum + 1 / arraysMax + each.listBytes / arrayListsBytesMax, 0);
  let most: readonly ArrayRecord[] = [];
  for (const arrays of all) if (shareOf(arrays) > shareOf(most)) most = arrays;
  return most;
}

function tooManyArrays(details: string): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many job arrays', {
    details,
    suggestion:
      'wait for one to finish, or fetch, cancel or remove one; to list them, run: muster arrays list',
  });
}
