/** Detects a data directory whose format this version of Muster cannot read. */
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { shellWords } from '../command-text.ts';
import { MusterError } from '../errors.ts';
import { externalAttemptsDirectory } from './task-paths.ts';

/**
 * An empty file in `identity/`, which is created atomically and is part of every backup. Lower numbers mark
 * development builds before 0.1.0. Raising it would reject every existing cluster and backup. The number is
 * in the name, so that root opens no file that the daemon controls.
 */
export const formatFileName = 'format-9';

/** Whether a data directory or a backup holds a node of another format. False if it is unreadable. */
export async function hasOtherFormat(directory: string): Promise<boolean> {
  const names = await readdir(join(directory, 'identity')).catch((): string[] => []);
  return names.includes('identity.key') && !names.includes(formatFileName);
}

/**
 * Rejects with INVALID_CONFIG if the directory holds a node of another format. Call it before the first
 * write. A directory that is missing or unreadable passes.
 */
export async function assertDataFormat(home: string): Promise<void> {
  if (!(await hasOtherFormat(home))) return;
  const external = externalAttemptsDirectory(resolve(home));
  // A new node with the same path would use both directories.
  const moves = [resolve(home), ...(existsSync(external) ? [external] : [])].map((directory) =>
    shellWords(['mv', directory, `${directory}.old`]),
  );
  const volumes = [resolve(home, 'attempts'), external]
    .map((attempts) => join(attempts, 'volumes'))
    .filter((directory) => existsSync(directory))
    .map((directory) => join(directory, 'NAME', 'files'));
  const location =
    volumes.length > 0 ? `its volumes are in ${volumes.join(' and ')}` : 'it has no volumes';
  throw new MusterError(
    'INVALID_CONFIG',
    'the data directory is from an incompatible version of Muster',
    {
      details: `${home} is unchanged; ${location}`,
      suggestion: `use the version that created it; or stop its workloads with that version (muster system down --stop-tasks), and move its files aside: ${moves.join(' && ')}`,
    },
  );
}
