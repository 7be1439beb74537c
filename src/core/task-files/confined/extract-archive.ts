/**
 * Extracts a tar archive into a tree, inside the file process. It follows no symbolic link
 * and replaces no file, so it is also safe on a node that cannot confine the process. The calls are
 * synchronous, which is several times faster for small files.
 */

import {
  closeSync,
  fchmodSync,
  ftruncateSync,
  futimesSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  symlinkSync,
  writeSync,
} from 'node:fs';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { MusterError } from '../../../lib/errors.ts';
import { assertStorable } from '../../../lib/operating-system.ts';
import { dataRanges } from '../../../lib/system/sparse-files.ts';
import type { TarEntry } from '../../../lib/tar-reader.ts';
import {
  invalidArchive,
  isFile,
  type Placement,
  placedParts,
  quoted,
  type ReadArchive,
  relativePath,
} from './place-entries.ts';
import { setTime } from './trees.ts';

/** A file whose content is being written. */
interface OpenFile {
  readonly fd: number;
  readonly entry: TarEntry;
  readonly timeMs: number | undefined;
  offsetBytes: number;
  /** The end of the last write. It is less than the size if the file ends with a hole. */
  writtenBytes: number;
}

/**
 * Resolves with the number of files and directories, which may not exceed `entriesMax`.
 * @param options.modifiedAt The time of files that have none in `times`, in seconds since 1970.
 * @param options.times The modification time of each entry, in ms since 1970.
 * @param options.placement Set for an input, which may not overlap with earlier files.
 */
export async function extractArchive(
  root: string,
  read: ReadArchive,
  {
    entriesMax,
    modifiedAt,
    times = [],
    placement,
    onEntry,
  }: {
    readonly onEntry?: (type: string, path: string) => void;
    readonly times?: readonly number[];
    readonly placement?: Placement | undefined;
    readonly entriesMax: number;
    readonly modifiedAt: number;
  },
): Promise<number> {
  const tree = new Tree(root, placement === undefined);
  let entries = 0;
  let file: OpenFile | undefined;
  try {
    for await (const part of placedParts(read, placement)) {
      if (!(part instanceof Uint8Array)) {
        const { entry, index, path } = part;
        const timeMs = times[index];
        const fd = path ? tree.create(path, entry, timeMs) : undefined;
        if (path) onEntry?.(entry.type, path);
        entries = Math.max(entries, index + 1);
        if (fd !== undefined) file = { fd, entry, timeMs, offsetBytes: 0, writtenBytes: 0 };
        if (entries + tree.implicitDirectories > entriesMax) throw tooManyEntries();
      } else if (file) write(file, part);
      if (file === undefined || file.offsetBytes < file.entry.sizeBytes) continue;
      const { fd, entry, timeMs, writtenBytes } = file;
      if (writtenBytes < entry.sizeBytes) ftruncateSync(fd, entry.sizeBytes);
      // The file process must be able to copy the file later.
      fchmodSync(fd, entry.mode | 0o400);
      const time = timeMs === undefined ? modifiedAt : new Date(timeMs);
      futimesSync(fd, time, time);
      file = undefined;
      closeSync(fd);
    }
  } catch (error) {
    throw error instanceof Error && !('code' in error) ? invalidArchive(error.message) : error;
  } finally {
    if (file) closeSync(file.fd);
  }
  tree.setTimes();
  return entries + tree.implicitDirectories;
}

function write(file: OpenFile, chunk: Uint8Array): void {
  for (const [from, to] of dataRanges(chunk, file.offsetBytes)) {
    for (let done = from; done < to;)
      done += writeSync(file.fd, chunk, done, to - done, file.offsetBytes + done);
    file.writtenBytes = file.offsetBytes + to;
  }
  file.offsetBytes += chunk.length;
}

/** Creates entries below a root. Paths have one character per byte. */
class Tree {
  readonly #root: string;
  readonly #skipsTakenPaths: boolean;
  /** The paths that are known to be directories, and not links to directories. */
  readonly #directories = new Set(['']);
  /** The times of directories and links, including the directories of earlier archives. */
  readonly #times = new Map<string, number>();
  /** The number of directories that were created without an entry of their own. */
  implicitDirectories = 0;

  constructor(root: string, skipsTakenPaths: boolean) {
    this.#skipsTakenPaths = skipsTakenPaths;
    this.#root = root;
  }

  /** Returns the descriptor of a new regular file. */
  create(path: string, { type, link }: TarEntry, timeMs: number | undefined): number | undefined {
    this.#makeParents(path);
    const target = this.#local(path);
    try {
      if (isFile(type)) return openSync(target, 'wx', 0o600);
      if (type === '5') this.#makeDirectory(path);
      else if (type === '2') symlinkSync(Buffer.from(link, 'latin1'), target);
      else if (type === '1') {
        const source = relativePath(link);
        this.#makeParents(source);
        linkSync(this.#local(source), target);
      } else throw invalidArchive(`${quoted(path)} is not a file, a directory or a link`);
      if (timeMs !== undefined) this.#times.set(path, timeMs);
    } catch (error) {
      if (!isTaken(error)) throw error;
      if (!this.#skipsTakenPaths)
        throw invalidArchive(
          `two inputs have the path ${quoted(path)}; give one of them another destination`,
        );
    }
    return undefined;
  }

  /** Call this last, because adding an entry changes the time of its directory. */
  setTimes(): void {
    for (const [path, timeMs] of this.#times) setTime(this.#local(path), timeMs);
  }

  #makeParents(path: string): void {
    const parent = path.slice(0, Math.max(0, path.lastIndexOf('/')));
    if (this.#directories.has(parent)) return;
    this.#makeParents(parent);
    if (this.#makeDirectory(parent)) this.implicitDirectories += 1;
  }

  /** Returns whether the directory is new. */
  #makeDirectory(path: string): boolean {
    const existing = lstatSync(this.#local(path), { throwIfNoEntry: false });
    if (existing?.isDirectory() === false)
      throw invalidArchive(`${quoted(path)} is both a directory and a file or link`);
    if (existing === undefined) mkdirSync(this.#local(path), 0o755);
    else this.#times.set(path, existing.mtimeMs);
    this.#directories.add(path);
    return existing === undefined;
  }

  #local(path: string): Buffer {
    const name = Buffer.from(path, 'latin1');
    assertStorable(name.toString());
    return Buffer.concat([Buffer.from(this.#root), name]);
  }
}

function isTaken(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'EEXIST';
}

function tooManyEntries(): MusterError {
  return invalidArchive(`there are more than ${taskLimits.syncEntriesMax} files and directories`);
}
