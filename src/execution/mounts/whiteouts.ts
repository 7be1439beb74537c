/**
 * Reads and writes the marks with which the upper layer of an overlay hides entries of its lower layers. See
 * "whiteouts and opaque directories" in Linux's overlayfs.rst. The overlay must not be mounted while they
 * are written. Every function needs root.
 */
import { constants, type Stats } from 'node:fs';
import { MusterError } from '../../lib/errors.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import { getXattr, setXattr } from '../../lib/linux/special-files.ts';
import { openCLibrary } from '../../lib/system/libc.ts';

const opaqueAttribute = 'trusted.overlay.opaque';
/** Before version 2.33, glibc exports no function for this system call. */
const mknodat = process.arch === 'x64' ? 259 : 33;
const load = () =>
  openCLibrary({ syscall: { args: ['u64', 'int', 'ptr', 'int', 'u64'], returns: 'int' } });
let library: ReturnType<typeof load> | undefined;

const pathOf = ({ fd }: Directory) => Buffer.from(`/proc/self/fd/${fd}`);

export const isWhiteout = (stats: Stats): boolean => stats.isCharacterDevice() && stats.rdev === 0;

export function isOpaque(upper: Directory, path: Buffer): boolean {
  try {
    using directory = upper.openDirectory(path);
    return getXattr(pathOf(directory), opaqueAttribute) === 'y';
  } catch {
    // A running task has removed or replaced the directory.
    return false;
  }
}

/** Hides the lower entry with this name. An entry that the upper layer has there stays visible. */
export function hideLowerEntry(parent: Directory, name: Buffer): void {
  const found = parent.stat(name);
  if (found && !found.isDirectory()) return;
  using directory = found && parent.openDirectory(name);
  const terminated = Buffer.concat([name, Buffer.of(0)]);
  const isHidden = directory
    ? setXattr(pathOf(directory), opaqueAttribute, 'y')
    : (library ??= load()).syscall(mknodat, parent.fd, terminated, constants.S_IFCHR, 0) === 0;
  if (!isHidden)
    throw new MusterError('UNAVAILABLE', `cannot hide the removed input ${String(name)}`);
}
