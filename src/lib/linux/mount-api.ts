/** Bindings for the descriptor-based mount API of Linux 5.12. Every function needs root. */

import { once } from 'node:events';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { MusterError } from '../errors.ts';
import { openCLibrary } from '../system/libc.ts';
import { startProgram } from '../system/programs.ts';

/** These system calls have the same numbers on every architecture. */
const numbers = { open_tree: 428, move_mount: 429, mount_setattr: 442 } as const;
// Flags from linux/fcntl.h and linux/mount.h.
const emptyPath = 0x1000;
const recursive = 0x8000;
const currentDirectory = -100;
const cloneTree = 0x1;
const closeOnExec = 0o200_0000;
const moveFromEmptyPath = 0x4;
const lazyUnmount = 0x2;
const bind = 0x1000;
const privatePropagation = 1 << 18;
const sharedPropagation = 1 << 20;
const attribute = {
  readOnly: 0x1,
  noSetuid: 0x2,
  noDevices: 0x4,
  idMap: 0x10_0000,
  noLinks: 0x20_0000,
};

export interface Descriptor extends Disposable {
  readonly fd: number;
}

export interface Ids {
  readonly uid: number;
  readonly gid: number;
}

/** Presents `count` consecutive owners on disk as other owners. Files of any other owner have none. */
export interface IdMapping {
  readonly onDisk: Ids;
  readonly shownAs: Ids;
  readonly count: number;
}

/** A line of `uid_map` or `gid_map`. See user_namespaces(7). */
export type IdRange = readonly [onDisk: number, shownAs: number, count: number];

/** Like `IdMapping`, with several ranges. */
export interface IdMaps {
  readonly uids: readonly IdRange[];
  readonly gids: readonly IdRange[];
}

const mapsOf = ({ onDisk, shownAs, count }: IdMapping): IdMaps => ({
  uids: [[onDisk.uid, shownAs.uid, count]],
  gids: [[onDisk.gid, shownAs.gid, count]],
});

const load = () =>
  openCLibrary({
    syscall: { args: ['u64', 'int', 'ptr', 'int', 'ptr', 'u64'], returns: 'int' },
    mount: { args: ['ptr', 'ptr', 'ptr', 'u64', 'ptr'], returns: 'int' },
    umount2: { args: ['ptr', 'int'], returns: 'int' },
  });
let library: ReturnType<typeof load> | undefined;
const libc = () => (library ??= load());
const cString = (text: string) => Buffer.from(`${text}\0`);

export function descriptor(fd: number): Descriptor {
  return { fd, [Symbol.dispose]: () => closeSync(fd) };
}

function checked(name: string, result: number): number {
  if (result >= 0) return result;
  throw new MusterError('UNSATISFIABLE', `the system call ${name} failed`, {
    details: 'this kind of mount needs Linux 5.12 or later, and a node that may create mounts',
  });
}

/** Returns a detached, recursive bind mount of an open file or directory. */
export function cloneMount(fd: number): Descriptor {
  const flags = cloneTree | closeOnExec | emptyPath | recursive;
  const result = libc().syscall(numbers.open_tree, fd, cString(''), flags, null, 0);
  return descriptor(checked('open_tree', result));
}

/**
 * Makes a detached mount and its submounts nosuid, nodev and private, so that unmounting it does not
 * propagate to the original. With `userNamespace`, throws if the file system has no ID-mapped mounts.
 */
export function setMountAttributes(
  { fd }: Descriptor,
  options: { isReadOnly: boolean; followsNoLinks?: boolean; userNamespace?: Descriptor },
): void {
  const flags =
    attribute.noSetuid |
    attribute.noDevices |
    (options.isReadOnly ? attribute.readOnly : 0) |
    (options.followsNoLinks ? attribute.noLinks : 0) |
    (options.userNamespace ? attribute.idMap : 0);
  // struct mount_attr
  const fields = [flags, 0, privatePropagation, options.userNamespace?.fd ?? 0];
  const attributes = BigUint64Array.from(fields, BigInt);
  const { mount_setattr: number } = numbers;
  const scope = emptyPath | recursive;
  checked(
    'mount_setattr',
    libc().syscall(number, fd, cString(''), scope, attributes, attributes.byteLength),
  );
}

export function attachMount(fd: number, path: string): void {
  const { move_mount: number } = numbers;
  checked(
    'move_mount',
    libc().syscall(number, fd, cString(''), currentDirectory, cString(path), moveFromEmptyPath),
  );
}

/** Makes later mounts below a mount point propagate to its copies. See mount_namespaces(7). */
export function shareMount(path: string): void {
  checked('mount', libc().mount(null, cString(path), null, sharedPropagation, null));
}

/** Mounts an open directory on a path. Unlike `cloneMount`, this works on any kernel. */
export function bindDirectory(fd: number, path: string): void {
  checked('mount', libc().mount(cString(`/proc/self/fd/${fd}`), cString(path), null, bind, null));
}

/** Mounts a tmpfs. */
export function mountTmpfs(path: string, options: string): void {
  const type = cString('tmpfs');
  checked('mount', libc().mount(type, cString(path), type, 0, cString(options)));
}

/** Mounts an overlay that is nosuid and nodev. It is read-only unless the options name an upper layer. */
export function mountOverlay(path: string, options: string): void {
  const type = cString('overlay');
  // MS_NOSUID and MS_NODEV have the same values as these attributes.
  const flags = attribute.noSetuid | attribute.noDevices;
  checked('mount', libc().mount(type, cString(path), type, flags, cString(options)));
}

/** Unmounts a tree lazily. Does nothing if the path is not a mount point. */
export function detachMount(path: string): void {
  libc().umount2(cString(path), lazyUnmount);
}

/** Creates a user namespace without processes, for an ID-mapped mount. */
export async function openUserNamespace(ids: IdMapping | IdMaps): Promise<Descriptor> {
  const { uids, gids } = 'count' in ids ? mapsOf(ids) : ids;
  const lines = (ranges: readonly IdRange[]) => ranges.map((it) => `${it.join(' ')}\n`).join('');
  const child = startProgram('unshare', ['--user', 'sh', '-c', 'echo; read -r line'], {
    cwd: '/',
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  try {
    await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]);
    if (child.exitCode !== null) checked('unshare', -1);
    writeFileSync(`/proc/${child.pid}/uid_map`, lines(uids));
    writeFileSync(`/proc/${child.pid}/gid_map`, lines(gids));
    return descriptor(openSync(`/proc/${child.pid}/ns/user`, 'r'));
  } finally {
    child.kill('SIGKILL');
  }
}
