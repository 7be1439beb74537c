/** Rules for the paths in an image that a sandbox mounts over. */
import { clusterCaPath } from '../../../domain/tasks/mount-points.ts';

/** Directories and files that are created in the image's root during extraction. */
export const imageMountPoints = [
  '/proc',
  '/dev',
  '/sys/fs/cgroup',
  '/tmp',
  '/var/tmp',
  '/run',
  '/work',
];
export const imageNetworkFiles = ['/etc/hosts', '/etc/resolv.conf', clusterCaPath];

/** The subdirectory of an attempt directory that holds its writable copies of image directories. */
export const writableCopiesDirectory = 'own';

/** The mounts that replace parts of an attempt's image, identified by their paths in the image. */
export interface WritableDirectories {
  /**
   * Each writable copy, as its directory on the host and the path in the image that it replaces.
   */
  readonly copied: readonly (readonly [directory: string, place: string])[];
  /** Files and directories within the copies that are still mounted read-only from the image. */
  readonly readOnlyPaths: readonly string[];
}

export function isWithin(imagePath: string, outer: string): boolean {
  return imagePath === outer || imagePath.startsWith(`${outer}/`);
}

/**
 * Image directories that never get a writable copy. The sandbox mounts its own version of all of
 * them except /etc. That one must stay read-only, because a file written there could make the tools
 * that enter the sandbox load the attempt's code.
 */
const excludedDirectories = ['/dev', '/etc', '/proc', '/run', '/sys', '/tmp', '/work'];

/**
 * Selects which of the `written` directories get a writable copy. Omits those that lie within
 * `excludedDirectories`, within one of the mount points in `others`, or within another copy.
 */
export function directoriesToCopy(written: readonly string[], others: readonly string[]): string[] {
  const imagePaths = [...new Set(written.map((path) => normalise(path)))];
  const taken = [...excludedDirectories, ...others];
  return imagePaths.filter(
    (imagePath) =>
      imagePath !== '' &&
      !taken.some((outer) => isWithin(imagePath, outer)) &&
      !imagePaths.some(
        (outer) => outer !== '' && outer !== imagePath && isWithin(imagePath, outer),
      ),
  );
}

/** Returns an absolute path without `.`, `..` or empty components. The root becomes ''. */
export function normalise(path: string): string {
  const names: string[] = [];
  for (const name of path.split('/')) {
    if (name === '..') names.pop();
    else if (name !== '' && name !== '.') names.push(name);
  }
  return names.map((name) => `/${name}`).join('');
}
