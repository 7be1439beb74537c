/**
 * Creates, reads and copies an account's cached trees, inside the file process. A `root` ends with a slash.
 * Nothing here follows a symbolic link.
 */
import * as fs from 'node:fs';
import { isRestricted } from '../../../domain/tasks/changed-files.ts';
import { wholeMs } from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { localPath } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { renameWhenFree } from '../../../lib/system/rename-when-free.ts';
import { copyContent, isInside, takeTurns } from './file-content.ts';

/** Whether two results of stat(2) are of one inode in one state, as when an overlay shows a tree's entry. */
export const isSameInode = (found: fs.Stats, cached: Pick<fs.Stats, 'ino' | 'ctimeMs'>): boolean =>
  found.ino === cached.ino && found.ctimeMs === cached.ctimeMs;

/**
 * Whether an overlay shows the tree's own directory. Any change below it would have copied it to the upper
 * layer. It is false in a plain copy.
 */
export function isUntouchedDirectory(work: string, path: string, tree: string): boolean {
  const cached = statIn(tree, path);
  const found = cached?.isDirectory() ? statIn(work, path) : undefined;
  return found !== undefined && cached !== undefined && isSameInode(found, cached);
}

/** Whether a cached tree has the same entry as the working directory. */
export function isAsInTree(work: string, path: string, tree: string): boolean {
  const cached = statIn(tree, path);
  const found = cached && statIn(work, path);
  if (!cached || !found) return false;
  if (cached.isDirectory()) return found.isDirectory() && !isRestricted(cached.mode, found.mode);
  const targetIn = (root: string) => fs.readlinkSync(localPath(root, path), 'latin1');
  if (cached.isSymbolicLink()) return found.isSymbolicLink() && targetIn(work) === targetIn(tree);
  if (cached.mode !== found.mode) return false;
  return cached.size === found.size && wholeMs(cached.mtimeMs) === wholeMs(found.mtimeMs);
}

export function statIn(root: string, path: string): fs.Stats | undefined {
  try {
    return fs.lstatSync(localPath(root, path), { throwIfNoEntry: false });
  } catch {
    // The path is too long, or a parent is not a searchable directory.
    return undefined;
  }
}

/** Does not follow a symbolic link. */
export function setTime(path: string | Buffer, timeMs: number): void {
  const time = new Date(wholeMs(timeMs));
  fs.lutimesSync(path, time, time);
}

/** The directory `trees/`. A tree is built as a draft, and gets its name only when it is complete. */
export class TreeCache {
  readonly root: string;

  constructor(root: string) {
    this.root = root;
  }

  /** Marks a tree as used. Returns false if it does not exist. */
  use(name: string, nowMs: number): boolean {
    if (!fs.existsSync(`${this.root}${name}/files`)) return false;
    fs.utimesSync(this.root + name, nowMs / 1000, nowMs / 1000);
    return true;
  }

  /** Returns the root of a tree's files. */
  filesOf(name: string): string {
    const files = `${this.root}${name}/files/`;
    if (fs.existsSync(files)) return files;
    throw new MusterError('UNAVAILABLE', "the task's files are no longer in the node's cache");
  }

  /** This is a separate step, so that a draft that was deleted meanwhile is never completed. */
  createDraft(name: string): void {
    fs.mkdirSync(`${this.root}${name}/files`, { recursive: true });
  }

  commit(draft: string, name: string): Promise<void> {
    return renameWhenFree(this.root + draft, this.root + name);
  }
}

export interface Entry {
  /** Relative to the root, with one character per byte. */
  readonly path: string;
  readonly stats: fs.Stats;
}

export function bytePath(root: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(root), Buffer.from(path, 'latin1')]);
}

/**
 * Visits the entries below `root` in a fixed order, parents first.
 * @param visit Returns whether to enter a directory.
 */
export async function walk(root: string, visit: (entry: Entry) => boolean | Promise<boolean>) {
  const pending = [''];
  let count = 0;
  for (let prefix = pending.pop(); prefix !== undefined; prefix = pending.pop())
    for (const name of fs.readdirSync(bytePath(root, prefix), { encoding: 'latin1' }).sort()) {
      // A working directory has the synced files, the inputs and the environment.
      if (++count > 3 * taskLimits.syncEntriesMax) throw tooManyEntries();
      const path = prefix + name;
      const stats = fs.lstatSync(bytePath(root, path));
      if ((await visit({ path, stats })) && stats.isDirectory()) pending.push(`${path}/`);
      await takeTurns();
    }
}

export function tooManyEntries(): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the setup command created too many files', {
    details: `the limit is ${taskLimits.syncEntriesMax}`,
  });
}

/** Whether there is an entry at the path, or a file or link in place of one of its parents. */
export function isTaken(root: string, path: string): boolean {
  if (!isInside(path)) return false;
  const names = path.split('/');
  for (let depth = 1; depth <= names.length; depth++) {
    const local = localPath(root, names.slice(0, depth).join('/'));
    const found = fs.lstatSync(local, { throwIfNoEntry: false });
    if (!found?.isDirectory()) return found !== undefined;
  }
  return true;
}

interface CopyOptions {
  /** The roots of mounted trees that take precedence. */
  readonly above: readonly string[];
  /** The modification time for all files, in seconds. Default: their own. */
  readonly modifiedAt?: number;
  /** Whether the target already has an entry, with all below it. */
  readonly skips?: (path: string) => boolean;
}

/**
 * Copies a tree with the result of an overlay: directories merge, and any other entry of `target` hides
 * the tree's.
 */
export async function copyTree(
  source: string,
  target: string,
  { above, modifiedAt, skips }: CopyOptions,
): Promise<void> {
  /** The times of directories and links. Adding an entry changes the time of its directory. */
  const times = new Map<Buffer, number>();
  await walk(source, async ({ path, stats }) => {
    if (skips?.(path)) return false;
    const covers = above.map((root) =>
      fs.lstatSync(bytePath(root, path), { throwIfNoEntry: false }),
    );
    if (covers.some((cover) => cover && !(cover.isDirectory() && stats.isDirectory())))
      return false;
    const from = bytePath(source, path);
    const to = bytePath(target, path);
    const existing = fs.lstatSync(to, { throwIfNoEntry: false });
    if (!stats.isFile() && modifiedAt === undefined) times.set(to, (existing ?? stats).mtimeMs);
    if (existing) return existing.isDirectory();
    if (stats.isDirectory()) fs.mkdirSync(to, 0o755);
    else if (stats.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from, 'buffer'), to);
    else if (stats.isFile()) {
      using original = descriptor(fs.openSync(from, 'r'));
      using copy = descriptor(fs.openSync(to, 'wx', 0o600));
      await copyContent(original.fd, copy.fd);
      fs.fchmodSync(copy.fd, stats.mode & 0o777);
      const time = modifiedAt ?? (stats.mtimeMs < 0 ? stats.mtime : stats.mtimeMs / 1000);
      fs.futimesSync(copy.fd, time, time);
    }
    return true;
  });
  restoreTimes(times);
}

/** Leaves an entry that already has its time as it is, including its change time. */
export function restoreTimes(times: ReadonlyMap<Buffer, number>): void {
  for (const [path, timeMs] of times)
    if (wholeMs(fs.lstatSync(path).mtimeMs) !== wholeMs(timeMs)) setTime(path, timeMs);
}
