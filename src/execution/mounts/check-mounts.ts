/**
 * Validates an attempt's mount points on the node, before bwrap or a container engine resolves
 * them.
 *
 * Both follow symbolic links. The path to a mount point inside another mount must therefore contain
 * no link, and must not change between the check and the mount:
 * - Paths in volumes, caches, /work and /tmp cannot change, because this attempt has no process yet,
 *   and `PathClaims` keeps other writers out.
 * - A shared host directory can change at any time, so the path is accepted only if no user other
 *   than the machine's owner can change it.
 * An OCI runtime resolves each path within the container's root, so a race is harmless there.
 */

import type { Stats } from 'node:fs';
import { lstat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import {
  checkMountPoints,
  enclosingMount,
  resolveVarTmp,
} from '../../domain/tasks/mount-points.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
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
  const { files = [] } = launch;
  const fault = checkMountPoints({
    volumes,
    mounts,
    files,
    caches,
    hasImage: launch.image !== undefined,
  });
  if (fault) throw invalidMountPoint(fault.details);
}

/**
 * Checks that no mount point inside another mount can be redirected by a symbolic link. Call this
 * after the attempt's volumes have been opened and filled from the image. Mount points in the image
 * itself are checked in images/attempt-image.ts.
 *
 * @param directory The attempt directory.
 * @param followsLinks Whether bwrap makes the mounts.
 * @throws INVALID_ARGUMENT if a mount point inside another mount could be redirected
 */
export async function checkNestedMounts(
  directory: string,
  mounts: readonly CheckedMount[],
  followsLinks: boolean,
): Promise<void> {
  const paths = mounts.map(({ target }) => target);
  for (const { target: mountPoint, isFile } of mounts) {
    const outer = mounts.find(({ target }) => target === enclosingMount(mountPoint, paths));
    const inAttempt = resolveVarTmp(mountPoint);
    let problem: string | undefined;
    if (outer !== undefined) {
      const path = mountPoint.slice(outer.target.length + 1);
      if (outer.isFile) problem = `${outer.target} is a file`;
      else if (outer.kind === 'remote') problem = `${outer.target} is a served share`;
      else if (outer.kind === 'share' && followsLinks)
        problem = await sharePathProblem(outer, join(outer.source, path), isFile);
      else problem = privatePathProblem(outer, path, isFile);
    } else if (/^\/(?:work|tmp)\//.test(inAttempt)) {
      const attempt = { source: directory, target: '', isReadOnly: false };
      problem = privatePathProblem(attempt, inAttempt.slice(1), isFile);
    }
    if (problem !== undefined)
      throw invalidMountPoint(`cannot mount at ${JSON.stringify(mountPoint)} because ${problem}`);
  }
}

/** A mount with its original host path. */
interface CheckedMount {
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
  readonly isFile: boolean;
  readonly kind: string;
  /** See `MountOptions.share`. */
  readonly share?: string | undefined;
}

/** Returns why a path in the outer mount is unsafe as a mount point, or undefined if it is safe. */
function privatePathProblem(
  outer: Pick<CheckedMount, 'source' | 'target' | 'isReadOnly'>,
  innerPath: string,
  isFile: boolean,
): string | undefined {
  using root = Directory.open(outer.source);
  const names = innerPath.split('/');
  for (let depth = 1; depth <= names.length; depth++) {
    const path = names.slice(0, depth).join('/');
    const shown = JSON.stringify(`${outer.target}/${path}`);
    if (isFile && depth === names.length && root.stat(path)?.isFile()) return undefined;
    try {
      root.openDirectory(path)[Symbol.dispose]();
    } catch (error) {
      const code = error instanceof Error && 'code' in error ? error.code : undefined;
      // bwrap and the engines create missing mount points, unless the outer mount is read-only.
      if (code === 'ENOENT')
        return outer.isReadOnly
          ? `${shown} is missing in a read-only mount. Create it first`
          : undefined;
      // Reject inaccessible directories too. bwrap can enter a directory that its owner cannot, so
      // such a directory could hide a link from this check.
      const what = code === 'EACCES' ? 'not accessible' : 'a file or a symbolic link';
      return `${shown} is ${what}. Remove it or choose another mount point`;
    }
  }
  return isFile ? 'a directory exists at that path' : undefined;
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
async function sharePathProblem(
  outer: CheckedMount,
  hostPath: string,
  isFile: boolean,
): Promise<string | undefined> {
  const advice = 'Choose a mount point outside the shared directory';
  // The owner of a directory that is shared for writing already trusts the tasks.
  const owner = outer.share === undefined ? 0 : (await lstat(outer.share)).uid;
  let path = '/';
  let parent = await lstat(path);
  for (const name of hostPath.split('/').slice(1)) {
    const next = join(path, name);
    const found = await lstat(next).catch(() => undefined);
    const isExpected = isFile && next === hostPath ? found?.isFile() : found?.isDirectory();
    if (found ? !isExpected : outer.isReadOnly) {
      return `${next} is missing, or is a file or a symbolic link. Create the mount point on the node first`;
    }
    if (!isStable(parent, found ?? parent, owner))
      return `another user of the node could replace ${next}. ${advice}`;
    if (remoteFileSystems.has((await statfs(path)).type))
      return `${path} is on a network or FUSE file system, where it could be replaced. ${advice}`;
    if (!found) return undefined;
    [path, parent] = [next, found];
  }
  return undefined;
}

/** Whether only root, this process's user and `owner` can rename or remove the entry. */
function isStable(parent: Stats, entry: Stats, owner: number): boolean {
  const isTrusted = ({ uid }: Stats) => [0, owner, process.getuid?.()].includes(uid);
  const isWritableByOthers = (parent.mode & 0o022) !== 0;
  const isSticky = (parent.mode & 0o1000) !== 0;
  return isTrusted(parent) && (!isWritableByOthers || (isSticky && isTrusted(entry)));
}

function invalidMountPoint(details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid mount point', { details });
}

/** Returns a value that changes when the file is replaced or gets another owner. */
export async function identityOf(path: string) {
  const { dev, ino, uid, gid } = (await lstat(path).catch(() => undefined)) ?? {};
  return [dev, ino, uid, gid];
}
