/** Predicts whether a host path can be staged with an ID-mapped mount. */
import { existsSync, openSync } from 'node:fs';
import { dirname } from 'node:path';
import {
  cloneMount,
  descriptor,
  openUserNamespace,
  setMountAttributes,
} from '../../../lib/linux/mount-api.ts';
import { pathOnly } from '../../../lib/linux/open-beneath.ts';

const anyIds = { uid: 0, gid: 0 };

/**
 * Tries such a mount, because support depends on the kernel and on every file system below the path. A
 * missing path gets the result of its parent. False if this process cannot stage mounts at all.
 */
export async function needsBindfs(path: string): Promise<boolean> {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return false;
  if (!existsSync(path)) return await needsBindfs(dirname(path));
  let canStage = false;
  try {
    using userNamespace = await openUserNamespace({ onDisk: anyIds, shownAs: anyIds, count: 1 });
    using source = descriptor(openSync(path, pathOnly));
    using mount = cloneMount(source.fd);
    canStage = true;
    setMountAttributes(mount, { isReadOnly: false, userNamespace });
    return false;
  } catch {
    return canStage;
  }
}
