/** Resolves the paths of a job on the submitting machine. */
import { existsSync, readlinkSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { isMountPoint, type JobPath } from '../../apps/slurm/model/mounts.ts';
import { staysInDirectory } from '../../apps/slurm/model/script-paths.ts';
import { isInside } from '../../domain/nodes/shares.ts';

/** The path need not exist, because an earlier job may create it. */
export function realPathOf(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return join(realPathOf(dirname(path)), basename(path));
  }
}

/** Returns the target of a symbolic link, even if it does not exist yet, or else the path. */
export function linkTargetOf(path: string): string {
  try {
    return realPathOf(resolve(realPathOf(dirname(path)), readlinkSync(path)));
  } catch {
    return path;
  }
}

/** Temporary and system directories belong to each node in Slurm too. */
export const isUserPath = (path: string) =>
  path.startsWith('/opt/') || (isMountPoint(path) && !/^(\/var)?\/tmp(\/|$)/.test(path));

/** Other words that start with a slash are patterns or parts of URLs. */
const isPlausible = (path: string) =>
  /^\/(work|scratch|data)\//.test(path) || existsSync(path.split('/', 2).join('/'));

/** Returns the paths outside the working directory among the words of the commands and arguments. */
export function namedPaths(job: {
  readonly commands: string;
  readonly words: readonly string[];
  readonly directory: string;
}): readonly JobPath[] {
  const directory = realPathOf(job.directory);
  const resolvesRelative = staysInDirectory(job.commands);
  const paths = job.words
    .filter((word) => word.length <= 512)
    .flatMap((word) => {
      if (word.startsWith('/')) return isPlausible(word) ? resolve(word) : [];
      return resolvesRelative ? realPathOf(resolve(directory, word)) : [];
    });
  return [...new Set(paths)]
    .filter(isUserPath)
    .map((path) => ({ path, real_path: locationOf(path), need: 'named' as const }))
    .filter(({ real_path: real }) => isUserPath(real))
    .filter(
      ({ path, real_path: real }) => !(isInside(path, directory) && isInside(real, directory)),
    );
}

/** It does not follow a link to a file, because the python of a virtual environment links to /usr. */
function locationOf(path: string): string {
  return existsSync(path) && statSync(path).isDirectory()
    ? realPathOf(path)
    : join(realPathOf(dirname(path)), basename(path));
}
