/** Two ways to open a subdirectory without following symbolic links, for directory.ts. */
import { closeSync, constants, openSync, readFileSync } from 'node:fs';
import { openCLibrary } from '../system/libc.ts';

/** O_PATH: the descriptor identifies a file without opening it. The same on x64 and arm64. */
export const pathOnly = 0o1000_0000;
const closeOnExec = 0o200_0000;
const directoryFlags = pathOnly | constants.O_DIRECTORY | constants.O_NOFOLLOW;

/** A file name or path. Strings stay strings, because a buffer can cost more than the system call. */
export type Name = string | Buffer;

/**
 * Opens the directory that `names` lead to from the directory `fd`, and returns an O_PATH descriptor.
 * The names contain no `/`, NUL or `..`. Throws a system error if one of them is not a directory.
 */
export type Resolver = (fd: number, names: readonly Name[]) => number;

/**
 * Returns a /proc path to one entry of an open directory. The path stays valid if the directory is
 * moved.
 */
export function entryPath(fd: number, name: Name): Name {
  const parent = `/proc/self/fd/${fd}/`;
  return typeof name === 'string' ? parent + name : Buffer.concat([Buffer.from(parent), name]);
}

export function joinNames(names: readonly Name[]): Name {
  if (names.every((name) => typeof name === 'string')) return names.join('/');
  return Buffer.from(names.map((name) => Buffer.from(name).toString('latin1')).join('/'), 'latin1');
}

/** Opens one component at a time, each relative to the previous one. Works on every kernel. */
export const resolveByComponent: Resolver = (fd, [first = '.', ...rest]) => {
  // For `.`, reopen the descriptor through /proc with O_PATH. Unlike looking up `.`, that needs no
  // search permission for the directory.
  let current = String(first) === '.' ? reopen(fd) : openSync(entryPath(fd, first), directoryFlags);
  for (const name of rest) {
    const parent = current;
    try {
      current = openSync(entryPath(parent, name), directoryFlags);
    } finally {
      closeSync(parent);
    }
  }
  return current;
};

function reopen(fd: number): number {
  return openSync(`/proc/self/fd/${fd}`, pathOnly);
}

/**
 * The system call number of openat2(2), which is the same on every architecture. It needs Linux
 * 5.6.
 */
const openat2Number = 437;
/** RESOLVE_NO_SYMLINKS and RESOLVE_BENEATH. */
const resolveFlags = 0x04 | 0x08;
/** `struct open_how`: flags, mode and resolve. */
const openHow = BigUint64Array.from([directoryFlags | closeOnExec, 0, resolveFlags], BigInt);

type Openat2 = (fd: number, path: Buffer) => number;

/**
 * The openat2 binding. Undefined until it is loaded, and null if the system call cannot be used.
 */
let openat2: Openat2 | null | undefined;

function loadOpenat2(): Openat2 | null {
  try {
    // Avoid openat2 under seccomp, because a filter may kill the process for an unknown system
    // call, as on Android.
    if (/^Seccomp:\s*[12]/m.test(readFileSync('/proc/self/status', 'latin1'))) return null;
    const { syscall } = openCLibrary({
      syscall: { args: ['u64', 'u64', 'ptr', 'ptr', 'u64'], returns: 'int' },
    });
    return (fd, path) => syscall(openat2Number, fd, path, openHow, openHow.byteLength);
  } catch {
    return null;
  }
}

/** Resolves all names in one system call. Undefined if that fails for any reason. */
export function tryOpenat2(fd: number, names: readonly Name[]): number | undefined {
  if (openat2 === undefined) openat2 = loadOpenat2();
  const path = Buffer.from(joinNames(['.', ...names, '\0']));
  const opened = openat2?.(fd, path) ?? -1;
  return opened < 0 ? undefined : opened;
}

/**
 * Uses openat2(2) for a path with several names, and falls back to `resolveByComponent` if that
 * fails. The fallback succeeds if the system call was unavailable. Otherwise it throws the precise
 * error, which FFI cannot read from errno.
 */
export const resolveBeneath: Resolver = (fd, names) =>
  (names.length > 1 ? tryOpenat2(fd, names) : undefined) ?? resolveByComponent(fd, names);
