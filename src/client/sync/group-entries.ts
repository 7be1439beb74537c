/**
 * Divides the entries of a directory into archives. A boundary depends only on the entry before it, as in
 * content-defined chunking, so an added, changed or deleted file affects only its own archive or a neighbour.
 */

import { taskLimits } from '../../domain/tasks/limits.ts';
import type { ArchiveEntry } from '../../lib/tar-writer.ts';

/** The cost of an entry apart from its content, expressed in bytes. */
const entryCostBytes = 4096;
/** The average cost of an archive. It doubles until there are few enough archives. */
const targetBytesMin = 2 << 20;

export function groupEntries<Entry extends ArchiveEntry>(entries: readonly Entry[]): Entry[][] {
  for (let targetBytes = targetBytesMin; ; targetBytes *= 2) {
    const groups = groupsOf(entries, targetBytes);
    if (groups.length <= taskLimits.syncArchivesMax) return groups;
  }
}

function groupsOf<Entry extends ArchiveEntry>(entries: readonly Entry[], targetBytes: number) {
  const groups: Entry[][] = [[]];
  for (const entry of entries) {
    const fraction = (entry.sizeBytes + entryCostBytes) / targetBytes;
    // A large file has its own archive, so that a change to its neighbour does not send it again.
    if (fraction >= 1) groups.push([]);
    groups.at(-1)?.push(entry);
    if (fractionOf(entry.path) < fraction) groups.push([]);
  }
  return groups.filter((group) => group.length > 0);
}

/** Maps a path to an evenly distributed number in [0, 1): FNV-1a, followed by MurmurHash3's finaliser. */
function fractionOf(path: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < path.length; at++) hash = Math.imul(hash ^ path.charCodeAt(at), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return ((hash ^ (hash >>> 16)) >>> 0) / 2 ** 32;
}
