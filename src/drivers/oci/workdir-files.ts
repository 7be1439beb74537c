/** Saves the files that a batch task wrote in its image's WORKDIR, which is deleted with the container. */
import { join } from 'node:path';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import { writableCopiesDirectory } from '../images/model/image-paths.ts';

/** If WORKDIR is `/`, changes in these directories are not results. */
const systemDirectory = /^(s?bin|dev|etc|home|lib(32|64)?|opt|proc|root|run|sys|tmp|usr|var|work)$/;

/**
 * Moves them from the container's upper layer to `work/`, where they count as outputs or as undeclared
 * files. An existing entry is never replaced. The container must have exited.
 * @param workdir A normalised absolute path in the container.
 */
export async function keepWorkdirFiles(attempt: Directory, workdir: string): Promise<void> {
  const path = join(writableCopiesDirectory, 'upper', workdir);
  const found = attempt.stat(path);
  if (!found?.isDirectory() || found.size > taskLimits.outputDirectoryBytesMax) return;
  using written = attempt.openDirectory(path);
  using work = attempt.openDirectory('work');
  for (const name of written.listBytes()) {
    await new Promise(setImmediate);
    if (work.stat(name) || (workdir === '/' && systemDirectory.test(Buffer.from(name).toString())))
      continue;
    // The overlay records a deleted file as a character device.
    if (!written.stat(name)?.isCharacterDevice()) await written.rename(name, name, work);
  }
}
