/**
 * Moves a few files into and out of a directory of a shared sandbox, while it runs no item. The bytes are
 * never interpreted. An item may have passed the directory to a process outside, so every step goes
 * through a handle and follows no link.
 */

import * as fs from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { wholeMs } from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { borrowBuffer } from '../../../lib/buffer-pool.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Directory } from '../../../lib/linux/directory.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { entryPath, type Name } from '../../../lib/linux/open-beneath.ts';
import { hasUserXattrs } from '../../../lib/linux/special-files.ts';
import { dataRanges } from '../../../lib/system/sparse-files.ts';
import {
  isPlainPath,
  type SmallFile,
  type SmallInput,
  sizeOfSmallFile,
} from '../../model/small-files.ts';

const { O_CREAT, O_EXCL, O_RDONLY, O_WRONLY } = fs.constants;
/** A larger directory is not even listed. Most file systems never shrink one. */
const directoryBytesMax = 16 << 10;
/** Deleting more would block the event loop for long. */
const treeBytesMax = 64 << 20;

interface Entry {
  readonly path: string;
  readonly stats: fs.Stats;
}

/** Returns the metadata of /work or /tmp if the directory itself is as a new one would be. */
export function statIfAsNew(directory: Directory, name: string): fs.Stats | undefined {
  const found = fs.fstatSync(directory.fd);
  const self = entryPath(directory.fd, '.');
  const mode = found.mode & 0o7777;
  // Every Slurm job makes /work read-only.
  if (name === 'work' && mode === 0o500) fs.chmodSync(self, 0o700);
  else if (mode !== 0o700) return undefined;
  return found.size > directoryBytesMax || hasUserXattrs(Buffer.from(self)) ? undefined : found;
}

/** Lists /work or /tmp, parents first. Undefined unless it has only a few ordinary files of its owner. */
export function listSmallTree(root: Directory, name: string): readonly Entry[] | undefined {
  const top = statIfAsNew(root, name);
  if (!top) return undefined;
  const entries: Entry[] = [];
  const parents = [''];
  let freeBytes = treeBytesMax;
  for (const parent of parents)
    for (const child of root.listBytes(parent)) {
      const path = join(parent, Buffer.from(child).toString());
      const stats = isPlainPath(path) ? root.stat(path) : undefined;
      if (stats?.uid !== top.uid || !isOrdinary(stats)) return undefined;
      if (stats.isDirectory()) parents.push(path);
      else freeBytes -= stats.size;
      if (entries.push({ path, stats }) > taskLimits.smallFilesMax || freeBytes < 0)
        return undefined;
    }
  return entries;
}

function isOrdinary(stats: fs.Stats): boolean {
  if (stats.isDirectory()) return (stats.mode & 0o700) === 0o700 && stats.size <= directoryBytesMax;
  return stats.isFile() && stats.nlink === 1 && (stats.mode & 0o400) !== 0;
}

/** Differs after any change of a file whose modification time was in the past. */
export function versionOf({ ino, size, mode, mtimeMs, ctimeMs }: fs.Stats): string {
  return `${ino} ${size} ${mode} ${mtimeMs} ${ctimeMs}`;
}

/**
 * Reads the files that fit in a message, and gives each of the others a hard link. Throws if a file is no
 * longer the one that was listed.
 * @param linkPathOf Returns the path for the entry at an index, in a directory that no task can reach.
 * @param inputs Those with content are read unless their size has changed, so that they can be compared.
 */
export function readSmallTree(
  root: Directory,
  entries: readonly Entry[],
  linkPathOf: (index: number) => string,
  inputs: readonly SmallFile[] = [],
): readonly SmallFile[] {
  let freeBytes: number = taskLimits.smallFilesBytesMax;
  return entries.map(({ path, stats }, index) => {
    const file = { path, mode: stats.mode & 0o777, modifiedAt: wholeMs(stats.mtimeMs) };
    if (stats.isDirectory()) return file;
    const isCompared = inputs.some(
      (it) => it.path === path && it.base64 !== undefined && sizeOfSmallFile(it) === stats.size,
    );
    if (!isCompared && stats.size > freeBytes) {
      using parent = root.openDirectory(dirname(path));
      const link = linkPathOf(index);
      // link(2) does not follow a symbolic link.
      fs.linkSync(entryPath(parent.fd, basename(path)), link);
      const linked = fs.lstatSync(link);
      if (!linked.isFile() || linked.ino !== stats.ino || linked.uid !== stats.uid)
        throw changed(path);
      return { ...file, sizeBytes: stats.size };
    }
    if (!isCompared) freeBytes -= stats.size;
    using opened = descriptor(root.openDescriptor(path, 'file', O_RDONLY));
    const { ino, uid } = fs.fstatSync(opened.fd);
    const bytes = Buffer.alloc(stats.size);
    if (ino !== stats.ino || uid !== stats.uid || fs.readSync(opened.fd, bytes) !== stats.size)
      throw changed(path);
    return { ...file, base64: bytes.toString('base64') };
  });
}

function changed(path: string): MusterError {
  return new MusterError('CONFLICT', `${path} changed while it was being read`);
}

/**
 * Keeps the directories that an item has left for the next one. Deleting a directory frees a block, for
 * which a file system that discards blocks waits for the disk.
 */
export class EmptyDirectories {
  readonly #place: Directory;
  #count = 0;

  /** @param place A directory that no task can reach, on the same file system. */
  constructor(place: Directory) {
    this.#place = place;
  }

  /** Like rmdir(2). */
  remove(parent: Directory, name: string): void {
    using directory = parent.openDirectory(name);
    const isKept =
      this.#count < taskLimits.smallFilesMax &&
      !hasUserXattrs(Buffer.from(entryPath(directory.fd, '.'))) &&
      directory.listBytes().length === 0;
    if (!isKept) return fs.rmdirSync(entryPath(parent.fd, name));
    fs.renameSync(entryPath(parent.fd, name), this.#pathOf(this.#count));
    this.#count += 1;
  }

  /** Like mkdir(2), but the caller must set the owner and the mode. */
  create(parent: Directory, name: string): void {
    if (this.#count === 0) return fs.mkdirSync(entryPath(parent.fd, name), 0o700);
    this.#count -= 1;
    fs.renameSync(this.#pathOf(this.#count), entryPath(parent.fd, name));
    const { mtime: now } = fs.fstatSync(parent.fd);
    fs.lutimesSync(entryPath(parent.fd, name), now, now);
  }

  #pathOf(index: number): Name {
    return entryPath(this.#place.fd, `empty.${index}`);
  }
}

export function removeSmallTree(
  root: Directory,
  entries: readonly Entry[],
  empty: EmptyDirectories,
): void {
  for (const { path, stats } of entries.toReversed()) {
    using parent = path.includes('/') ? root.openDirectory(dirname(path)) : undefined;
    if (stats.isDirectory()) empty.remove(parent ?? root, basename(path));
    else fs.unlinkSync(entryPath((parent ?? root).fd, basename(path)));
  }
}

interface WriteOptions {
  /** Creates a file that has `sizeBytes`, instead of a copy of its `source`. */
  readonly link?: (file: SmallInput, target: Name) => void;
  readonly empty?: EmptyDirectories;
}

/**
 * Creates the files and their parents, with the owner of `root`. Throws if a file exists. Returns the
 * versions of the files that have `sizeBytes`, by path.
 */
export function writeSmallTree(
  root: Directory,
  files: readonly SmallInput[],
  { link, empty }: WriteOptions = {},
): ReadonlyMap<string, string> {
  const versions = new Map<string, string>();
  if (files.length === 0) return versions;
  const { uid, gid } = fs.fstatSync(root.fd);
  const setAttributes = (fd: number, { mode, modifiedAt }: Omit<SmallFile, 'path'>) => {
    if (uid !== process.getuid?.()) fs.fchownSync(fd, uid, gid);
    fs.fchmodSync(fd, mode & 0o777);
    if (modifiedAt !== undefined) fs.futimesSync(fd, new Date(modifiedAt), new Date(modifiedAt));
  };
  const makeDirectory = (path: string, attributes: Omit<SmallFile, 'path'> = { mode: 0o755 }) => {
    if (path === '.') return;
    if (!root.stat(path)) {
      makeDirectory(dirname(path));
      using parent = root.openDirectory(dirname(path));
      if (empty) empty.create(parent, basename(path));
      else fs.mkdirSync(entryPath(parent.fd, basename(path)), 0o700);
    }
    using directory = root.openDirectory(path);
    using opened = descriptor(fs.openSync(entryPath(directory.fd, '.'), O_RDONLY));
    setAttributes(opened.fd, attributes);
  };
  // A directory gets its time after its content has been written.
  for (const file of files.toReversed()) {
    const { path, base64, sizeBytes } = file;
    if (!isPlainPath(path))
      throw new MusterError('INVALID_ARGUMENT', 'invalid file name', {
        details: JSON.stringify(path.slice(0, 200)),
      });
    if (base64 === undefined && sizeBytes === undefined) {
      makeDirectory(path, file);
      continue;
    }
    makeDirectory(dirname(path));
    const isLinked = link !== undefined && base64 === undefined;
    if (isLinked) {
      using parent = root.openDirectory(dirname(path));
      link(file, entryPath(parent.fd, basename(path)));
    }
    const flags = isLinked ? O_RDONLY : O_CREAT | O_EXCL | O_WRONLY;
    using opened = descriptor(root.openDescriptor(path, 'file', flags));
    if (base64 !== undefined) fs.writeFileSync(opened.fd, Buffer.from(base64, 'base64'));
    else if (!isLinked) copySource(file, opened.fd);
    setAttributes(opened.fd, file);
    if (base64 === undefined) versions.set(path, versionOf(fs.fstatSync(opened.fd)));
  }
  return versions;
}

/** Runs of zeros become holes. */
function copySource({ path, source, sizeBytes = 0 }: SmallInput, target: number): void {
  using opened = typeof source === 'string' ? descriptor(fs.openSync(source, O_RDONLY)) : undefined;
  const fd = typeof source === 'number' ? source : opened?.fd;
  const stats = fd === undefined ? undefined : fs.fstatSync(fd);
  // Reading a pipe or a socket could block forever.
  if (fd === undefined || !stats?.isFile() || stats.size !== sizeBytes)
    throw new MusterError(
      'INVALID_ARGUMENT',
      `the input ${path} is not a file of ${sizeBytes} bytes`,
    );
  using buffer = borrowBuffer();
  const { bytes } = buffer;
  let writtenBytes = 0;
  for (let position = 0; position < sizeBytes;) {
    const count = fs.readSync(fd, bytes, 0, Math.min(bytes.length, sizeBytes - position), position);
    if (count === 0) throw changed(path);
    for (const [from, to] of dataRanges(bytes.subarray(0, count), position)) {
      for (let done = from; done < to;)
        done += fs.writeSync(target, bytes, done, to - done, position + done);
      writtenBytes = position + to;
    }
    position += count;
  }
  if (writtenBytes < sizeBytes) fs.ftruncateSync(target, sizeBytes);
}
