/** Initialises empty volumes with the image's files, including their owners, as Docker does. */

import { basename, dirname } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import type { OciPrograms } from '../../exec-driver/host/host-types.ts';
import { bundleDirectory } from './model/mount-plan.ts';
import { createNamespaces, enterNamespaces, type NamespaceRequest } from './namespaces.ts';

const copyTimeoutMs = 30 * 60_000;

/**
 * Copies the image's directory at `target` to the staging directory of an empty volume. `cp` runs as
 * root of a container's user namespace, so it has no privileges on the host.
 *
 * @param staging From `VolumeDirectories.beginFill`. It is removed if the image has no such directory.
 */
export async function fillVolume(
  programs: OciPrograms,
  ids: Pick<NamespaceRequest, 'uid' | 'rootId'>,
  imageRoot: string,
  target: string,
  staging: string,
): Promise<void> {
  using image = Directory.open(imageRoot);
  using volume = Directory.open(dirname(staging));
  const path = target.slice(1);
  const name = basename(staging);
  const source = image.stat(path);
  if (!source?.isDirectory()) return await volume.remove(name);
  if ((await image.list(path)).length > 0) {
    const binds = [
      { base: imageRoot, path, name: 'from', isMapped: true, isReadOnly: true },
      { base: dirname(staging), path: name, name: 'to', isMapped: true, isReadOnly: false },
    ];
    const plan = { binds, hasRoot: false, files: {}, sysctls: {} };
    using holder = await createNamespaces(programs, { ...ids, networkPid: process.pid, plan });
    const [program, ...args] = enterNamespaces(programs, holder.pid);
    const copy = ['cp', '-a', `${bundleDirectory}/from/.`, `${bundleDirectory}/to/`];
    const options = { timeoutMs: copyTimeoutMs };
    await runProgram(program, [...args, ...copy], options).catch(() => {
      throw new MusterError('UNAVAILABLE', 'copying files from the image to a volume failed', {
        suggestion: 'check that the disk with the volumes has free space',
      });
    });
  }
  await volume.chown(name, source.uid, source.gid);
  await volume.chmod(name, source.mode & 0o7777);
}
