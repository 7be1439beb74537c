/** Reads muster.toml. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError, toMusterError } from '../../lib/errors.ts';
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
    return { path, text: await readFile(path, 'utf8') };
  } catch (error) {
    const isMissing = error instanceof Error && 'code' in error && error.code === 'ENOENT';
    if (isMissing && named === null) return null;
    throw new MusterError('INVALID_CONFIG', 'the configuration file cannot be read', {
      details: toMusterError(error).details ?? path,
      suggestion: 'check the path and its permissions',
      cause: error,
    });
  }
}
