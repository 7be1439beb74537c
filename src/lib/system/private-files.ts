/** Stores secrets in files that only the daemon's user can read. */

import { randomBytes } from 'node:crypto';
import { closeSync, fsync, openSync } from 'node:fs';
import { constants, open, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { toHex } from '../bytes.ts';
import { isWindows } from '../operating-system.ts';
import type { RandomSource } from '../ports/random.ts';

const secretBytes = 32;
/** Readable and writable only by the daemon's user. */
const fileMode = 0o600;

/** Writes a file atomically and durably. A crash leaves either the old content or the new. */
export async function writePrivateFile(path: string, text: string): Promise<void> {
  await writeAtomically(path, text, fileMode);
}

/** Like `writePrivateFile`, for a file that all users can read. */
export async function writePublicFile(path: string, text: string): Promise<void> {
  await writeAtomically(path, text, 0o644);
}

async function writeAtomically(path: string, text: string, mode: number): Promise<void> {
  const temporary = `${path}.${randomBytes(6).toString('hex')}.new`;
  try {
    const file = await open(temporary, 'wx', fileMode);
    try {
      await file.writeFile(text);
      if (mode !== fileMode) await file.chmod(mode);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  await syncPath(dirname(path));
}

/**
 * Reads a private file, or returns undefined if it does not exist. Resets the mode if other users
 * can access the file, for example after a copy or restore.
 */
export async function readPrivateFile(path: string): Promise<string | undefined> {
  try {
    await resetMode(path);
    return await readFile(path, 'utf8');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  }
}

/**
 * Makes a file private again if other users can access it. Follows no symbolic link, because
 * commands that run as root also read the daemon's files.
 */
async function resetMode(path: string): Promise<void> {
  // Windows has no modes. A file inherits the access control list of its directory.
  if (isWindows) return;
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  // The caller's own read reports any error.
  await using file = await open(path, flags).catch(() => undefined);
  const found = await file?.stat();
  if (found?.isFile() && (found.mode & 0o077) !== 0) await file?.chmod(fileMode);
}

/** Returns the hex secret stored at `path`, creating it if necessary. */
export async function readOrCreateSecret(path: string, random: RandomSource): Promise<string> {
  const existing = (await readPrivateFile(path))?.trim();
  if (existing !== undefined && existing !== '') return existing;
  const secret = toHex(random.bytes(secretBytes));
  await writePrivateFile(path, `${secret}\n`);
  return secret;
}

/** Flushes a file's content or a directory's entries to disk (fsync). */
export async function syncPath(path: string): Promise<void> {
  // Windows cannot flush a directory, and NTFS journals its entries.
  if (isWindows && (await stat(path)).isDirectory()) return;
  const fd = openSync(path, isWindows ? 'r+' : 'r');
  await promisify(fsync)(fd).finally(() => closeSync(fd));
}
