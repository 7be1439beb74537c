/** Reads the mounts of this process's mount namespace. See proc_pid_mountinfo(5). */
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';

export interface Mount {
  /** `MAJOR:MINOR` of the file system. */
  readonly device: string;
  /** The directory of the file system that is mounted. */
  readonly root: string;
  readonly mountPoint: string;
  /** Whether the kernel ignores the setuid and setgid bits of its programs. */
  readonly isNosuid: boolean;
  readonly type: string;
  /** For NFS, the server and the path of the mounted file on it. */
  readonly source: string;
}

export function readMounts(): readonly Mount[] {
  const lines = readFileSync('/proc/self/mountinfo', 'utf8').trimEnd().split('\n');
  const decode = (_: string, code: string) => String.fromCharCode(parseInt(code, 8));
  return lines.map((line) => {
    const fields = line.split(' ').map((field) => field.replace(/\\([0-7]{3})/g, decode));
    const [, , device = '', root = '', mountPoint = '', options = ''] = fields;
    const [type = '', source = ''] = fields.slice(fields.indexOf('-') + 1);
    const isNosuid = options.split(',').includes('nosuid');
    return { device, root, mountPoint, isNosuid, type, source };
  });
}

/** Returns the mount that contains a real path. */
export function mountOf(mounts: readonly Mount[], path: string): Mount | undefined {
  return mounts
    .filter(({ mountPoint }) => join(path, '/').startsWith(join(mountPoint, '/')))
    .toSorted((a, b) => a.mountPoint.length - b.mountPoint.length)
    .at(-1);
}

/** Returns `/DEVICE/PATH` for a real path, which is the same for every mount point of its files. */
export function locationOf(mounts: readonly Mount[], path: string): string {
  const mount = mountOf(mounts, path);
  return mount ? join('/', mount.device, mount.root, relative(mount.mountPoint, path)) : path;
}
