/** Determines whether this machine can run images as OCI containers. */

import { join } from 'node:path';
import type { OciFeature } from '../../../domain/runtimes/oci-features.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import type { OciPrograms, Programs } from '../../exec-driver/host/host-types.ts';
import { rootIdOfRange } from './model/id-ranges.ts';
import { bundleDirectory } from './model/mount-plan.ts';
import { createNamespaces, enterNamespaces } from './namespaces.ts';

const probeMsMax = 60_000;

/** Creates the directories of a container's overlay in `path`, and gives them to its root. */
export async function makeOverlayDirectories(parent: Directory, path: string, rootId: number) {
  for (const name of ['upper', 'work', '']) {
    await parent.makeDirectory(join(path, name), 0o700);
    await parent.chown(join(path, name), rootId, rootId);
  }
  await parent.chmod(join(path, 'upper'), 0o755);
}

/**
 * Tests the mounts that a container needs, on the file system of the images. Returns the programs to
 * use, or what is missing.
 *
 * @param uid A uid of attempts that no runner uses yet. Undefined without root.
 */
export async function findOciRuntime(
  programs: Programs,
  driverDirectory: string,
  uid: number | undefined,
): Promise<OciPrograms | string> {
  if (uid === undefined) return 'the node does not run as root';
  const { runc, sh, nsenter, unshare, setpriv, setsid, mkfifo } = programs;
  if (!runc) return 'runc is not installed';
  if (!sh || !nsenter || !unshare || !setpriv || !setsid || !mkfifo)
    return 'util-linux is not installed';
  const found = { runc, sh, nsenter, unshare, setpriv, setsid, mkfifo };
  using directory = Directory.open(driverDirectory);
  const probe = 'oci-probe';
  const rootId = rootIdOfRange(uid);
  try {
    await directory.makeDirectory(join(probe, 'image'), 0o700);
    await makeOverlayDirectories(directory, join(probe, 'attempt'), rootId);
    const base = join(driverDirectory, probe);
    const binds = [
      { base, path: 'image', name: 'image', isMapped: true, isReadOnly: true },
      { base, path: 'attempt', name: 'attempt', isMapped: false, isReadOnly: false },
    ];
    const plan = { binds, hasRoot: true, files: {}, sysctls: {} };
    using holder = await createNamespaces(found, { uid, rootId, networkPid: process.pid, plan });
    const [program, ...args] = enterNamespaces(found, holder.pid);
    const script = `: >${bundleDirectory}/rootfs/file && exec "$0" --version`;
    const options = { timeoutMs: probeMsMax };
    const stdout = await runProgram(program, [...args, sh, '-c', script, runc], options);
    // Older versions ignore the option that makes a tree of mounts read-only.
    return /^runc version (0|1\.0)\./.test(stdout) ? 'runc is older than version 1.1' : found;
  } catch (error) {
    const { message, details = message } = toMusterError(error);
    return `ID-mapped overlay mounts need Linux 5.19 and a file system such as ext4, XFS or Btrfs (${details.slice(0, 200)})`;
  } finally {
    await directory.removeTreeSafely(probe).catch(() => undefined);
  }
}

/** Returns a statically linked init program for `container.init`, if one is installed. */
export function initProgramOf(programs: Programs): string | undefined {
  return programs['tini-static'] ?? programs.catatonit ?? programs['docker-init'];
}

export function availableOciFeatures(programs: Programs): OciFeature[] {
  return [
    'container',
    ...(initProgramOf(programs) === undefined ? [] : (['init'] as const)),
    ...(programs.script === undefined ? [] : (['tty'] as const)),
  ];
}
