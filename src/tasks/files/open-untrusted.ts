import { constants } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';

/**
 * Opens a file that a task could have put where it is: no link is followed, a FIFO keeps nobody waiting, and
 * all but a regular file that may be read counts as missing. For reading only.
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
