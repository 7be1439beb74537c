/** Puts the files of a replica's predecessor into the upper layer of its container. */

import { join, resolve } from 'node:path';
import { Directory } from '../../../lib/linux/directory.ts';
import type { ContainerImage } from '../../images/image-store.ts';
import type { ContainerUser } from '../../images/model/accounts.ts';
import { writableCopiesDirectory } from '../../images/model/image-paths.ts';
import { replicaWorkdirOf } from '../../images/workdir-files.ts';
import type { Launch } from '../../ports.ts';
import { containerIdOf } from './model/id-ranges.ts';

/**
 * The overlay must exist, but not be mounted. Resolves with whether a part of it outlives the container.
 * @param layer The directory of `Launch.containerId`. Its mount is ID-mapped, so it has the container's ids.
 */
export async function restoreReplicaWorkdir(
  launch: Launch,
  image: ContainerImage,
  user: ContainerUser,
  hostRootId: number,
  layer: string | undefined,
): Promise<boolean> {
  const kept = replicaWorkdirOf(launch, image.config.config?.WorkingDir);
  if (kept === undefined) return false;
  using root = Directory.open(image.root);
  using base = Directory.open(layer ?? launch.directory);
  const rootId = layer ? 0 : hostRootId;
  const upper = join(
    layer ? join('overlay', launch.image ?? '') : writableCopiesDirectory,
    'upper',
  );
  const workdir = resolveLinks(root, kept.workdir);
  // A directory of the upper layer replaces the owner and mode that the image has.
  let parent = '';
  for (const name of workdir.split('/').filter(Boolean)) {
    parent = join(parent, name);
    const { uid = 0, gid = 0, mode = 0o755 } = root.stat(parent) ?? {};
    const path = join(upper, parent);
    if (base.stat(path)?.isDirectory()) continue;
    await base.remove(path);
    await base.makeDirectory(path, 0o700);
    await base.chown(path, rootId + uid, rootId + gid);
    await base.chmod(path, mode & 0o7777);
  }
  await kept.restore({
    base: layer,
    path: join(upper, parent),
    ignored: kept.ignored,
    ownerOf: ({ uid, gid }) => ({
      uid: rootId + containerIdOf(uid, user.uid),
      gid: rootId + containerIdOf(gid, user.gid),
    }),
  });
  return true;
}

/** As many as the kernel follows. */
const linksMax = 40;

/** Resolves a path as the container does, in which an absolute link stays within the image. */
function resolveLinks(root: Directory, path: string, linksLeft = linksMax): string {
  const names = path.split('/').filter(Boolean);
  for (const at of names.keys()) {
    const prefix = join(...names.slice(0, at + 1));
    if (linksLeft === 0 || !root.stat(prefix)?.isSymbolicLink()) continue;
    const rest = names.slice(at + 1);
    const target = resolve('/', prefix, '..', String(root.readLink(prefix)), ...rest);
    return resolveLinks(root, target, linksLeft - 1);
  }
  return path;
}
