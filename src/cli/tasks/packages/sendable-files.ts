/**
 * Limits the local files that a dependency file can have uploaded, because its author may be hostile.
 * The checks apply to real paths, so that a symbolic link cannot disguise a file. Each throws
 * INVALID_ARGUMENT. `clients/python/muster/_sendable.py` has the same rules.
 */

import { existsSync, realpathSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, sep } from 'node:path';
import { fileError } from '../../../client/errors.ts';
import { hasSecretName } from '../../../client/sync/secrets.ts';
import { archiveName } from '../../../core/packages/model/requirements.ts';
import { MusterError } from '../../../lib/errors.ts';
import { withSlashes } from '../../../lib/operating-system.ts';

/** Outside the project, only these names are taken for packages and for lists of them. */
const distributionName = /(\.whl|-\d+\.\d[^/]*\.(tar\.gz|zip))$/;
const requirementsName = /(requirements|constraints)[^/]*(\/[^/]+)?\.(txt|in)$/;

/** Accepts a package archive. */
export function checkArchive(path: string): void {
  check(
    path,
    (real) =>
      (distributionName.test(withSlashes(real)) ||
        (archiveName.test(real) && isInProject(real, '.'))) &&
      statSync(real).isFile(),
    'it is not a package archive (.whl, .tar.gz or .zip) that is in the project or has a version in its name',
  );
}

/** Accepts the source directory of a Python package. */
export function checkProject(path: string): void {
  check(
    path,
    (real) => ['pyproject.toml', 'setup.py'].some((name) => existsSync(join(real, name))),
    'it is a directory without a pyproject.toml or setup.py',
  );
}

/**
 * Accepts a dependency file that another one includes, or to which a symbolic link leads.
 * @param named The dependency files that the user named.
 */
export function checkIncludedFile(path: string, named: readonly string[]): void {
  check(
    path,
    (real) =>
      statSync(real).isFile() &&
      (requirementsName.test(withSlashes(real)) ||
        ['.', ...named.map((it) => dirname(it))].some((it) => isInProject(real, it))),
    'it is neither a file of the project nor named like requirements.txt or constraints.txt',
  );
}

function check(path: string, isAccepted: (real: string) => boolean, problem: string): void {
  const real = realPathOf(path);
  const isSecret = hasSecretName(withSlashes(real));
  if (!isSecret && isAccepted(real)) return;
  const reason = isSecret ? 'it may contain secrets' : problem;
  throw new MusterError('INVALID_ARGUMENT', `--packages does not upload ${real}: ${reason}`, {
    ...(real !== path && { details: `${path} leads to it through a symbolic link` }),
    suggestion: 'remove or correct the reference to it in the project’s dependency files',
  });
}

function isInProject(real: string, directory: string): boolean {
  return isInside(real, projectOf(realPathOf(directory))) && !real.split(sep).includes('.git');
}

/** Returns the Git root above a directory, or else the directory. A home directory is never a project. */
function projectOf(directory: string): string | undefined {
  const home = existsSync(homedir()) ? realPathOf(homedir()) : homedir();
  if (isInside(home, directory)) return undefined;
  for (let it = directory; !isInside(home, it) && dirname(it) !== it; it = dirname(it))
    if (existsSync(join(it, '.git'))) return it;
  return directory;
}

function isInside(path: string, directory: string | undefined): boolean {
  return directory !== undefined && join(path, sep).startsWith(join(directory, sep));
}

function realPathOf(path: string): string {
  try {
    return realpathSync(path);
  } catch (error) {
    throw fileError(error, path);
  }
}
