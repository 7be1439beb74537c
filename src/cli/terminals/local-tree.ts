/**
 * Extracts an archive from a task, and moves the result to its destination. The task may be hostile, so
 * nothing is written through a symbolic link, and no device or setuid file is created.
 *
 * Names need not be UTF-8, so paths in this module are strings with one character per byte.
 */
import {
  chmod,
  type FileHandle,
  link,
  lstat,
  lutimes,
  mkdir,
  open,
  readdir,
  readlink,
  rename,
  rm,
  symlink,
} from 'node:fs/promises';
import { posix } from 'node:path';
import { fileError } from '../../client/errors.ts';
import { MusterError } from '../../lib/errors.ts';
import { isWindows } from '../../lib/operating-system.ts';
import { readTar, type TarEntry } from '../../lib/tar-reader.ts';

const bytesOf = (path: string) => Buffer.from(path, 'latin1');
const byteString = (path: string) => Buffer.from(path).toString('latin1');

interface Extracted {
  /** Whether the archive has an entry for `.`. */
  readonly hasRoot: boolean;
  /** Devices and named pipes. */
  readonly skipped: readonly string[];
}

/** @param directory An empty directory that no other user can reach. */
export async function extractArchive(
  archive: AsyncIterable<Uint8Array>,
  directory: string,
): Promise<Extracted> {
  const top = byteString(directory);
  /** Only what this function has created with mkdir can be a parent. */
  const directories = new Set(['.']);
  const created: [Buffer, TarEntry][] = [];
  const skipped: string[] = [];
  let hasRoot = false;
  const checked = (name: string) => {
    const path = posix.normalize(name).replace(/(?<=.)\/$/, '');
    if (path !== '..' && directories.has(posix.dirname(path)) && !(isWindows && /[\\:]/.test(path)))
      return path;
    throw new MusterError('PERMISSION_DENIED', 'the task sent a path outside the destination', {
      details: String(bytesOf(name)),
    });
  };
  let file: FileHandle | undefined;
  try {
    for await (const part of readTar(archive, { requiresEnd: true })) {
      if (part instanceof Uint8Array) {
        await file?.appendFile(part);
        continue;
      }
      await file?.close();
      file = undefined;
      const name = checked(part.name);
      const path = bytesOf(`${top}/${name}`);
      if (part.type === '1') {
        await hardLink(bytesOf(`${top}/${checked(part.link)}`), path);
        continue;
      }
      if (part.type === '5') {
        if (name === '.') hasRoot = true;
        else await mkdir(path, 0o700);
        directories.add(name);
      } else if (part.type === '2') await symlink(bytesOf(part.link), path);
      else if (part.type === '0') file = await open(path, 'ax', 0o600);
      else {
        skipped.push(String(bytesOf(name)));
        continue;
      }
      created.push([path, part]);
    }
  } finally {
    await file?.close();
  }
  // Children come first, because their directory may become read-only.
  for (const [path, { type, mode, changedAt }] of created.toReversed()) {
    await lutimes(path, changedAt, changedAt);
    if (type !== '2') await chmod(path, mode);
  }
  return { hasRoot, skipped };
}

/** On some systems, link(2) follows a symbolic link. */
async function hardLink(existing: Buffer, path: Buffer): Promise<void> {
  if ((await lstat(existing)).isSymbolicLink())
    await symlink(await readlink(existing, 'buffer'), path);
  else await link(existing, path);
}

/** Moves a file or a tree. Files are replaced, and directories are merged. Throws CONFLICT otherwise. */
export function mergeInto(source: string, destination: string): Promise<void> {
  return merge(byteString(source), byteString(destination));
}

async function merge(source: string, destination: string): Promise<void> {
  const from = bytesOf(source);
  const to = bytesOf(destination);
  const [stats, existing] = await Promise.all([lstat(from), lstat(to).catch(() => undefined)]);
  const isDirectory = stats.isDirectory();
  const fits = isDirectory
    ? existing?.isDirectory()
    : existing?.isFile() || existing?.isSymbolicLink();
  if (existing && !fits) {
    const kind = isDirectory ? 'directory' : 'regular file';
    throw new MusterError('CONFLICT', `cannot overwrite ${to}, which is not a ${kind}`);
  }
  // Moving a directory or its entries requires write permission on it.
  if (isDirectory) await chmod(from, 0o700);
  if (isDirectory && existing) {
    for (const name of await readdir(from, 'latin1'))
      await merge(`${source}/${name}`, `${destination}/${name}`);
    return;
  }
  await rename(from, to).catch((error: unknown) => {
    throw fileError(error, to);
  });
  if (isDirectory) await chmod(to, stats.mode & 0o777);
}

/** Deletes a tree, including read-only directories. */
export async function removeTree(directory: string): Promise<void> {
  const unlock = async (path: string): Promise<void> => {
    if (!(await lstat(bytesOf(path))).isDirectory()) return;
    await chmod(bytesOf(path), 0o700);
    for (const name of await readdir(bytesOf(path), 'latin1')) await unlock(`${path}/${name}`);
  };
  await unlock(byteString(directory));
  await rm(directory, { recursive: true, force: true });
}
