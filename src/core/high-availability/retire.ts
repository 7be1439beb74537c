/** Cleans up the data directory of a node that is no longer a controller. */
import { mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { succeeds } from '../../lib/errors.ts';
import { ballastPath } from '../../platform/store/sqlite/ballast.ts';
import { secretsDirectory, stagingDirectory } from './backups/backup.ts';
import { etcdDirectory } from './etcd-program.ts';

/**
 * Deletes the keys and the controller's copy of the cluster state.
 * @param storePath The SQLite file, or null if the store is in PostgreSQL.
 * @param asideName If set, the store and the files are moved to a directory with this name instead,
 *   because they may hold changes that no other controller received.
 */
export async function retireController(
  home: string,
  storePath: string | null,
  asideName: string | null,
): Promise<void> {
  const remove = (path: string) => rm(path, { recursive: true, force: true });
  if (asideName !== null) {
    await mkdir(join(home, asideName), { recursive: true, mode: 0o700 });
    for (const name of ['blobs', 'stdin'])
      await succeeds(rename(join(home, name), join(home, asideName, name)));
  }
  for (const suffix of storePath === null ? [] : ['', '-wal']) {
    const path = `${storePath}${suffix}`;
    // A store on another file system cannot be moved. It is then left where it is.
    if (asideName === null) await remove(path);
    else await succeeds(rename(path, join(home, asideName, `store.sqlite${suffix}`)));
  }
  if (storePath !== null) await remove(ballastPath(storePath));
  // The CA is deleted last, because the daemon repeats this cleanup at startup if it finds one.
  for (const name of [etcdDirectory, 'blobs', 'stdin', stagingDirectory, secretsDirectory, 'ca'])
    await remove(join(home, name));
}
