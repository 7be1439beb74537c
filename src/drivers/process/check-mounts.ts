/** Validates an attempt's mount points on the node, before they are passed to bwrap. */

import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { checkMountPoints, resolveVarTmp } from '../../tasks/model/mount-points.ts';
import type { Launch } from '../ports.ts';

/**
 * Call this before caches are merged into `launch.volumes`. Symbolic links in an image are checked
 * separately, by `ensureMountPoint` in prepare-directory.ts.
 *
 * @throws INVALID_ARGUMENT if a mount point is reserved, nested or reached through a symbolic link
 */
export async function checkMounts(launch: Launch): Promise<void> {
  const volumes = Object.keys(launch.volumes ?? {});
  const mounts = Object.keys(launch.mounts ?? {});
  const caches = Object.keys(launch.caches ?? {});
  const fault = checkMountPoints({ volumes, mounts, caches, hasImage: launch.image !== undefined });
  if (fault) throw invalidMountPoint(fault.details);
  for (const path of [...volumes, ...mounts, ...caches].map(resolveVarTmp)) {
    if (/^\/(?:work|tmp)\//.test(path)) await checkDirectories(launch.directory, path);
  }
}

/**
 * /work and /tmp are subdirectories of the attempt directory and can already contain inputs. The attempt has
 * no process yet, so they cannot change between this check and the mount.
 */
async function checkDirectories(attemptDirectory: string, mountPoint: string): Promise<void> {
  using attempt = Directory.open(attemptDirectory);
  let path = '';
  for (const name of mountPoint.split('/').slice(1)) {
    path = `${path}/${name}`;
    const found = attempt.stat(path.slice(1));
    // bwrap creates missing directories.
    if (found === undefined) return;
    if (found.isDirectory()) continue;
    throw invalidMountPoint(
      `cannot mount at ${JSON.stringify(mountPoint)} because ${JSON.stringify(path)} is a file or a symbolic link. Rename that input or choose another mount point`,
    );
  }
}

function invalidMountPoint(details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid mount point', { details });
}
