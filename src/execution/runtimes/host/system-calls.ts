/** Raw Linux system calls for the confinement helper, with the kernel's convention for errors. */

import { ptr, read } from 'bun:ffi';
import { openCLibrary } from '../../../lib/system/libc.ts';

/** The numbers on x86-64 and on ARM64. */
const numbers = {
  ioctl: [16, 29],
  connect: [42, 203],
  listen: [50, 201],
  getsockname: [51, 204],
  socketpair: [53, 199],
  setsockopt: [54, 208],
  getsockopt: [55, 209],
  execve: [59, 221],
  wait4: [61, 260],
  fcntl: [72, 25],
  prctl: [157, 167],
  ppoll: [271, 73],
  process_vm_readv: [310, 270],
  seccomp: [317, 277],
  pidfd_open: [434, 434],
  pidfd_getfd: [438, 438],
  landlock_create_ruleset: [444, 444],
  landlock_add_rule: [445, 445],
  landlock_restrict_self: [446, 446],
} as const;
export type SystemCall = keyof typeof numbers;

export const numberOf = (name: SystemCall): number => numbers[name][process.arch === 'x64' ? 0 : 1];

const openLibc = () =>
  openCLibrary({
    syscall: { args: ['u64', 'u64', 'u64', 'u64', 'u64', 'u64', 'u64'], returns: 'int' },
    signal: { args: ['int', 'u64'], returns: 'u64' },
    posix_spawn: { args: ['ptr', 'u64', 'u64', 'u64', 'ptr', 'ptr'], returns: 'int' },
    __errno_location: { args: [], returns: 'ptr' },
  });
let opened: ReturnType<typeof openLibc> | undefined;

/** @throws Error if the C library cannot be loaded */
export function libc(): ReturnType<typeof openLibc> {
  opened ??= openLibc();
  return opened;
}

const lastArguments: unknown[] = [];

/** Returns the result, or the negated error number. An array is passed by its address. */
export function call(name: SystemCall, ...args: readonly (number | NodeJS.TypedArray)[]): number {
  const { __errno_location: errnoLocation, syscall } = libc();
  const errno = errnoLocation();
  // This reference keeps the garbage collector from freeing an array whose address has been taken.
  lastArguments[0] = args;
  // A negative argument is an `int`, of which the kernel reads only the lower half.
  const [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0] = args.map((it) =>
    typeof it !== 'number' ? ptr(it) : it < 0 ? it >>> 0 : it,
  );
  const result = syscall(numberOf(name), a, b, c, d, e, f);
  return result < 0 && errno !== null ? -read.i32(errno, 0) : result;
}

/** Like `call`, but throws an Error if the call fails. */
export function mustCall(...args: Parameters<typeof call>): number {
  const result = call(...args);
  if (result < 0) throw new Error(`${args[0]} has failed with error ${-result}`);
  return result;
}

/** Returns the words as `argv` or `envp`. The strings follow the pointers in the same array. */
export function wordArray(words: readonly string[]): Buffer {
  const texts = words.map((word) => Buffer.from(`${word}\0`));
  let offset = 8 * (words.length + 1);
  const array = Buffer.from(new ArrayBuffer(texts.reduce((sum, it) => sum + it.length, offset)));
  for (const [index, text] of texts.entries()) {
    array.writeBigUInt64LE(BigInt(ptr(array) + offset), 8 * index);
    offset += text.copy(array, offset);
  }
  return array;
}

/** This process's environment as `envp`. */
export const ownEnvironment = (): Buffer =>
  // oxlint-disable-next-line no-restricted-properties -- passed on unchanged, as execv(3) would
  wordArray(Object.entries(process.env).map((entry) => entry.join('=')));
