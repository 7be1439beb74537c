/**
 * The directory that receives results. Nothing in it is replaced or removed before it has been kept below
 * `.muster/replaced`, in a directory that is named after the task or job array.
 */
import * as fs from 'node:fs';
import { readdir, rm, rmdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path/posix';
import { promisify } from 'node:util';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { fingerprintOf } from '../../domain/tasks/originals.ts';
import { localPath, textOfName } from '../../lib/byte-names.ts';
import { isWindows, withSlashes } from '../../lib/operating-system.ts';
import { forEachConcurrently } from '../../lib/slots.ts';
import { flushFileSystem, separateFlushesMax } from '../../lib/system/flush-file-system.ts';
import { directoryFor, hashFile, type SavedFile } from '../files.ts';
import { ownDirectoryIn } from '../own-directory.ts';
import { replacementModeOf, restrictedModeOf } from './merge.ts';

type NativePath = string | Buffer;

/** What was at a path before a result: nothing, the same content, or what is now kept at this path. */
export type Earlier = 'absent' | 'equal' | { readonly keptAt: string };

export interface Replacement {
  /** The modes of the file as the task received it, and as it left it. */
  readonly modes?: { readonly original: number; readonly result: number };
  /** Of the earlier content, keep only this version, and none that is older. */
  readonly isSuperseded?: boolean;
}

/** Concurrent flushes share the commits of the file system's journal. */
const concurrentFlushes = 32;
/** Measuring this many entries takes about 0.1 s. */
const measuredEntriesMax = 20_000;
const removedSuffix = '-removed';
/** A directory with one of these files is a cache or a Python environment. */
export const cacheMarks = ['CACHEDIR.TAG', 'pyvenv.cfg', 'conda-meta'];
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
  readonly #own: string;
  readonly #replaced: string;
  /** The files that this object has kept, relative to the root. */
  readonly #kept = new Set<string>();
  /** The hash of the file that was examined last, so that it is read once. */
  #examined: { readonly version: string; readonly sha256: string } | undefined;
  #hasExpired = false;
  #hasKept = false;
  removedCount = 0;
  readonly #unflushed = new Set<string>();
  readonly #home = realPathOf(homedir());

  /** @param id The task or job array that the results belong to. */
  constructor(directory: string, id: string) {
    this.root = withSlashes(fs.realpathSync(directory));
    this.isCurrent = this.root === realPathOf('.');
    this.#own = ownDirectoryIn(this.root);
    this.#replaced = `${this.#own}/replaced/${id}`;
  }

  /** The number of replaced and removed files, and the directories that hold them, relative to the root. */
  get replaced(): { readonly count: number; readonly directories: readonly string[] } {
    const directories = [...this.#kept].map((path) => path.split('/', 3).join('/'));
    return { count: this.#kept.size, directories: [...new Set(directories)] };
  }

  /**
   * Returns the directory of all replaced files, relative to the root, and a lower bound of its size. Returns
   * undefined if this object has added nothing to it.
   */
  measureReplaced(): { readonly path: string; readonly sizeBytes: number } | undefined {
    if (!this.#hasKept) return undefined;
    const path = `${this.#own}/replaced`;
    const pending = [Buffer.from(`${this.root}/${path}`)];
    let sizeBytes = 0;
    for (const local of pending.values().take(measuredEntriesMax)) {
      const found = statOf(local);
      if (found?.isFile()) sizeBytes += found.size;
      if (!found?.isDirectory() || !allows(local, fs.constants.R_OK)) continue;
      for (const name of fs.readdirSync(local, 'buffer'))
        pending.push(Buffer.concat([local, Buffer.from('/'), name]));
    }
    return { path, sizeBytes };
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

  /** Takes away the access that a task has taken from its copy of a directory. */
  restrict(entry: SavedFile, followsLinks: boolean): void {
    const { path, mode = 0o755 } = entry;
    if (this.refusalOf(path, entry, { followsLinks }) !== undefined) return;
    const local = localPath(this.root, path);
    const found = statOf(local);
    if (found?.isDirectory()) fs.chmodSync(local, restrictedModeOf(found.mode, mode));
  }

  /** Returns undefined if there is no entry. An entry that cannot be read equals nothing. */
  async fingerprintAt(
    path: string,
    { followsLink }: { followsLink: boolean },
  ): Promise<string | undefined> {
    const local = localPath(this.root, path);
    const own = statOf(local);
    if (own === undefined) return undefined;
    const found = (followsLink && own.isSymbolicLink() && statOf(local, true)) || own;
    if (found.isDirectory()) return fingerprintOf({ directory: true });
    if (found.isSymbolicLink()) {
      // A snapshot has the relative form of a link that leads to one of its own files.
      const written = textOfName(fs.readlinkSync(local, 'buffer')).replace(/(?<=.)\/$/, '');
      const parent = dirname(join(this.root, path));
      return fingerprintOf({ link: relative(parent, resolve(parent, written)) || '.' });
    }
    const sha256 = found.isFile() ? await this.#hashOf(local, found) : undefined;
    return sha256 === undefined ? '?' : fingerprintOf({ sha256 });
  }

  async #hashOf(local: NativePath, found: fs.Stats): Promise<string | undefined> {
    const version = `${found.dev} ${found.ino} ${found.size} ${found.mtimeMs} ${found.ctimeMs}`;
    if (this.#examined?.version === version) return this.#examined.sha256;
    const { sha256 } = await hashFile(local).catch(() => ({ sha256: undefined }));
    this.#examined = sha256 === undefined ? undefined : { version, sha256 };
    return sha256;
  }

  /** Whether a path is in a directory that a tool has marked as a cache or an environment. */
  isInCache(path: string): boolean {
    const parent = dirname(path);
    return (
      parent !== '.' &&
      (cacheMarks.some((it) => this.has(`${parent}/${it}`)) || this.isInCache(parent))
    );
  }

  /**
   * Returns why an output that the user has not named must not be saved at this path, if it must not.
   * @param options.isSent The task has received the file from this path.
   */
  refusalOf(
    path: string,
    entry: SavedFile,
    { followsLinks = false, isSent = false } = {},
  ): string | undefined {
    const names = path.split('/');
    let parent: NativePath = this.root;
    let hasLink = false;
    for (let depth = 1; depth <= names.length; depth++) {
      const local = localPath(this.root, names.slice(0, depth).join('/'));
      let found = statOf(local);
      if (found === undefined) break;
      const isLast = depth === names.length;
      if (found.isSymbolicLink() && !(isLast && entry.link)) {
        // Behind a link, the `..` in the target of another one would lead somewhere else.
        found = followsLinks && !entry.link ? statOf(local, true) : undefined;
        if (found === undefined) return 'the path has a symbolic link';
        hasLink = true;
      }
      if (found.isDirectory() !== (!isLast || entry.directory === true))
        return 'a local file or directory is in the way';
      if (!isLast) parent = local;
    }
    const place = join(this.root, dirname(path));
    if (!entry.directory && !isSent && (hasLink ? realPathOf(place) : place) === this.#home)
      return 'it would be directly in the home directory';
    return allows(parent, fs.constants.W_OK) ? undefined : 'the directory is not writable';
  }

  /** Moves a downloaded file to `target`, whose path below the root is `path`. */
  async replace(
    downloaded: NativePath,
    target: NativePath,
    path: string,
    sha256: string,
    { modes, isSuperseded = false }: Replacement = {},
  ): Promise<Earlier> {
    const found = statOf(target);
    const isEqual =
      found?.isFile() &&
      found.size === fs.statSync(downloaded).size &&
      (await this.#hashOf(target, found)) === sha256;
    const top =
      isSuperseded && !isEqual ? await this.#vacate('replaced/earlier-results', path) : undefined;
    const earlier = isEqual ? 'equal' : await this.keep(path, target, top);
    if (found?.isFile()) passAccess(found, downloaded, modes);
    fs.renameSync(downloaded, target);
    this.#unflushed.add(path);
    return earlier;
  }

  /** Removes a file or link, and keeps it for a limited time. A directory is removed only if it is empty. */
  async remove(path: string): Promise<void> {
    const local = localPath(this.root, path);
    if (statOf(local)?.isDirectory()) return await rmdir(local).catch(() => {});
    await this.#expire();
    await this.keep(path, local, `${this.#replaced}${removedSuffix}`);
    fs.rmSync(local);
    this.removedCount += 1;
  }

  /**
   * Moves a downloaded file that must not replace the local one. Resolves with the directory that has it.
   * @param group Names that directory. An earlier file at the same path in it is deleted.
   */
  async setAside(downloaded: NativePath, path: string, group: string): Promise<string> {
    await this.#expire();
    const top = await this.#vacate(`set-aside/${group}`, path);
    await this.#duplicate(downloaded, top, path, fs.lstatSync(downloaded));
    fs.rmSync(downloaded);
    this.#unflushed.add(`${top}/${path}`);
    return top;
  }

  /** Keeps the file or link at `place`, which the caller is about to replace. */
  async keep(path: string, place: NativePath, first = this.#replaced): Promise<Earlier> {
    const found = statOf(place);
    if (found === undefined) return 'absent';
    let top = first;
    // After a retry, the same work can replace a file again.
    for (let number = 2; !isFree(localPath(this.root, `${top}/${path}`)); number++)
      top = `${first}-${number}`;
    const keptAt = `${top}/${path}`;
    await this.#duplicate(place, top, path, found);
    this.#hasKept = true;
    if (first.startsWith(this.#replaced)) this.#kept.add(keptAt);
    return { keptAt };
  }

  async #duplicate(source: NativePath, top: string, path: string, found: fs.Stats): Promise<void> {
    await createOwnDirectory(this.root);
    // The original may be in a private directory.
    fs.chmodSync(localPath(this.root, await directoryFor(this.root, `${top}/entry`)), 0o700);
    await directoryFor(this.root, `${top}/${path}`);
    if (!duplicate(source, localPath(this.root, `${top}/${path}`), found))
      await this.#flush([`${top}/${path}`]);
  }

  /** Deletes what is in the way of a path, in a part of Muster's own directory. Resolves with that part. */
  async #vacate(part: string, path: string): Promise<string> {
    const top = `${this.#own}/${part}`;
    const names = `${top}/${path}`.split('/');
    for (let depth = 3; depth <= names.length; depth++) {
      const inner = names.slice(0, depth).join('/');
      const found = statOf(localPath(this.root, inner));
      if (found === undefined) break;
      // This throws if a link leads out of the directory.
      await directoryFor(this.root, inner);
      if (!found.isDirectory() || depth === names.length)
        fs.rmSync(localPath(this.root, inner), { recursive: true });
    }
    return top;
  }

  /** Deletes the removed files and the results set aside whose time is over, once for each download. */
  async #expire(): Promise<void> {
    if (this.#hasExpired) return;
    this.#hasExpired = true;
    for (const part of ['replaced', 'set-aside']) {
      const parent = `${this.root}/${this.#own}/${part}`;
      if (realPathOf(parent) !== parent) continue;
      for (const name of await readdir(parent).catch(() => [])) {
        const { mtimeMs = Infinity } = statOf(`${parent}/${name}`) ?? {};
        const isOld = mtimeMs < Date.now() - taskLimits.removedFilesKeptMs;
        if (isOld && (part === 'set-aside' || name.includes(removedSuffix)))
          await rm(`${parent}/${name}`, { recursive: true }).catch(() => {});
      }
    }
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
    // A link or a mount may lead to another file system.
    const isOnOneDevice = () =>
      new Set(['.', ...all].map((path) => deviceOf(localPath(this.root, path)))).size === 1;
    if (all.size > separateFlushesMax && isOnOneDevice() && (await flushFileSystem(this.root)))
      return;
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

function deviceOf(path: NativePath): number | undefined {
  try {
    return fs.statSync(path).dev;
  } catch {
    return undefined;
  }
}

const codeOf = (error: unknown) =>
  error instanceof Error && 'code' in error ? String(error.code) : '';

/** Gives a replacement the owner, the group and the mode of the file that it replaces. */
function passAccess(found: fs.Stats, replacement: NativePath, modes: Replacement['modes']): void {
  const { uid, gid, mode } = fs.statSync(replacement);
  const { original = 0o644, result = mode & 0o100 ? 0o755 : 0o644 } = modes ?? {};
  for (const owner of uid === found.uid && gid === found.gid ? [] : [-1, found.uid])
    try {
      fs.chownSync(replacement, owner, found.gid);
    } catch {
      // Only root may give a file away, and only a member may choose a group.
    }
  // The replacement was created under the umask.
  fs.chmodSync(replacement, replacementModeOf({ original, result, local: found.mode }, mode));
}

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
function statOf(path: NativePath, followsLink = false): fs.Stats | undefined {
  try {
    return (followsLink ? fs.statSync : fs.lstatSync)(path, { throwIfNoEntry: false });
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

function allows(directory: NativePath, access: number): boolean {
  try {
    fs.accessSync(directory, access);
    return true;
  } catch {
    return false;
  }
}

function realPathOf(path: string): string | undefined {
  return fs.existsSync(path) ? withSlashes(fs.realpathSync(path)) : undefined;
}
