/** Predicts whether this machine can serve or mount a share, without loading a kernel module. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { release } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { isInside, type Serving, type ServingObstacle } from '../../../domain/nodes/shares.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { hasAllIds } from '../../../lib/linux/credentials.ts';
import { locationOf, type Mount, mountOf, readMounts } from '../../../lib/linux/mount-table.ts';
import { findProgram } from '../../../lib/system/programs.ts';

/** The file systems that can find the parent of a file handle, which `subtree_check` needs. */
const checksSubtrees = ['ext2', 'ext3', 'ext4', 'xfs', 'btrfs'];

const parts = {
  client: { type: 'nfs4', module: 'nfsv4' },
  server: { type: 'nfsd', module: 'nfsd' },
};

/** The kernel loads the module at the first mount. The second directory is that of NixOS. */
function hasModule(name: string): boolean {
  return ['', '/run/booted-system/kernel-modules']
    .map((root) => `${root}/lib/modules/${release()}/modules.dep`)
    .some((list) => existsSync(list) && readFileSync(list).includes(`/${name}.ko`));
}

/** Returns why this machine cannot run one end of a served share, or null. */
export function nfsProblem(part: keyof typeof parts): string | null {
  if (process.platform !== 'linux' || process.getuid?.() !== 0)
    return 'the node does not run as root on Linux';
  const { type, module } = parts[part];
  if (!readFileSync('/proc/filesystems').includes(`\t${type}\n`) && !hasModule(module))
    return `the kernel has no NFS ${part} (module ${module})`;
  if (!hasAllIds()) return 'the node runs in an unprivileged container, which cannot use NFS';
  return findProgram('ip') ? null : 'iproute2 is not installed';
}

export const isWholeFileSystem = (directory: string, mount: Mount | undefined) =>
  mount?.root === '/' && mount.mountPoint === directory;

/** Returns what restricts the serving of an existing directory, given by its real path. */
export function servingObstacle(directory: string): ServingObstacle | undefined {
  // The node's own writers mount the share too.
  const reason = nfsProblem('server') ?? nfsProblem('client') ?? fileSystemProblem(directory);
  if (reason !== null) return { reason, writes_only: false };
  // A client could create setuid programs and device files for root.
  if (statSync(directory).uid !== 0) return undefined;
  return {
    reason: 'the directory belongs to root; give it another owner, and share it again',
    writes_only: true,
  };
}

/** See `PathFacts.serving`. */
export function servingFacts(directory: string): Pick<Serving, 'obstacle' | 'inner_mount'> {
  const obstacle = servingObstacle(directory);
  if (obstacle?.writes_only === false) return { obstacle };
  const inner = readMounts().find(({ mountPoint }) => mountPoint.startsWith(`${directory}/`));
  return { ...(obstacle && { obstacle }), ...(inner && { inner_mount: inner.mountPoint }) };
}

/**
 * Returns the steps that give every path to a directory's files the option `nosuid`, or undefined if all have
 * it. The NFS server treats every caller as the directory's owner, so no filter on a client can prevent a
 * setuid program.
 */
export function nosuidRemedy(directory: string, mounts = readMounts()): string | undefined {
  const steps = [...new Set([directory, ...pathsInto(directory, mounts)])]
    .filter((path) => !mountOf(mounts, path)?.isNosuid)
    .map((path) => nosuidStep(path, mounts));
  return steps.length === 0 ? undefined : steps.join('; also ');
}

/** Returns the visible paths of a directory, and of its subdirectories that are mounted elsewhere. */
function pathsInto(directory: string, mounts: readonly Mount[]): readonly string[] {
  const location = resolve(locationOf(mounts, directory));
  return mounts.flatMap((mount) => {
    const top = resolve(join('/', mount.device, mount.root));
    const isAround = isInside(location, top);
    if (!isAround && !isInside(top, location)) return [];
    const path = isAround ? join(mount.mountPoint, relative(top, location)) : mount.mountPoint;
    return mountOf(mounts, path) === mount ? path : [];
  });
}

function nosuidStep(directory: string, mounts: readonly Mount[]): string {
  const mount = mountOf(mounts, directory);
  const path = shellWords([directory]);
  if (mount?.mountPoint === directory) {
    if (mount.type === 'zfs')
      return `run \`sudo zfs set setuid=off ${shellWords([mount.source])}\``;
    return `run \`sudo mount -o remount,nosuid ${path}\`, and add nosuid to the options of that mount in /etc/fstab`;
  }
  // A plain bind mount would hide the file systems below the directory.
  const bind = mounts.some((it) => it.mountPoint.startsWith(`${directory}/`)) ? 'rbind' : 'bind';
  const field = directory.replace(
    /[ \t\n\\]/g,
    (character) => `\\${character.charCodeAt(0).toString(8).padStart(3, '0')}`,
  );
  // A process that is already in the directory keeps the mount below.
  return `run \`sudo mount --${bind} -o nosuid ${path} ${path}\`, and add this line to /etc/fstab: \`${field} ${field} none ${bind},nosuid,nofail 0 0\`, then reboot`;
}

function fileSystemProblem(directory: string): string | null {
  const mount = mountOf(readMounts(), directory);
  const { type = 'unknown' } = mount ?? {};
  if (checksSubtrees.includes(type)) return null;
  if (type === 'zfs' && isWholeFileSystem(directory, mount)) return null;
  return `its file system is ${type}, and only ext4, XFS, Btrfs and whole ZFS datasets can be served`;
}
