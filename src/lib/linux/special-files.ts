/** Creates named pipes and extended attributes, for which the runtime has no calls. */
import { readlinkSync } from 'node:fs';
import { openCLibrary } from '../system/libc.ts';

const functions = {
  mkfifo: { args: ['ptr', 'int'], returns: 'int' },
  getxattr: { args: ['ptr', 'ptr', 'ptr', 'u64'], returns: 'int' },
  listxattr: { args: ['ptr', 'ptr', 'u64'], returns: 'int' },
  setxattr: { args: ['ptr', 'ptr', 'ptr', 'u64', 'int'], returns: 'int' },
} as const;
let libc: ReturnType<typeof openCLibrary<typeof functions>> | undefined;

/** A process that gives up its file system must call this beforehand. */
export function loadSpecialFileCalls() {
  return (libc ??= openCLibrary(functions));
}

const terminated = (bytes: Buffer) => Buffer.concat([bytes, Buffer.of(0)]);

export function makeFifo(path: Buffer): void {
  if (loadSpecialFileCalls().mkfifo(terminated(path), 0o644) !== 0)
    throw new Error('cannot create a named pipe');
}

/** Follows a symbolic link. The name and the value have one character per byte. Returns false on failure. */
export function setXattr(path: Buffer, name: string, value: string): boolean {
  const bytesOf = (text: string) => Buffer.from(`${text}\0`, 'latin1');
  const { setxattr } = loadSpecialFileCalls();
  return setxattr(terminated(path), bytesOf(name), bytesOf(value), value.length, 0) === 0;
}

/** Follows a symbolic link. Undefined on failure, and for a value of more than 256 bytes. */
export function getXattr(path: Buffer, name: string): string | undefined {
  const value = Buffer.alloc(256);
  const { getxattr } = loadSpecialFileCalls();
  const size = getxattr(terminated(path), Buffer.from(`${name}\0`), value, value.length);
  return size < 0 ? undefined : value.toString('latin1', 0, size);
}

/** The real path behind /proc/self/fd/N, if the file has a `trusted.*` attribute. Needs CAP_SYS_ADMIN. */
export function pathIfTrustedXattr(procPath: string): string | undefined {
  const { listxattr } = loadSpecialFileCalls();
  const path = Buffer.from(`${procPath}\0`);
  const names = Buffer.alloc(2 + listxattr(path, Buffer.of(0), 0));
  if (names.length > 2) listxattr(path, names, names.length);
  return `\0${String(names)}`.includes('\0trusted.') ? readlinkSync(procPath) : undefined;
}

/** Whether a file has an ACL or a `user.*` attribute. Security labels do not count. */
export function hasUserXattrs(path: Buffer): boolean {
  const list = (names: Buffer | null) =>
    loadSpecialFileCalls().listxattr(terminated(path), names, names?.length ?? 0);
  const size = list(null);
  if (size <= 0) return false;
  const names = Buffer.alloc(size);
  return list(names) < 0 || /user\.|system\.posix_acl/.test(names.toString('latin1'));
}
