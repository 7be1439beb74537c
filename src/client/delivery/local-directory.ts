/**
 * The directory that receives results. Nothing in it is replaced before it has been kept in
 * `.muster/replaced/ID`, where `ID` names the task or job array.
 */
import * as fs from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path/posix';
import { promisify } from 'node:util';
import { isByProduct } from '../../domain/tasks/changed-files.ts';
import { localPath } from '../../lib/byte-names.ts';
import { isWindows, withSlashes } from '../../lib/operating-system.ts';
import { forEachConcurrently } from '../../lib/slots.ts';
import { directoryFor, hashFile, type SavedFile } from '../files.ts';
import { ownDirectoryIn } from '../own-directory.ts';

type NativePath = string | Buffer;

/** What was at a path before a result: nothing, the same content, or what is now kept at this path. */
export type Earlier = 'absent' | 'equal' | { readonly keptAt: string };

/** Concurrent flushes share the commits of the file system's journal. */
const concurrentFlushes = 32;
const fsync = promisify(fs.fsync);

/** Creates Muster's own directory in `directory`, hidden from Git, and resolves with its path. */
export async function createOwnDirectory(directory: string): Promise<string> {
  const top = withSlashes(fs.realpathSync(directory));
  const own = join(top, await directoryFor(top, `${ownDirectoryIn(top)}/.gitignore`));
  if (!statOf(`${own}/.gitignore`)) fs.writeFileSync(`${own}/.gitignore`, '*\n');
  return own;
}

export class LocalDirectory {
  /** The real path. */
  readonly root: string;
  /** Whether this is the current directory, from which inputs are sent. */
  readonly isCurrent: boolean;
  readonly #replaced: string;
  /** The files that this object has kept, relative to the root. */
  readonly #kept = new Set<string>();
  readonly #unflushed = new Set<string>();
  readonly #home = realPathOf(homedir());

  /** @param id The task or job array that the results belong to. */
  constructor(directory: string, id: string) {
    this.root = withSlashes(fs.realpathSync(directory));
    this.isCurrent = this.root === realPathOf('.');
    this.#replaced = `${ownDirectoryIn(this.root)}/replaced/${id}`;
  }

  /** The number of replaced files, and the directories that hold them, relative to the root. */
  get replaced(): { readonly count: number; readonly directories: readonly string[] } {
    const directories = [...this.#kept].map((path) => path.split('/', 3).join('/'));
    return { count: this.#kept.size, directories: [...new Set(directories)] };
  }

  has(path: string): boolean {
    return statOf(localPath(this.root, path)) !== undefined;
  }

  /** Advances the modification time of a regular file, so that `make` sees that a recipe has written it. */
  touch(path: string, timeMs: number): void {
    const local = localPath(this.root, path);
    const found = statOf(local);
    if (!found?.isFile() || found.mtimeMs >= timeMs) return;
    if (this.refusalOf(path, { path, size_bytes: 0 }) !== undefined) return;
    try {
      fs.lutimesSync(local, found.atime, new Date(timeMs));
    } catch (error) {
      // Only the file's owner may set its time.
      if (codeOf(error) !== 'EPERM') throw error;
    }
  }

  /** Returns why an output that the user has not named must not be saved at this path, if it must not. */
  refusalOf(path: string, entry: SavedFile): string | undefined {
    if (isByProduct(path)) return 'the path is hidden';
    const names = path.split('/');
    let parent: NativePath = this.root;
    for (let depth = 1; depth <= names.length; depth++) {
      const local = localPath(this.root, names.slice(0, depth).join('/'));
      const found = statOf(local);
      if (found === undefined) break;
      const isLast = depth === names.length;
      if (found.isSymbolicLink() && !(isLast && entry.link)) return 'the path has a symbolic link';
      if (found.isDirectory() !== (!isLast || entry.directory === true))
        return 'a local file or directory is in the way';
      if (!isLast) parent = local;
    }
    if (!entry.directory && join(this.root, dirname(path)) === this.#home)
      return 'it would be directly in the home directory';
    return isWritable(parent) ? undefined : 'the directory is not writable';
  }

  /** Moves a downloaded file to `target`, whose path below the root is `path`. */
  async replace(
    downloaded: NativePath,
    target: NativePath,
    path: string,
    sha256: string,
  ): Promise<Earlier> {
    const found = statOf(target);
    const isEqual =
      found?.isFile() &&
      found.size === fs.statSync(downloaded).size &&
      (await hashFile(target).catch(() => undefined))?.sha256 === sha256;
    const earlier = isEqual ? 'equal' : await this.keep(path, target);
    fs.renameSync(downloaded, target);
    this.#unflushed.add(path);
    return earlier;
  }

  /** Keeps the file or link at `place`, which the caller is about to replace. */
  async keep(path: string, place: NativePath): Promise<Earlier> {
    const found = statOf(place);
    if (found === undefined) return 'absent';
    await createOwnDirectory(this.root);
    let top = this.#replaced;
    // After a retry, the same work can replace a file again.
    for (let number = 2; !isFree(localPath(this.root, `${top}/${path}`)); number++)
      top = `${this.#replaced}-${number}`;
    // The original may be in a private directory.
    fs.chmodSync(localPath(this.root, await directoryFor(this.root, `${top}/entry`)), 0o700);
    const keptAt = `${top}/${path}`;
    await directoryFor(this.root, keptAt);
    if (!duplicate(place, localPath(this.root, keptAt), found)) await this.#flush([keptAt]);
    this.#kept.add(keptAt);
    return { keptAt };
  }

  /** Undoes `replace`. Call this only when the result has a copy elsewhere. */
  async withdraw(path: string, earlier: Earlier): Promise<void> {
    await this.flush();
    const local = localPath(this.root, path);
    if (earlier === 'absent') return fs.rmSync(local, { force: true });
    // If the content was equal, an earlier download of the same work may have replaced the original.
    const keptAt = earlier === 'equal' ? `${this.#replaced}/${path}` : earlier.keptAt;
    const kept = localPath(this.root, keptAt);
    const found = statOf(kept);
    if (found === undefined) return;
    fs.rmSync(local, { force: true });
    duplicate(kept, local, found);
    await this.#flush([path]);
    fs.rmSync(kept);
    this.#kept.delete(keptAt);
  }

  /** Resolves when the files that have been saved would survive a power cut. */
  async flush(): Promise<void> {
    const paths = [...this.#unflushed];
    this.#unflushed.clear();
    await this.#flush(paths);
  }

  async #flush(paths: readonly string[]): Promise<void> {
    const all = new Set(paths);
    // Windows cannot open a directory.
    for (const path of isWindows ? [] : all) all.add(dirname(path));
    await forEachConcurrently([...all], concurrentFlushes, async (path) => {
      try {
        const fd = fs.openSync(localPath(this.root, path), isWindows ? 'r+' : 'r');
        await fsync(fd).finally(() => fs.closeSync(fd));
      } catch (error) {
        // The user may have moved a result already, and some file systems cannot flush a directory.
        if (!['ENOENT', 'EACCES', 'EPERM', 'EINVAL', 'ENOTSUP'].includes(codeOf(error)))
          throw error;
      }
    });
  }
}

const codeOf = (error: unknown) =>
  error instanceof Error && 'code' in error ? String(error.code) : '';

/** Returns false if the content had to be copied, because the file system cannot link it. */
function duplicate(source: NativePath, target: NativePath, found: fs.Stats): boolean {
  if (found.isSymbolicLink()) {
    fs.symlinkSync(fs.readlinkSync(source, 'buffer'), target);
    return true;
  }
  try {
    fs.linkSync(source, target);
    return true;
  } catch (error) {
    // Copying a named pipe would block.
    if (!found.isFile()) throw error;
    fs.copyFileSync(source, target, fs.constants.COPYFILE_EXCL);
    fs.utimesSync(target, found.atime, found.mtime);
    return false;
  }
}

/** Returns undefined if the path cannot be examined. */
function statOf(path: NativePath): fs.Stats | undefined {
  try {
    return fs.lstatSync(path, { throwIfNoEntry: false });
  } catch {
    return undefined;
  }
}

/** Whether neither the path nor one of its parents is a file. */
function isFree(path: NativePath): boolean {
  try {
    fs.lstatSync(path);
    return false;
  } catch (error) {
    if (codeOf(error) === 'ENOTDIR') return false;
    if (codeOf(error) === 'ENOENT') return true;
    throw error;
  }
}

function isWritable(directory: NativePath): boolean {
  try {
    fs.accessSync(directory, fs.constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

function realPathOf(path: string): string | undefined {
  return fs.existsSync(path) ? withSlashes(fs.realpathSync(path)) : undefined;
}
