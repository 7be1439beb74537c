/**
 * Lets `muster admin backup` write to any directory that root can write to, although the daemon cannot.
 *
 * Root trusts a backup when it restores one. The machine owner's settings in the backup are
 * therefore taken from root's own files, never from the daemon.
 */
import { randomUUID } from 'node:crypto';
import { dirname, join } from 'node:path';
import { isDaemonState, writeBackup } from '../core/high-availability/backups/backup.ts';
import type { BackupView } from '../core/nodes/api/local-node.ts';
import { MusterError } from '../lib/errors.ts';
import { Directory } from '../lib/linux/directory.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { isDivided, serviceUids } from '../lib/system/service-users.ts';
import { readConfigFile } from '../platform/config/config-file.ts';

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
  if (!(await isDivided(home))) return await create(directory);
  using data = Directory.open(home);
  const staged = `backup-${randomUUID()}`;
  try {
    const created = await create(join(home, staged));
    const files = await writeBackup(directory, createSystemClock(), async (partial) => {
      using source = data.openDirectory(staged);
      using target = Directory.open(partial);
      for (const path of created.files.filter(isDaemonState))
        await copyFromDaemon(source, target, path);
      const config = await readConfigFile(home, null);
      if (config) await target.writeFile('muster.toml', config.text, 0o600);
    });
    return { ...created, directory, files };
  } finally {
    await data.removeTreeSafely(staged).catch(() => {});
  }
}

/** Copies a regular file that the daemon owns, so that a link cannot add one of root's files. */
async function copyFromDaemon(source: Directory, target: Directory, path: string): Promise<void> {
  await using original = await source.openFile(path);
  if ((await original.stat()).uid !== serviceUids.daemon) {
    throw new MusterError(
      'PERMISSION_DENIED',
      'the backup has a file that the daemon does not own',
      {
        details: JSON.stringify(path.slice(0, 200)),
      },
    );
  }
  await target.makeDirectory(dirname(path), 0o700);
  await using copy = await target.createFile(path, 0o600);
  const chunks: AsyncIterable<Buffer> = original.createReadStream({ autoClose: false });
  for await (const chunk of chunks) await copy.writeFile(chunk);
}
