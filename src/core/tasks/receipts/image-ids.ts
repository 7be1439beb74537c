/** Stores the image ids of attempts in files of the daemon. */
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { readPrivateFile } from '../../../lib/system/private-files.ts';
import type { AttemptDirectories } from '../../task-files/ports/attempt-directories.ts';
import type { ImageIds } from './ports.ts';

/** The ids of acknowledged attempts are deleted at the first save, and then at this interval. */
const savesPerSweep = 256;

export function imageIdsIn(root: string, attempts: Pick<AttemptDirectories, 'locate'>): ImageIds {
  let saves = 0;
  async function sweep(): Promise<void> {
    for (const name of await readdir(root)) {
      const [taskId = '', attempt] = name.split('.');
      const directory = await attempts.locate({ taskId, attempt: Number(attempt) });
      if (basename(dirname(directory ?? '')) !== 'active')
        await rm(join(root, name), { force: true });
    }
  }
  return {
    async save(directory, id) {
      await mkdir(root, { recursive: true, mode: 0o700 });
      await writeFile(join(root, basename(directory)), id, { mode: 0o600 });
      if (saves++ % savesPerSweep === 0) await sweep();
    },
    find: (directory) => readPrivateFile(join(root, basename(directory))),
  };
}
