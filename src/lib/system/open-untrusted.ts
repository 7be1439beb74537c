/** Safe reading of files that a task controls. */
import { constants } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';

/**
 * Opens a file read-only, without following a final symlink or blocking on a FIFO. Resolves with
 * undefined for anything but a readable regular file.
 */
export async function openUntrusted(path: string | Buffer): Promise<FileHandle | undefined> {
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const file = await open(path, flags).catch(() => undefined);
  const isRegular = await file?.stat().then(
    (stat) => stat.isFile(),
    () => false,
  );
  if (isRegular) return file;
  await file?.close();
  return undefined;
}
