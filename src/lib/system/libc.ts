/** Loads C library functions through Bun's FFI. */
import { dlopen, type FFIFunction } from 'bun:ffi';

/** File names of the C library: glibc, musl (one per architecture), Android and macOS. */
const names = [
  'libc.so.6',
  'libc.musl-x86_64.so.1',
  'libc.musl-aarch64.so.1',
  'libc.so',
  'libSystem.B.dylib',
];

/**
 * Binds C library functions that the runtime does not expose. Native code can crash the process, so
 * outside helper processes, use this only for plain system calls.
 *
 * @throws Error if no C library can be loaded.
 */
export function openCLibrary<const Functions extends Record<string, FFIFunction>>(
  functions: Functions,
) {
  let firstError: unknown;
  for (const name of names) {
    try {
      return dlopen(name, functions).symbols;
    } catch (error) {
      firstError ??= error;
    }
  }
  throw firstError;
}
