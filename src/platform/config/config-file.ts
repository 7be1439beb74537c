/** Reads and replaces muster.toml. */
import { randomUUID } from 'node:crypto';
import { lstat, open, readFile, realpath, rename, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { syncPath } from '../../lib/system/private-files.ts';
import { isDivided } from '../../lib/system/service-users.ts';
import { decodeText } from '../../lib/text.ts';
import type { ConfigSources } from './model/config.ts';

/**
 * Reads the configuration file. The default file is optional; an explicitly named file must exist.
 */
export async function readConfigFile(
  home: string,
  named: string | null,
): Promise<ConfigSources['file']> {
  const path = named ?? join(home, 'muster.toml');
  try {
    if (await isDivided(dirname(path))) await assertOwnedByRoot(path);
    return { path, text: decodeText(await readFile(path), path) };
  } catch (error) {
    if (error instanceof MusterError) throw error;
    const isMissing = error instanceof Error && 'code' in error && error.code === 'ENOENT';
    if (isMissing && named === null) return null;
    throw new MusterError('INVALID_CONFIG', 'the configuration file cannot be read', {
      details: toMusterError(error).details ?? path,
      suggestion: 'check the path and its permissions',
      cause: error,
    });
  }
}

/** Replaces the file atomically and durably. It keeps its owner and mode, and a link to it stays valid. */
export async function replaceConfigFile(named: string, text: string): Promise<void> {
  const old = await stat(named).catch(() => undefined);
  const path = old === undefined ? named : await realpath(named);
  const temporary = `${path}.${randomUUID()}.new`;
  try {
    await using file = await open(temporary, 'wx', 0o600);
    await file.writeFile(text);
    if (old !== undefined) {
      await file.chown(old.uid, old.gid);
      await file.chmod(old.mode & 0o777);
    }
    await file.sync();
    await rename(temporary, path);
    await syncPath(dirname(path));
  } finally {
    await rm(temporary, { force: true });
  }
}

/**
 * Checks a file in a divided data directory, where the daemon can create files but cannot replace root's.
 * The daemon can also obtain files of other uids, by running a task. Rejects with INVALID_CONFIG or ENOENT.
 */
export async function assertOwnedByRoot(path: string): Promise<void> {
  const { uid } = await lstat(path);
  if (uid === 0) return;
  throw new MusterError('INVALID_CONFIG', `${path} must belong to root`, {
    details: `its owner is uid ${uid}, so a compromised daemon could have created it`,
    suggestion: `check its content, then delete it or run: chown -h root ${path}`,
  });
}
