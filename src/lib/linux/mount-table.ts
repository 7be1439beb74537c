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
  /** Whether the options of this mount allow writes. The file system may still be read-only. */
  readonly isWritable: boolean;
  /** The options of the file system, which all of its mounts have in common. */
  readonly superOptions: readonly string[];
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
    const [type = '', source = '', superOptions = ''] = fields.slice(fields.indexOf('-') + 1);
    const has = (option: string) => options.split(',').includes(option);
    const flags = { isNosuid: has('nosuid'), isWritable: has('rw') };
    return {
      device,
      root,
      mountPoint,
      ...flags,
      superOptions: superOptions.split(','),
      type,
      source,
    };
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
