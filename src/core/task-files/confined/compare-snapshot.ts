/**
 * Finds the entries of a task's snapshot that the task has changed or removed, inside the confined process.
 * The comparison follows no symbolic link.
 */
import * as fs from 'node:fs';
import type { Original } from '../../../domain/tasks/file-tree.ts';
import { fingerprintOf } from '../../../domain/tasks/originals.ts';
import { localPath, textOfName } from '../../../lib/byte-names.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { isInside, sha256Of } from './file-content.ts';
import { bytePath, isAsInTree, isUntouchedDirectory, walk } from './trees.ts';
import { unchangedTest } from './unchanged-files.ts';

type Fate = Original['fate'];
type Kind = 'file' | 'directory' | 'link';

/**
 * See `WorkFiles.compareSnapshot`.
 * @param trees The roots of the trees from which `work` was filled. Each ends with a slash.
 */
export async function compareSnapshot(
  work: string,
  trees: readonly string[],
  listed: readonly Original[],
  { startedAt, isAsCopied }: { startedAt: number; isAsCopied: (path: string) => boolean },
): Promise<readonly Original[]> {
  const absenceOf = absenceTest(work);
  const originals = new Map<string, Original>();
  for (const original of listed) {
    const { path, fingerprint } = original;
    const kind = fingerprint === '/' ? 'directory' : fingerprint.startsWith('>') ? 'link' : 'file';
    originals.set(path, { ...original, fate: absenceOf(path, kind) ?? 'changed' });
  }
  for (const tree of trees) {
    const isUnchanged = unchangedTest(work, tree, { startedAt });
    await walk(tree, async ({ path: bytes, stats }) => {
      const path = /[\\\x80-\xff]/.test(bytes) ? textOfName(Buffer.from(bytes, 'latin1')) : bytes;
      if (originals.has(path)) return true;
      if (isAsCopied(path) && !hasLostParent(path)) return false;
      if (!stats.isDirectory() && !hasLostParent(path) && (await isUnchanged(path))) return true;
      const fate = absenceOf(path, kindOf(stats)) ?? 'changed';
      if (fate === 'changed' && stats.isDirectory() && isAsInTree(work, path, tree))
        return !isUntouchedDirectory(work, path, tree);
      const fingerprint = await fingerprintAt(bytePath(tree, bytes), stats);
      originals.set(path, {
        path,
        fingerprint,
        mode: stats.mode & 0o777,
        sizeBytes: stats.size,
        fate,
      });
      return true;
    });
  }
  return [...originals.values()];

  function hasLostParent(path: string): boolean {
    const end = path.lastIndexOf('/');
    return end > 0 && absenceOf(path.slice(0, end), 'directory') !== undefined;
  }
}

const kindOf = (stats: fs.Stats): Kind =>
  stats.isDirectory() ? 'directory' : stats.isSymbolicLink() ? 'link' : 'file';

/** Returns a function that finds why the working directory lacks an entry, or returns undefined. */
function absenceTest(work: string): (path: string, kind: Kind) => Fate | undefined {
  const directories = new Map<string, Fate | undefined>();
  function examine(path: string, kind: Kind): Fate | undefined {
    const end = path.lastIndexOf('/');
    const inherited = end > 0 ? absenceOf(path.slice(0, end), 'directory') : undefined;
    if (inherited !== undefined || !isInside(path)) return inherited;
    try {
      const found = fs.lstatSync(localPath(work, path), { throwIfNoEntry: false });
      if (found === undefined) return 'removed';
      return kindOf(found) === kind ? undefined : 'displaced';
    } catch {
      // An entry in an unreadable directory may still exist.
      return undefined;
    }
  }
  function absenceOf(path: string, kind: Kind): Fate | undefined {
    if (kind !== 'directory') return examine(path, kind);
    if (!directories.has(path)) directories.set(path, examine(path, kind));
    return directories.get(path);
  }
  return absenceOf;
}

async function fingerprintAt(path: Buffer, stats: fs.Stats): Promise<string> {
  if (stats.isDirectory()) return fingerprintOf({ directory: true });
  if (stats.isSymbolicLink())
    return fingerprintOf({ link: textOfName(fs.readlinkSync(path, 'buffer')) });
  using file = descriptor(fs.openSync(path, 'r'));
  return fingerprintOf({ sha256: await sha256Of(file.fd) });
}
