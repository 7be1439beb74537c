/** Lets `muster backup` write to any directory that root can write to, although the daemon cannot. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { assertEmpty } from '../cluster/backup.ts';
import type { BackupView } from '../daemon/api.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { syncPath } from '../lib/system/private-files.ts';
import { removeTree } from '../lib/system/remove-tree.ts';
import { serviceUids } from '../lib/system/service-users.ts';

/**
 * Has the daemon create the backup in the data directory, and copies it to `directory`. Rejects with
 * CONFLICT if that directory is not empty, or with STORAGE_FULL.
 *
 * @param create Requests a backup from the daemon.
 */
export async function backUpAsRoot(
  home: string,
  directory: string,
  create: (directory: string) => Promise<BackupView>,
): Promise<BackupView> {
  const isDivided = (await stat(home).catch(() => undefined))?.gid === serviceUids.daemon;
  if (!isDivided) return await create(directory);
  assertEmpty(directory, await readdir(directory).catch(() => []));
  const staged = join(home, `backup-${randomUUID()}`);
  const partial = `${directory}.partial`;
  try {
    const { files } = await create(staged);
    await rm(partial, { recursive: true, force: true });
    await mkdir(dirname(partial), { recursive: true });
    // Fail if it exists: under a shared parent, another user could create it first and read the keys.
    await mkdir(partial, { mode: 0o700 });
    await copyAsDaemon(staged, partial);
    await rename(partial, directory);
    await syncPath(dirname(directory));
    return { directory, files };
  } catch (error) {
    await rm(partial, { recursive: true, force: true }).catch(() => {});
    throw toMusterError(error);
  } finally {
    await removeTree(staged);
  }
}

/**
 * The daemon controls the source, so it is read with the daemon's privileges. A symbolic link in it then
 * cannot add one of root's files to the backup.
 */
async function copyAsDaemon(source: string, target: string): Promise<void> {
  const { daemon } = serviceUids;
  const read = `setpriv --reuid=${daemon} --regid=${daemon} --clear-groups tar -chf - .`;
  // The pipeline's status is that of the second tar, which fails if the archive is incomplete.
  const script = `umask 077 && cd "$1" && ${read} | tar -xof - --no-same-permissions -C "$2" && sync -f "$2"`;
  await promisify(execFile)('sh', ['-c', script, 'sh', source, target]).catch((cause: unknown) => {
    const details = cause instanceof Error && 'stderr' in cause ? String(cause.stderr).trim() : '';
    throw new MusterError('STORAGE_FULL', `cannot write the backup to ${dirname(target)}`, {
      details: details.slice(0, 500),
      suggestion: 'check that the disk is writable and has enough free space',
      cause,
    });
  });
}
