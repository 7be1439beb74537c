/** Identifies the commit of a clone. A build replaces this module with its result. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { helperEnvironment, runProgramSync } from './programs.ts';

/** The number of hexadecimal digits is fixed, because Git's own abbreviation differs between clones. */
const hashLength = 9;

/**
 * Returns the commit's UTC time and hash, as in `20270102165535.215f5709b`. Returns null if the commit has
 * the tag of the release, and outside a clone.
 */
export function commitLabel(
  releaseVersion: string,
  root = join(import.meta.dirname, '../../..'),
): string | null {
  if (!existsSync(join(root, '.git'))) return null;
  const args = [
    // The service users run these sources, but do not own them.
    ...['-c', 'safe.directory=*', '-C', root, 'log', '-1', '--no-show-signature'],
    ...[`--decorate-refs=refs/tags/v${releaseVersion}`, '--format=%cd %H %D'],
    '--date=format-local:%Y%m%d%H%M%S',
  ];
  try {
    const output = runProgramSync('git', args, { env: { ...helperEnvironment, TZ: 'UTC' } });
    const [time, hash = '', tag] = output.trim().split(' ');
    return tag === undefined ? `${time}.${hash.slice(0, hashLength)}` : null;
  } catch {
    // Git is missing, or the repository has no commit.
    return null;
  }
}
