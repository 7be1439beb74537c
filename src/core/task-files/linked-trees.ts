/**
 * Mirrors directory trees with hard links, so that the files of a replica can be in its working directory and
 * in a volume at once. This code is privileged. It follows no symbolic link, and interprets no content.
 */

import { randomUUID } from 'node:crypto';
import type { Stats } from 'node:fs';
import { type Directory, treeDepthMax } from '../../lib/linux/directory.ts';

const entriesPerTick = 500;

/** Paths are relative to the top of a tree. They are bytes, written as Latin-1. */
export type Selector = (path: string, stats: Stats) => boolean;

export const bytesOf = (path: string): Buffer => Buffer.from(path, 'latin1');
export const latin1Of = (path: string): string => Buffer.from(path).toString('latin1');
const namesIn = (directory: Directory) => directory.listBytes().map((it) => it.toString('latin1'));

/** Yields the selected entries, each directory before its content. Skips unreadable directories. */
export async function* entriesIn(
  top: Directory,
  selects: Selector = () => true,
): AsyncIterable<readonly [path: string, stats: Stats]> {
  const directories = [{ prefix: '', depth: 0 }];
  let entries = 0;
  for (const { prefix, depth } of directories) {
    let names: readonly Buffer[];
    try {
      names = top.listBytes(bytesOf(prefix));
    } catch {
      continue;
    }
    for (const name of names) {
      if (++entries % entriesPerTick === 0) await new Promise(setImmediate);
      const path = prefix + name.toString('latin1');
      const stats = top.stat(bytesOf(path));
      if (stats === undefined || !selects(path, stats)) continue;
      if (stats.isDirectory() && depth < treeDepthMax)
        directories.push({ prefix: `${path}/`, depth: depth + 1 });
      yield [path, stats];
    }
  }
}

export interface LinkOptions {
  /** Default: every entry. Sockets, FIFOs and devices are never linked. */
  readonly selects?: Selector;
  /** Whether to delete an entry of the target that the source lacks. Default: none is deleted. */
  readonly deletes?: (path: string) => boolean;
  /** Returns a new owner for an entry of the source, which a hard link shares. */
  readonly ownerOf?: ((stats: Stats) => { readonly uid: number; readonly gid: number }) | undefined;
  /** No process uses the source. A copy on another file system is then renewed even if it seems current. */
  readonly isFinal?: boolean;
}

/**
 * Gives `target` the selected entries of `source`, down to `treeDepthMax` levels, and replaces what is in
 * their way. It changes nothing that is current. The source may change meanwhile, but not the target.
 */
export async function linkTree(
  source: Directory,
  target: Directory,
  options: LinkOptions = {},
): Promise<void> {
  const { selects = () => true, deletes = () => false, ownerOf, isFinal = false } = options;
  let entries = 0;

  async function linkEntries(from: Directory, to: Directory, prefix: string, depth: number) {
    const absent = new Set(namesIn(to));
    for (const name of namesIn(from)) {
      if (++entries % entriesPerTick === 0) await new Promise(setImmediate);
      const entry = bytesOf(name);
      const stats = from.stat(entry);
      if (stats === undefined || !selects(prefix + name, stats)) continue;
      try {
        if (stats.isFile() || stats.isSymbolicLink()) await linkFile(from, to, entry, stats);
        else if (stats.isDirectory() && depth < treeDepthMax) {
          // Without root, only a directory that its owner can read and write can be mirrored.
          if (isFinal && !isRoot() && (stats.mode & 0o700) !== 0o700)
            await from.chmod(entry, (stats.mode & 0o777) | 0o700);
          using inner = from.openDirectory(entry);
          using copy = await directoryLike(stats, to, entry, ownerOf, deletes(prefix + name));
          await linkEntries(inner, copy, `${prefix}${name}/`, depth + 1);
        } else continue;
        absent.delete(name);
      } catch (error) {
        // The entry may have been deleted or replaced since it was examined.
        if (from.stat(entry)?.ino === stats.ino) throw error;
      }
    }
    for (const name of absent) if (deletes(prefix + name)) await to.removeTreeSafely(bytesOf(name));
  }

  async function linkFile(from: Directory, to: Directory, entry: Buffer, stats: Stats) {
    const present = to.stat(entry);
    if (present && (present.dev === stats.dev ? present.ino === stats.ino : isCopy(present, stats)))
      return;
    const staged = `.muster-${randomUUID()}`;
    try {
      await from.linkOrCopy(entry, staged, to);
      const linked = to.stat(staged);
      // Another file, which `selects` has not seen, may have taken the name.
      if (linked?.dev === stats.dev && linked.ino !== stats.ino && linked.nlink > 1) return;
      const owner = ownerOf?.(stats);
      if (owner) await to.chown(staged, owner.uid, owner.gid);
      if (present?.isDirectory()) await to.removeTreeSafely(entry);
      await to.rename(staged, entry);
    } finally {
      if (to.stat(staged)) await to.remove(staged);
    }
  }

  const isCopy = (copy: Stats, { size, mtimeMs }: Stats) =>
    !isFinal &&
    !copy.isDirectory() &&
    copy.size === size &&
    Math.abs(copy.mtimeMs - mtimeMs) < 0.01;

  await linkEntries(source, target, '', 0);
}

const isRoot = () => process.getuid?.() === 0;

/**
 * Opens a directory in `parent`. A new one gets the owner and mode of `original`.
 * @param isMirror Whether an existing directory gets them too.
 */
export async function directoryLike(
  original: Stats,
  parent: Directory,
  name: Buffer | string,
  ownerOf: LinkOptions['ownerOf'],
  isMirror: boolean,
): Promise<Directory> {
  const present = parent.stat(name);
  if (present && !present.isDirectory()) await parent.remove(name);
  if (!present?.isDirectory()) await parent.makeDirectory(name, 0o700);
  if (isMirror || !present?.isDirectory()) {
    const { uid, gid } = ownerOf?.(original) ?? original;
    const mode = (original.mode & 0o7777) | (isRoot() ? 0 : 0o700);
    const now = parent.stat(name);
    // A needless change would look like a write to a consistent copy.
    if (isRoot() && (now?.uid !== uid || now.gid !== gid)) await parent.chown(name, uid, gid);
    if (((now?.mode ?? 0) & 0o7777) !== mode) await parent.chmod(name, mode);
  }
  return parent.openDirectory(name);
}
