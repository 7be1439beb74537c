/**
 * A handle to an open directory, for privileged code that works on entries which a task or an image
 * can influence.
 *
 * Every path is resolved beneath the directory, and no symbolic link is followed in any component,
 * even while another process replaces entries. An operation first opens the entry's parent, and
 * then acts on a single name in it. To open or chmod an entry, it first opens the entry with O_PATH
 * and checks its type, so a FIFO or a device is never opened by accident.
 *
 * Operations on one entry and on small files are synchronous, because the thread pool would cost several
 * times as much as the system call.
 *
 * Hard links are not detected. If a task can create the entry, the caller must check its owner or
 * link count. This module needs /proc, so it does not work inside a confined process.
 */

import { randomUUID } from 'node:crypto';
import * as fs from 'node:fs';
import * as promises from 'node:fs/promises';
import { promisify } from 'node:util';
import { MusterError } from '../errors.ts';
import { startProgram } from '../system/programs.ts';
import {
  entryPath,
  joinNames,
  type Name,
  pathOnly,
  type Resolver,
  resolveBeneath,
} from './open-beneath.ts';
import { setXattr } from './special-files.ts';

const { O_CREAT, O_DIRECTORY, O_EXCL, O_NOFOLLOW, O_NONBLOCK, O_RDONLY, O_WRONLY } = fs.constants;
const { COPYFILE_EXCL } = fs.constants;

const readAt = promisify(fs.read);

/**
 * A relative path without `..`. The empty path is the directory itself. Strings are used literally, so
 * pass bytes for a name that is not valid UTF-8.
 */
export type RelativePath = string | Uint8Array;

/** A part of a regular file, with the file's metadata. */
export interface FilePart {
  readonly bytes: Buffer;
  readonly stats: fs.Stats;
}

/**
 * Depth limit for `chownTree`, which holds one descriptor per level. A task's input and output
 * paths are never deeper.
 */
export const treeDepthMax = 512;
/** Up to this size, files are read and written synchronously. */
const smallFileBytesMax = 64 << 10;
/** The size of a directory with at most a few hundred entries. */
const smallDirectoryBytesMax = 4096;
const removalDepthMax = 64;
/** A walk of a tree yields to the event loop after this many entries. */
const entriesPerTick = 256;

/** A new owner and a new mode. An absent field stays unchanged, but `gid` defaults to `uid`. */
export interface EntryChange {
  readonly uid?: number;
  readonly gid?: number;
  readonly mode?: number;
  /** The `security.capability` attribute of a regular file, with one character per byte. */
  readonly capability?: string;
}

/**
 * Methods throw system errors as `node:fs` does, and INVALID_ARGUMENT for a path that is absolute or
 * contains `..` or NUL, or for an entry of the wrong type. Closing the handle does not affect operations
 * in progress or the handles that it returned.
 */
export class Directory implements Disposable {
  readonly #resolve: Resolver;
  #fd: number | undefined;

  private constructor(fd: number, resolve: Resolver) {
    this.#fd = fd;
    this.#resolve = resolve;
  }

  /** Opens a directory. `path` must be trusted, because symbolic links in it are followed. */
  static open(path: string, resolve: Resolver = resolveBeneath): Directory {
    return new Directory(fs.openSync(path, pathOnly | O_DIRECTORY), resolve);
  }

  /** Like `open`, but returns undefined on failure. */
  static find(path: string): Directory | undefined {
    return unlessFailed(() => Directory.open(path));
  }

  /** Whether a trusted path exists. Unlike `find`, it needs no free descriptor. */
  static exists(path: string): boolean {
    return fs.existsSync(path);
  }

  /** Like `open`, but first creates the directory and its parents if they are missing. */
  static async create(path: string, mode: number): Promise<Directory> {
    await promises.mkdir(path, { recursive: true, mode });
    return Directory.open(path);
  }

  /** An O_PATH descriptor, to pass to a subprocess. Valid until the handle is closed. */
  get fd(): number {
    if (this.#fd === undefined) throw new Error('the directory handle is closed');
    return this.#fd;
  }

  [Symbol.dispose](): void {
    if (this.#fd !== undefined) fs.closeSync(this.#fd);
    this.#fd = undefined;
  }

  /** The directory's current path, without symbolic links. */
  realPath(): string {
    return fs.readlinkSync(`/proc/self/fd/${this.fd}`);
  }

  /** The size and free space of the directory's file system. */
  statfs(): fs.StatsFs {
    return fs.statfsSync(`/proc/self/fd/${this.fd}`);
  }

  openDirectory(path: RelativePath): Directory {
    return this.#descend(namesOf(path));
  }

  /** Like lstat(2). Undefined if the entry does not exist or cannot be reached. */
  stat(path: RelativePath = ''): fs.Stats | undefined {
    return unlessFailed(() => {
      if (path.length === 0) return fs.fstatSync(this.fd);
      using entry = this.#entry(path);
      return fs.lstatSync(entry.path, { throwIfNoEntry: false });
    });
  }

  /** The names in a directory. Bytes that are not valid UTF-8 become U+FFFD. */
  async list(path: RelativePath = ''): Promise<string[]> {
    using directory = this.openDirectory(path);
    return await promises.readdir(entryPath(directory.fd, '.'));
  }

  /**
   * Lists the names in a directory as raw bytes. The call is synchronous, so check the directory's
   * size first.
   */
  listBytes(path: RelativePath = ''): Buffer[] {
    using directory = path.length === 0 ? undefined : this.openDirectory(path);
    return fs.readdirSync(entryPath((directory ?? this).fd, '.'), 'buffer');
  }

  /** The names of the subdirectories, without links. The call is synchronous. */
  listDirectories(path: RelativePath = ''): string[] {
    using directory = path.length === 0 ? undefined : this.openDirectory(path);
    return fs
      .readdirSync(entryPath((directory ?? this).fd, '.'), { withFileTypes: true })
      .flatMap((entry) => (entry.isDirectory() ? entry.name : []));
  }

  /** Returns the target of a symbolic link as raw bytes. */
  readLink(path: RelativePath): Buffer {
    using entry = this.#entry(path);
    return fs.readlinkSync(entry.path, 'buffer');
  }

  /** Returns an O_PATH descriptor of a directory or a regular file. The caller must close it. */
  openPath(path: RelativePath): number {
    using held = this.#hold(path);
    if (!held.stats.isFile() && !held.stats.isDirectory())
      throw wrongType(path, 'a file or a directory');
    return fs.openSync(held.path, pathOnly);
  }

  /** Opens an existing regular file. */
  async openFile(path: RelativePath, flags: number = O_RDONLY): Promise<promises.FileHandle> {
    using held = this.#hold(path);
    if (!held.stats.isFile()) throw wrongType(path, 'a regular file');
    // O_NONBLOCK prevents waiting for a task that holds a lease on the file (F_SETLEASE).
    return await promises.open(held.path, flags | O_NONBLOCK);
  }

  /**
   * Opens a regular file or a FIFO without blocking, and returns its descriptor. O_CREAT creates a missing
   * file with mode 0600.
   */
  openDescriptor(path: RelativePath, type: 'file' | 'FIFO', flags: number): number {
    if ((flags & O_CREAT) !== 0 && this.stat(path) === undefined) {
      using entry = this.#entry(path);
      return fs.openSync(entry.path, flags | O_EXCL, 0o600);
    }
    using held = this.#hold(path);
    if (!(type === 'file' ? held.stats.isFile() : held.stats.isFIFO()))
      throw wrongType(path, `a ${type}`);
    return fs.openSync(held.path, flags | O_NONBLOCK);
  }

  /** Reads a file from an offset, or reads its end. Undefined unless it is a readable regular file. */
  async read(
    path: RelativePath,
    bytesMax: number,
    part: number | 'end' = 0,
  ): Promise<FilePart | undefined> {
    const fd = unlessFailed(() => this.openDescriptor(path, 'file', O_RDONLY));
    if (fd === undefined) return undefined;
    using _ = closing(fd);
    const stats = fs.fstatSync(fd);
    const bytes = Buffer.alloc(Math.min(stats.size, bytesMax));
    const position = part === 'end' ? stats.size - bytes.length : part;
    const bytesRead =
      bytes.length <= smallFileBytesMax
        ? fs.readSync(fd, bytes, 0, bytes.length, position)
        : (await readAt(fd, bytes, 0, bytes.length, position)).bytesRead;
    return { bytes: bytes.subarray(0, bytesRead), stats };
  }

  /** Flushes a regular file and this directory's entries to disk. */
  async sync(path: RelativePath): Promise<void> {
    await using file = await this.openFile(path);
    await Promise.all([file.sync(), this.syncEntries()]);
  }

  /** Flushes this directory's entries to disk. */
  async syncEntries(): Promise<void> {
    await using directory = await promises.open(`/proc/self/fd/${this.fd}`, O_RDONLY);
    await directory.sync();
  }

  /**
   * Flushes the whole file system to disk, which is faster than flushing each file of a large tree.
   * Does nothing on a machine without a sync(1) that supports this.
   */
  async syncFileSystem(): Promise<void> {
    await this.#runScript('exec sync -f /proc/self/fd/3/');
  }

  /** Runs a shell script that gets this directory as descriptor 3. Never rejects. */
  async #runScript(script: string): Promise<void> {
    await new Promise((resolve) => {
      const child = startProgram('sh', ['-c', script], {
        stdio: ['ignore', 'ignore', 'ignore', this.fd],
      });
      child.on('error', resolve).on('exit', resolve).unref();
    }).catch(() => undefined);
  }

  /** Creates a file for writing, with exactly this mode. Rejects with EEXIST if the name exists. */
  async createFile(path: RelativePath, mode: number): Promise<promises.FileHandle> {
    using entry = this.#entry(path, 'async');
    const file = await promises.open(entry.path, O_WRONLY | O_CREAT | O_EXCL, mode);
    // Set the mode again to override the umask. Ignore a failure, because some file systems have no
    // modes.
    unlessFailed(() => fs.fchmodSync(file.fd, mode));
    return file;
  }

  /** Writes a new file in place of any existing entry, so it never writes through a link. */
  async writeFile(path: RelativePath, content: string | Uint8Array, mode: number): Promise<void> {
    using handle = this.#descend([]);
    if (handle.stat(path) !== undefined) await handle.remove(path);
    if (content.length > smallFileBytesMax) {
      await using file = await handle.createFile(path, mode);
      return await file.writeFile(content);
    }
    using entry = handle.#entry(path);
    const fd = fs.openSync(entry.path, O_WRONLY | O_CREAT | O_EXCL, mode);
    using _ = closing(fd);
    unlessFailed(() => fs.fchmodSync(fd, mode));
    fs.writeFileSync(fd, content);
  }

  /** Like `writeFile`, but atomic: a reader or a crash sees either the old or the new content. */
  async replaceFile(path: string, content: string | Uint8Array, mode: number): Promise<void> {
    using handle = this.#descend([]);
    await handle.writeFile(`${path}.new`, content, mode);
    await handle.rename(`${path}.new`, path);
  }

  /** Creates a directory and its missing parents. The umask applies to the mode. */
  async makeDirectory(path: RelativePath, mode: number): Promise<void> {
    const [name, ...rest] = namesOf(path);
    if (name === undefined) return;
    try {
      if (this.stat(name) === undefined) fs.mkdirSync(entryPath(this.fd, name), mode);
    } catch (error) {
      ignore('EEXIST')(error);
    }
    using child = this.#descend([name]);
    await child.makeDirectory(joinNames(rest), mode);
  }

  /** Renames an entry. `to` is relative to `toDirectory`, which defaults to this directory. */
  async rename(from: RelativePath, to: RelativePath, toDirectory: Directory = this): Promise<void> {
    using source = this.#entry(from);
    using target = toDirectory.#entry(to);
    fs.renameSync(source.path, target.path);
  }

  /**
   * Creates a hard link to a file or a symbolic link. On another file system, it creates a copy with the
   * same mode and modification time, and as root with the same owner.
   */
  async linkOrCopy(from: RelativePath, to: RelativePath, toDirectory: Directory): Promise<void> {
    using source = this.#entry(from, 'async');
    using target = toDirectory.#entry(to, 'async');
    try {
      return fs.linkSync(source.path, target.path);
    } catch (error) {
      ignore('EXDEV')(error);
    }
    using held = hold(source.path);
    const { stats } = held;
    if (stats.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(source.path, 'buffer'), target.path);
    else if (stats.isFile()) await promises.copyFile(held.path, target.path, COPYFILE_EXCL);
    else throw wrongType(from, 'a file or a symbolic link');
    if (process.getuid?.() === 0) fs.lchownSync(target.path, stats.uid, stats.gid);
    fs.lutimesSync(target.path, stats.atimeMs / 1000, stats.mtimeMs / 1000);
  }

  /** Removes a file, a link or an empty directory. Does nothing if its parent has no such entry. */
  async remove(path: RelativePath): Promise<void> {
    using entry = this.#entry(path, 'async');
    const stats = fs.lstatSync(entry.path, { throwIfNoEntry: false });
    const unlink =
      (stats?.size ?? 0) > smallFileBytesMax
        ? promises.unlink
        : async (small: Name) => fs.unlinkSync(small);
    await (stats?.isDirectory() ? promises.rmdir : unlink)(entry.path).catch(ignore('ENOENT'));
  }

  /** Like `remove`, but also deletes the content of a directory. */
  async removeTree(path: RelativePath): Promise<void> {
    using handle = this.#descend([]);
    await handle.empty(path);
    await handle.remove(path);
  }

  /**
   * Deletes as much of a directory's content as possible. Never rejects. It uses a subprocess, because
   * the runtime's `rm` takes minutes on a deep tree. The task's processes must have exited, because not
   * every implementation of find(1) is safe against concurrent changes.
   */
  async empty(path: RelativePath): Promise<void> {
    using directory = unlessFailed(() => this.openDirectory(path));
    if (directory === undefined) return;
    // Make the tree writable first, because some programs create read-only directories (Go's module
    // cache).
    const makeWritable = process.getuid?.() === 0 ? '' : 'chmod -R u+rwX /proc/self/fd/3/; ';
    const script = `${makeWritable}cd -P /proc/self/fd/3 && exec find . -mindepth 1 -delete`;
    await directory.#runScript(script);
  }

  async truncate(path: RelativePath, sizeBytes: number): Promise<void> {
    await using file = await this.openFile(path, O_WRONLY);
    await file.truncate(sizeBytes);
  }

  /**
   * Like `removeTree`, but slower, and safe while another process changes the tree. It may then reject
   * with ENOTEMPTY or another system error, and leave a part of the tree.
   */
  async removeTreeSafely(path: RelativePath): Promise<void> {
    using entry = this.#entry(path, 'async');
    await removeHeldTree(entry.path);
  }

  /**
   * Changes the owner or mode of the entries in a tree, each directory before its content. It is safe
   * while another process changes the tree. It skips files with a hard link outside the tree.
   *
   * @returns False if it skipped such a file, or the content of a directory below `treeDepthMax` levels.
   */
  async changeTree(
    path: RelativePath,
    changeOf: (stats: fs.Stats, depth: number, procPath: string) => EntryChange,
  ): Promise<boolean> {
    using root = this.#hold(path);
    return await changeHeldTree(root, changeOf);
  }

  /** Like lchown(2). */
  async chown(path: RelativePath, uid: number, gid: number): Promise<void> {
    using entry = this.#entry(path);
    fs.lchownSync(entry.path, uid, gid);
  }

  async chmod(path: RelativePath, mode: number): Promise<void> {
    using held = this.#hold(path);
    if (held.stats.isSymbolicLink()) throw wrongType(path, 'a file or a directory');
    fs.chmodSync(held.path, mode);
  }

  /**
   * Sets the user and group of a tree to `uid`, down to `treeDepthMax` levels. The kernel clears
   * the setuid and setgid bits of executables. Each directory is changed after its content, so a
   * root with the new owner shows that the whole tree is done.
   *
   * @param fromUid If set, only entries that this user owns are changed. This skips hard links to
   *   other users' files.
   */
  async chownTree(path: RelativePath, uid: number, fromUid?: number): Promise<void> {
    let entries = 0;
    const change = async (held: HeldEntry, depth: number): Promise<void> => {
      if (++entries % entriesPerTick === 0) await new Promise(setImmediate);
      if (fromUid !== undefined && held.stats.uid !== fromUid) return;
      const isEntered = held.stats.isDirectory() && depth < treeDepthMax;
      // Only the top is listed synchronously, so that the walk of a large tree yields to the event loop.
      const isSmall = depth === 0 && held.stats.size <= smallDirectoryBytesMax;
      const list = async () =>
        isSmall ? fs.readdirSync(held.path, 'buffer') : await promises.readdir(held.path, 'buffer');
      for (const name of isEntered ? await list() : []) {
        using child = holdIfPresent(entryPath(held.fd, name));
        if (child) await change(child, depth + 1);
      }
      // `held.path` refers to the open inode itself, so this call does not follow a symbolic link.
      fs.chownSync(held.path, uid, uid);
    };
    using root = this.#hold(path);
    await change(root, 0);
  }

  /** Calls `changed` with the name of each entry that changes, or with null if it is unknown. */
  watch(changed: (name: string | null) => void): fs.FSWatcher {
    return fs.watch(this.realPath(), (_event, name) => changed(name));
  }

  #descend(names: readonly Name[]): Directory {
    return new Directory(this.#resolve(this.fd, names), this.#resolve);
  }

  /**
   * Opens an entry's parent, and returns a /proc path to the entry. Use that path only with calls
   * that do not follow a final symbolic link.
   *
   * @param use An `async` entry stays valid if this handle is closed.
   */
  #entry(path: RelativePath, use?: 'async'): Disposable & { readonly path: Name } {
    const names = namesOf(path);
    // A path with a single name, which is the common case, needs no descriptor for its parent.
    if (names.length <= 1 && use !== 'async')
      return { path: entryPath(this.fd, names[0] ?? '.'), [Symbol.dispose]() {} };
    const parent = this.#descend(names.slice(0, -1));
    return {
      path: entryPath(parent.fd, names.at(-1) ?? '.'),
      [Symbol.dispose]: () => parent[Symbol.dispose](),
    };
  }

  #hold(path: RelativePath): HeldEntry {
    using entry = this.#entry(path);
    return hold(entry.path);
  }
}

/**
 * An inode that is held open with O_PATH. `path` refers to that inode even if it is renamed or
 * replaced.
 */
interface HeldEntry extends Disposable {
  readonly fd: number;
  readonly path: string;
  readonly stats: fs.Stats;
}

function closing(fd: number): Disposable {
  return { [Symbol.dispose]: () => fs.closeSync(fd) };
}

function hold(path: Name): HeldEntry {
  const fd = fs.openSync(path, pathOnly | O_NOFOLLOW);
  try {
    const stats = fs.fstatSync(fd);
    return { fd, path: `/proc/self/fd/${fd}`, stats, [Symbol.dispose]: () => fs.closeSync(fd) };
  } catch (error) {
    fs.closeSync(fd);
    throw error;
  }
}

async function changeHeldTree(
  root: HeldEntry,
  changeOf: (stats: fs.Stats, depth: number, procPath: string) => EntryChange,
): Promise<boolean> {
  /**
   * For each inode with hard links that the walk has not all reached yet, the number found so far.
   */
  const linksFound = new Map<string, number>();
  let skippedDirectories = 0;
  let entries = 0;
  const hasFoundAllLinks = ({ fd, stats }: HeldEntry) => {
    if (stats.isDirectory() || stats.nlink <= 1) return true;
    // The key includes ctime, which a rename updates, so that a link that is moved during the walk
    // is not counted twice.
    const { dev, ino, ctimeNs } = fs.fstatSync(fd, { bigint: true });
    const inode = `${dev}:${ino}:${ctimeNs}`;
    const found = (linksFound.get(inode) ?? 0) + 1;
    linksFound.set(inode, found);
    return found >= stats.nlink && linksFound.delete(inode);
  };
  const visit = async (held: HeldEntry, depth: number): Promise<void> => {
    if (++entries % entriesPerTick === 0) await new Promise(setImmediate);
    if (!hasFoundAllLinks(held)) return;
    const { uid, gid, mode, capability } = changeOf(held.stats, depth, held.path);
    if (uid !== undefined) fs.chownSync(held.path, uid, gid ?? uid);
    if (mode !== undefined && !held.stats.isSymbolicLink()) fs.chmodSync(held.path, mode);
    // A change of owner removes this attribute, so it comes last.
    if (capability && held.stats.isFile())
      setXattr(Buffer.from(held.path), 'security.capability', capability);
    if (!held.stats.isDirectory()) return;
    if (depth >= treeDepthMax) return void (skippedDirectories += 1);
    for (const name of await promises.readdir(held.path, 'buffer')) {
      using child = holdIfPresent(entryPath(held.fd, name));
      if (child) await visit(child, depth + 1);
    }
  };
  await visit(root, 0);
  return skippedDirectories === 0 && linksFound.size === 0;
}

/** Deletes a tree without following links. `path` is a /proc path from `entryPath`. */
async function removeHeldTree(path: Name): Promise<void> {
  using top = holdIfPresent(path);
  if (!top?.stats.isDirectory()) return await promises.unlink(path).catch(ignore('ENOENT'));
  /**
   * Directories below `removalDepthMax`, which are moved to the top of the tree and deleted later.
   * This bounds the number of open descriptors.
   */
  const moved: Name[] = [];
  const removeContent = async (held: HeldEntry, depth: number) => {
    for (const name of await promises.readdir(held.path, 'buffer'))
      await remove(entryPath(held.fd, name), depth + 1);
  };
  const remove = async (entry: Name, depth: number): Promise<void> => {
    using held = holdIfPresent(entry);
    if (!held?.stats.isDirectory()) return await promises.unlink(entry).catch(ignore('ENOENT'));
    makeRemovable(held);
    if (depth < removalDepthMax) {
      await removeContent(held, depth);
      return await promises.rmdir(entry).catch(ignore('ENOENT'));
    }
    const target = entryPath(top.fd, randomUUID());
    await promises.rename(entry, target);
    moved.push(target);
  };
  makeRemovable(top);
  await removeContent(top, 0);
  for (let next = moved.pop(); next; next = moved.pop()) await remove(next, 1);
  await promises.rmdir(path).catch(ignore('ENOENT'));
}

/**
 * Gives the owner full access to a directory, because some programs make theirs read-only (Go's
 * module cache).
 */
function makeRemovable({ path, stats }: HeldEntry): void {
  if ((stats.mode & 0o700) !== 0o700) unlessFailed(() => fs.chmodSync(path, 0o700));
}

function holdIfPresent(path: Name): HeldEntry | undefined {
  try {
    return hold(path);
  } catch (error) {
    ignore('ENOENT')(error);
    return undefined;
  }
}

/** Splits a path into its names. Throws if it could leave the directory. */
function namesOf(path: RelativePath): readonly Name[] {
  const text = typeof path === 'string' ? path : Buffer.from(path).toString('latin1');
  const names = text.split('/').filter((name) => name !== '' && name !== '.');
  if (text.startsWith('/') || text.includes('\0') || names.includes('..')) {
    throw new MusterError('INVALID_ARGUMENT', 'the path must be inside its directory', {
      details: describe(path),
    });
  }
  return typeof path === 'string' ? names : names.map((name) => Buffer.from(name, 'latin1'));
}

function describe(path: RelativePath): string {
  return JSON.stringify(Buffer.from(path).toString().slice(0, 200));
}

function wrongType(path: RelativePath, expected: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `${describe(path)} is not ${expected}`);
}

function unlessFailed<Result>(work: () => Result): Result | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** Returns a rejection handler that ignores one system error. */
function ignore(code: string): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof Error && 'code' in error && error.code === code)) throw error;
  };
}
