/**
 * Validates an attempt's mount points on the node, before bwrap or a container engine resolves
 * them.
 *
 * Both follow symbolic links. The path to a mount point inside another mount must therefore contain
 * no link, and must not change between the check and the mount:
 * - Paths in volumes, caches, /work and /tmp cannot change, because only this attempt uses them and
 *   it has no process yet.
 * - A shared host directory can change at any time, so the path is accepted only if no user other
 *   than the machine's owner can change it.
 */
import type { Stats } from 'node:fs';
import { lstat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { checkMountPoints, enclosingMount, resolveVarTmp } from '../../tasks/model/mount-points.ts';
import type { Launch } from '../ports.ts';

/**
 * Validates the launch's mount points without accessing any files. Call this before caches are
 * merged into `launch.volumes`.
 *
 * @throws INVALID_ARGUMENT if a mount point is reserved or ambiguous
 */
export function checkMountPaths(launch: Launch): void {
  const volumes = Object.keys(launch.volumes ?? {});
  const mounts = Object.keys(launch.mounts ?? {});
  const caches = Object.keys(launch.caches ?? {});
  const fault = checkMountPoints({ volumes, mounts, caches, hasImage: launch.image !== undefined });
  if (fault) throw invalidMountPoint(fault.details);
}

/**
 * Checks that no mount point inside another mount can be redirected by a symbolic link. Call this
 * after the attempt's volumes have been opened and filled from the image. Mount points in the image
 * itself are checked in images/attempt-image.ts.
 *
 * @param volumes Mount point → host directory, for volumes and caches.
 * @throws INVALID_ARGUMENT if a mount point inside another mount could be redirected
 */
export async function checkNestedMounts(
  { directory, mounts: shares = {} }: Pick<Launch, 'directory' | 'mounts'>,
  volumes: Readonly<Record<string, string>>,
): Promise<void> {
  const paths = Object.keys({ ...volumes, ...shares });
  for (const mountPoint of paths) {
    const outer = enclosingMount(mountPoint, paths) ?? '';
    const names = mountPoint.slice(outer.length + 1).split('/');
    const [volume, share] = [volumes[outer], shares[outer]];
    const inAttempt = resolveVarTmp(mountPoint);
    let problem: string | undefined;
    if (share !== undefined) problem = await sharePathProblem(join(share, ...names));
    else if (volume !== undefined) problem = privatePathProblem(volume, outer, names);
    else if (/^\/(?:work|tmp)\//.test(inAttempt))
      problem = privatePathProblem(directory, '', inAttempt.slice(1).split('/'));
    if (problem !== undefined)
      throw invalidMountPoint(`cannot mount at ${JSON.stringify(mountPoint)} because ${problem}`);
  }
}

/**
 * Returns why the path `names` below `directory` is unsafe as a mount point, or undefined if it is
 * safe.
 * @param outer The path at which the attempt sees `directory`.
 */
function privatePathProblem(
  directory: string,
  outer: string,
  names: readonly string[],
): string | undefined {
  using root = Directory.open(directory);
  for (let depth = 1; depth <= names.length; depth++) {
    const path = names.slice(0, depth).join('/');
    try {
      root.openDirectory(path)[Symbol.dispose]();
    } catch (error) {
      const code = error instanceof Error && 'code' in error ? error.code : undefined;
      // bwrap and the engines create missing directories.
      if (code === 'ENOENT') return undefined;
      // Reject inaccessible directories too. bwrap can enter a directory that its owner cannot, so
      // such a directory could hide a link from this check.
      const what = code === 'EACCES' ? 'not accessible' : 'a file or a symbolic link';
      return `${JSON.stringify(`${outer}/${path}`)} is ${what}. Remove it or choose another mount point`;
    }
  }
  return undefined;
}

/** `f_type` of NFS, CIFS, SMB2, FUSE, 9p and Ceph, from statfs(2). Their servers ignore local permissions. */
const remoteFileSystems = new Set([
  0x69_69, 0xff_53_4d_42, 0xfe_53_4d_42, 0x65_73_55_46, 0x01_02_19_97, 0x00_c3_64_00,
]);

/**
 * Returns why a path in a shared host directory is unsafe as a mount point, or undefined if it is
 * safe. Checks from the root down, so each component is examined only after its parents are known
 * to be safe.
 */
async function sharePathProblem(hostPath: string): Promise<string | undefined> {
  const advice = 'Choose a mount point outside the shared directory';
  let path = '/';
  let parent = await lstat(path);
  for (const name of hostPath.split('/').slice(1)) {
    const next = join(path, name);
    const found = await lstat(next).catch(() => undefined);
    if (!found?.isDirectory()) {
      return `${next} is missing, or is a file or a symbolic link. A shared directory is read-only, so create the directory on the node first`;
    }
    if (!isStable(parent, found))
      return `another user of the node could replace ${next}. ${advice}`;
    if (remoteFileSystems.has((await statfs(path)).type))
      return `${path} is on a network or FUSE file system, where it could be replaced. ${advice}`;
    [path, parent] = [next, found];
  }
  return undefined;
}

/** Whether only root and this process's user can rename or remove the entry. */
function isStable(parent: Stats, entry: Stats): boolean {
  const isTrusted = ({ uid }: Stats) => uid === 0 || uid === process.getuid?.();
  const isWritableByOthers = (parent.mode & 0o022) !== 0;
  const isSticky = (parent.mode & 0o1000) !== 0;
  return isTrusted(parent) && (!isWritableByOthers || (isSticky && isTrusted(entry)));
}

function invalidMountPoint(details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid mount point', { details });
}
