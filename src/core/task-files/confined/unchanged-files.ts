/**
 * Decides whether an input is still as the node has placed it, inside the file process.
 *
 * An equal size and modification time prove nothing, because `mv`, `cp -p` and `exiftool -P` can leave both
 * as they were. They cannot keep the change time. Where that is recent, the content decides.
 */
import * as fs from 'node:fs';
import { wholeMs } from '../../../domain/tasks/file-tree.ts';
import { localPath } from '../../../lib/byte-names.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { fileTimeLagMs } from '../../../lib/system/file-times.ts';
import type { ListedInput } from '../lookalike-inputs.ts';
import { hasSyncTime } from '../model/trees.ts';
import { chunksOf, openOwnFile, sha256Of } from './file-content.ts';
import { isAsInTree, isSameInode, statIn } from './trees.ts';

export interface AttemptTimes {
  /** When the command started, or any earlier time, in ms since 1970. */
  readonly startedAt: number;
  /** When the attempt was created, in seconds. If a tree has been evicted, all older files count as its. */
  readonly createdAt?: number | undefined;
}

const isOlder = (stats: fs.Stats | undefined, startedAt: number): boolean =>
  stats !== undefined && stats.ctimeMs < startedAt - fileTimeLagMs;

/** Returns a function that tests whether an entry of the working directory is the one of a cached tree. */
export function unchangedTest(
  work: string,
  tree: string,
  { startedAt, createdAt = 0 }: AttemptTimes,
): (path: string) => Promise<boolean> {
  const isEvicted = !fs.existsSync(tree);
  const oldDirectories = new Map<string, boolean>();
  // Renaming a directory changes no time of its files.
  const hasOldParents = (path: string): boolean => {
    const end = path.lastIndexOf('/');
    return (
      end < 0 ||
      oldDirectories.getOrInsertComputed(
        path.slice(0, end),
        (parent) => isOlder(statIn(work, parent), startedAt) && hasOldParents(parent),
      )
    );
  };
  return async (path) => {
    const found = statIn(work, path);
    if (found === undefined) return false;
    if (isEvicted) return hasSyncTime(found.mtimeMs) || found.mtimeMs <= createdAt * 1000;
    const cached = statIn(tree, path);
    if (cached === undefined) return false;
    if (isSameInode(found, cached)) return true;
    if (!found.isFile()) return isAsInTree(work, path, tree);
    const hasOwnTime =
      hasSyncTime(found.mtimeMs) || wholeMs(found.mtimeMs) === wholeMs(cached.mtimeMs);
    if (!hasOwnTime || found.size !== cached.size || found.mode !== cached.mode) return false;
    if (isOlder(found, startedAt) && hasOldParents(path)) return true;
    return await hasSameContent(work, path, tree);
  };
}

/** A larger file that was written again counts as changed, without a comparison. */
const comparedBytesMax = 16 << 20;

/** Formatters and generators write files again without changing them. */
export async function isRewrittenAsInTree(
  work: string,
  path: string,
  tree: string,
): Promise<boolean> {
  const cached = statIn(tree, path);
  if (!cached?.isFile() || cached.size > comparedBytesMax) return false;
  const found = statIn(work, path);
  if (found?.size !== cached.size || found.mode !== cached.mode) return false;
  return await hasSameContent(work, path, tree);
}

/** The two files must have the same size. */
export async function hasSameContent(work: string, path: string, tree: string): Promise<boolean> {
  using found = openOwnFile(work, path);
  if (found === undefined) return false;
  using cached = descriptor(fs.openSync(localPath(tree, path), 'r'));
  for await (const chunk of chunksOf(cached.fd)) {
    const other = Buffer.allocUnsafe(chunk.length);
    if (fs.readSync(found.fd, other) !== other.length || !other.equals(chunk)) return false;
  }
  return true;
}

/** Resolves with the paths of the inputs whose content is no longer the one that was placed. */
export async function alteredInputs(
  work: string,
  inputs: readonly ListedInput[],
  startedAt: number,
): Promise<readonly string[]> {
  const altered: string[] = [];
  for (const { path, sha256, hasTwin } of inputs) {
    if (!hasTwin && isOlder(statIn(work, path), startedAt)) continue;
    using file = openOwnFile(work, path);
    if (file === undefined || (await sha256Of(file.fd)) !== sha256) altered.push(path);
  }
  return altered;
}
