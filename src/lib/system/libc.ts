import { dlopen, type FFIFunction } from 'bun:ffi';

/** What the C library is called: glibc, musl (by processor), Android. */
const names = ['libc.so.6', 'libc.musl-x86_64.so.1', 'libc.musl-aarch64.so.1', 'libc.so'];

/**
 * Functions of the C library for which the runtime has no door. Native code can crash the process: for
 * helpers, never for the daemon.
 *
 * @throws Error when there is no C library that can be loaded
 */
export function openCLibrary<const Functions extends Record<string, FFIFunction>>(
  functions: Functions,
) {
  let problem: unknown;
  for (const name of names) {
    try {
      return dlopen(name, functions).symbols;
    } catch (error) {
      problem ??= error;
    }
  }
  throw problem;
}
