/** Reads muster.toml. */
import { lstat, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { isDivided } from '../../lib/system/service-users.ts';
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
    return { path, text: await readFile(path, 'utf8') };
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
