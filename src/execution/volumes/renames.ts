/** Moves entries between two trees of one file system. Paths have one character per byte. */
import { dirname } from 'node:path';
import type { Directory } from '../../lib/linux/directory.ts';
import { workspacePrefix } from './model/patterns.ts';

const bytesOf = (path: string) => Buffer.from(path, 'latin1');

export const rawPath = (text: string): string => Buffer.from(text).toString('latin1');

/** Outermost first. */
const parentsOf = (path: string): readonly string[] =>
  path.includes('/') ? [...parentsOf(dirname(path)), dirname(path)] : [];

/** Those of `subpaths` that exist, or else the names in the directory that belong to its application. */
export function entriesOf(directory: Directory, subpaths?: readonly string[]): readonly string[] {
  if (subpaths) return subpaths.filter((path) => directory.stat(path)).map(rawPath);
  return directory
    .listBytes()
    .map((name) => name.toString('latin1'))
    .filter((name) => name !== 'lost+found' && !name.startsWith(workspacePrefix));
}

/** Whether a file or a link is where the path needs a directory. */
export const isBlocked = (tree: Directory, path: string): boolean =>
  parentsOf(path).some((parent) => tree.stat(bytesOf(parent))?.isDirectory() === false);

/** Creates missing parents like those in `from`. Returns false instead of replacing anything. */
export async function moveEntry(from: Directory, to: Directory, path: string): Promise<boolean> {
  if (isBlocked(to, path) || to.stat(bytesOf(path))) return false;
  for (const parent of parentsOf(path).map(bytesOf)) {
    const model = from.stat(parent);
    if (!model || to.stat(parent)) continue;
    await to.makeDirectory(parent, 0o700);
    if (process.getuid?.() === 0) await to.chown(parent, model.uid, model.gid);
    await to.chmod(parent, model.mode & 0o7777);
  }
  await using modes = new AsyncDisposableStack();
  // Without root, a rename needs write permission on both parents, and on a directory that moves.
  const changed = [
    [from, dirname(path)],
    [to, dirname(path)],
    [from, path],
  ] as const;
  for (const [tree, entry] of process.getuid?.() === 0 ? [] : changed) {
    if (!tree.stat(entry === '.' ? '' : bytesOf(entry))?.isDirectory()) continue;
    const directory = modes.use(tree.openDirectory(bytesOf(entry)));
    const { mode = 0 } = directory.stat() ?? {};
    if (mode & 0o200) continue;
    await directory.chmod('', 0o700);
    modes.defer(() => directory.chmod('', mode & 0o7777));
  }
  await from.rename(bytesOf(path), bytesOf(path), to);
  return true;
}
