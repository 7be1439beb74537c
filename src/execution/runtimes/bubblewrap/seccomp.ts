/** Builds the seccomp filters of attempts as classic BPF programs. */

import {
  allow,
  architectureOffset,
  encode,
  failWith,
  firstArgumentOffset,
  type Instruction,
  killProcess,
  loadWord,
  returnValue,
  skipIfEqual,
  skipUnlessAnyBit,
  skipUnlessAtLeast,
  skipUnlessEqual,
  systemCallOffset,
} from './bpf.ts';

/** The supported architectures, named as in `process.arch`. */
export type SeccompArchitecture = 'x64' | 'arm64';

export function isSeccompArchitecture(name: string): name is SeccompArchitecture {
  return name === 'x64' || name === 'arm64';
}

/** The architectures in a container's profile. As under Docker, 32-bit programs such as SteamCMD can run. */
export const containerArchitectures =
  process.arch === 'arm64'
    ? ['SCMP_ARCH_AARCH64', 'SCMP_ARCH_ARM']
    : ['SCMP_ARCH_X86_64', 'SCMP_ARCH_X86'];

const EPERM = 1;
const ENOSYS = 38;
const EOPNOTSUPP = 95;

// linux/audit.h
const auditArchitecture = { x64: 0xc000_003e, arm64: 0xc000_00b7 } as const;
/**
 * This bit marks the system calls of the x32 ABI on x86-64. They have separate numbers and are all
 * blocked.
 */
const x32Bit = 0x4000_0000;

const cloneNumber = { x64: 56, arm64: 220 } as const;
const clone3Number = 435;
const CLONE_NEWUSER = 0x1000_0000;

/**
 * Builds the seccomp filter for a sandboxed attempt. Calls from another architecture (32-bit, x32)
 * kill the process. The calls in `deniedSyscalls` fail with EPERM, as does a `clone` that creates a
 * user namespace. A filter cannot inspect the flags of `clone3`, so it fails with ENOSYS and C
 * libraries fall back to `clone`. Everything else is allowed.
 *
 * @param kernel The kernel release, e.g. `6.1.0-18-amd64`.
 * @param options `allowSetns` is for commands that load the filter before they join a sandbox.
 *   After they have joined, setns fails because they have no capabilities over any namespace that
 *   they could join. `forbidSetuid` is for everything but the jobs that restore a volume.
 *   `allowSetgid` limits it to the setuid bit.
 *   `allowNamespaces` permits user namespaces, and mounts in them.
 * @returns The program in the format of bwrap's `--seccomp`: 8-byte little-endian instructions.
 */
export function seccompFilter(
  architecture: SeccompArchitecture,
  kernel: string,
  options: {
    readonly allowSetns?: boolean;
    readonly forbidSetuid?: boolean;
    readonly allowSetgid?: boolean;
    readonly allowNamespaces?: boolean;
  } = {},
): Uint8Array {
  const tracing = canTracersEvade(kernel) ? [ptraceNumbers] : [];
  const allowed = options.allowNamespaces ? namespaceSyscalls : [];
  const denied = [...Object.values(deniedSyscalls), ...tracing]
    .filter((numbers) => !allowed.some((name) => deniedSyscalls[name] === numbers))
    .filter((numbers) => !(options.allowSetns && numbers === deniedSyscalls.setns))
    .map((numbers) => numbers[architecture])
    .filter((number) => number !== null);
  const head: Instruction[] = [
    loadWord(architectureOffset),
    skipIfEqual(auditArchitecture[architecture], 1),
    returnValue(killProcess),
    loadWord(systemCallOffset),
  ];
  if (architecture === 'x64') head.push(skipUnlessAtLeast(x32Bit, 1), returnValue(killProcess));
  const rules = [
    ...(options.forbidSetuid ? setuidRules(architecture, options.allowSetgid) : []),
    ...(options.allowNamespaces ? attributeRules(architecture) : cloneRules(architecture)),
    ...denied.map((number) => failing(number, EPERM)),
  ];
  return encode([...head, ...search(rules.toSorted((a, b) => a.number - b.number))]);
}

/** The instructions that decide on one system call. Every path through them returns. */
interface Rule {
  readonly number: number;
  readonly checks: readonly Instruction[];
}

function failing(number: number, errno: number): Rule {
  return { number, checks: [returnValue(failWith(errno))] };
}

/** Up to this many rules are compared one by one, which keeps the program short. */
const linearRulesMax = 4;

/**
 * Returns a binary search for the loaded number in sorted rules, which allows a call that has no rule. A
 * list would slow down the start of each sandbox, because the kernel runs a new filter for every number.
 */
function search(rules: readonly Rule[]): Instruction[] {
  const half = rules.length >> 1;
  const middle = rules[half];
  if (middle === undefined || rules.length <= linearRulesMax)
    return [
      ...rules.flatMap(({ number, checks }) => [skipUnlessEqual(number, checks.length), ...checks]),
      returnValue(allow),
    ];
  const upper = search(rules.slice(half));
  return [
    skipUnlessAtLeast(middle.number, upper.length),
    ...upper,
    ...search(rules.slice(0, half)),
  ];
}

function cloneRules(architecture: SeccompArchitecture): Rule[] {
  const checks = [
    loadWord(firstArgumentOffset),
    skipUnlessAnyBit(CLONE_NEWUSER, 1),
    returnValue(failWith(EPERM)),
    returnValue(allow),
  ];
  return [failing(clone3Number, ENOSYS), { number: cloneNumber[architecture], checks }];
}

/** The kernel grants these only in a user namespace that the sandbox has created. */
const namespaceSyscalls = [
  ...['unshare', 'setns', 'mount', 'umount2', 'pivot_root', 'chroot', 'sethostname'],
  ...['open_tree', 'move_mount', 'fsopen', 'fsconfig', 'fsmount', 'fspick', 'mount_setattr'],
];

/**
 * Fails setxattr, lsetxattr, fsetxattr and setxattrat as a file system without extended attributes does. Root
 * in a user namespace could otherwise give file capabilities to a program in a share.
 */
function attributeRules(architecture: SeccompArchitecture): Rule[] {
  const numbers = { x64: [188, 189, 190, 463], arm64: [5, 6, 7, 463] }[architecture];
  return numbers.map((number) => failing(number, EOPNOTSUPP));
}

export const setuidBits = { user: 0o4000, group: 0o2000 } as const;
/** O_CREAT and __O_TMPFILE. Without them, open(2) ignores its mode argument. */
export const creationFlags = 0o100 | 0o2000_0000;

/** The system calls that set a file's mode, with the positions of their mode and flags arguments. */
export const modeSyscalls: Readonly<
  Record<string, { x64: number; arm64: number | null; mode: number; flags?: number }>
> = {
  chmod: { x64: 90, arm64: null, mode: 1 },
  fchmod: { x64: 91, arm64: 52, mode: 1 },
  fchmodat: { x64: 268, arm64: 53, mode: 2 },
  fchmodat2: { x64: 452, arm64: 452, mode: 2 },
  creat: { x64: 85, arm64: null, mode: 1 },
  mknod: { x64: 133, arm64: null, mode: 1 },
  mknodat: { x64: 259, arm64: 33, mode: 2 },
  open: { x64: 2, arm64: null, mode: 2, flags: 1 },
  openat: { x64: 257, arm64: 56, mode: 3, flags: 2 },
};
/** A filter cannot read the mode of openat2(2). ENOSYS makes programs fall back to openat(2). */
const openat2Number = 437;

/** Rules that fail a call with EPERM if it sets the setuid or setgid bit. */
function setuidRules(architecture: SeccompArchitecture, allowSetgid = false): Rule[] {
  const loadArgument = (index: number) => loadWord(firstArgumentOffset + 8 * index);
  const rules = Object.values(modeSyscalls).flatMap(({ [architecture]: number, mode, flags }) => {
    if (number === null) return [];
    const checks = [
      ...(flags === undefined ? [] : [loadArgument(flags), skipUnlessAnyBit(creationFlags, 3)]),
      loadArgument(mode),
      skipUnlessAnyBit(setuidBits.user | (allowSetgid ? 0 : setuidBits.group), 1),
      returnValue(failWith(EPERM)),
      returnValue(allow),
    ];
    return [{ number, checks }];
  });
  return [failing(openat2Number, ENOSYS), ...rules];
}

/**
 * Whether this kernel is older than Linux 4.8. On those, a tracer can change its tracee's system
 * call after the filter has allowed it.
 */
function canTracersEvade(kernel: string): boolean {
  const [major = 0, minor = 0] = kernel.split('.').map((part) => Number.parseInt(part, 10));
  return major < 4 || (major === 4 && minor < 8);
}

interface SyscallNumbers {
  readonly x64: number;
  readonly arm64: number | null;
}

/** The numbers of ptrace, which is denied only on kernels for which `canTracersEvade` is true. */
const ptraceNumbers = { x64: 101, arm64: 117 } as const;

/**
 * System calls that a sandboxed attempt may not make. Each one changes the host or exposes a large
 * kernel attack surface, and ordinary computation does not need it. Calls that inspect other
 * processes are allowed, because sanitisers, debuggers and MPI need them and the kernel confines
 * them to the same sandbox.
 *
 * The numbers come from the kernel's `arch/x86/entry/syscalls/syscall_64.tbl` and, for arm64,
 * `include/uapi/asm-generic/unistd.h`. Null means that the architecture has no such call.
 */
export const deniedSyscalls: Readonly<Record<string, SyscallNumbers>> = {
  // System-wide performance counters.
  perf_event_open: { x64: 298, arm64: 241 },
  lookup_dcookie: { x64: 212, arm64: 18 },
  // Mounts, roots and namespaces, which form the sandbox boundary.
  mount: { x64: 165, arm64: 40 },
  umount2: { x64: 166, arm64: 39 },
  pivot_root: { x64: 155, arm64: 41 },
  chroot: { x64: 161, arm64: 51 },
  open_tree: { x64: 428, arm64: 428 },
  move_mount: { x64: 429, arm64: 429 },
  fsopen: { x64: 430, arm64: 430 },
  fsconfig: { x64: 431, arm64: 431 },
  fsmount: { x64: 432, arm64: 432 },
  fspick: { x64: 433, arm64: 433 },
  mount_setattr: { x64: 442, arm64: 442 },
  unshare: { x64: 272, arm64: 97 },
  setns: { x64: 308, arm64: 268 },
  name_to_handle_at: { x64: 303, arm64: 264 },
  open_by_handle_at: { x64: 304, arm64: 265 },
  fanotify_init: { x64: 300, arm64: 262 },
  // Kernel interfaces with a long history of vulnerabilities.
  bpf: { x64: 321, arm64: 280 },
  userfaultfd: { x64: 323, arm64: 282 },
  io_uring_setup: { x64: 425, arm64: 425 },
  io_uring_enter: { x64: 426, arm64: 426 },
  io_uring_register: { x64: 427, arm64: 427 },
  uselib: { x64: 134, arm64: null },
  // Kernel keyrings, which are not namespaced.
  add_key: { x64: 248, arm64: 217 },
  request_key: { x64: 249, arm64: 218 },
  keyctl: { x64: 250, arm64: 219 },
  // Host administration: clock, modules, kernel, swap, quotas, hardware and kernel log.
  settimeofday: { x64: 164, arm64: 170 },
  clock_settime: { x64: 227, arm64: 112 },
  clock_adjtime: { x64: 305, arm64: 266 },
  adjtimex: { x64: 159, arm64: 171 },
  init_module: { x64: 175, arm64: 105 },
  finit_module: { x64: 313, arm64: 273 },
  delete_module: { x64: 176, arm64: 106 },
  kexec_load: { x64: 246, arm64: 104 },
  kexec_file_load: { x64: 320, arm64: 294 },
  reboot: { x64: 169, arm64: 142 },
  swapon: { x64: 167, arm64: 224 },
  swapoff: { x64: 168, arm64: 225 },
  acct: { x64: 163, arm64: 89 },
  quotactl: { x64: 179, arm64: 60 },
  quotactl_fd: { x64: 443, arm64: 443 },
  iopl: { x64: 172, arm64: null },
  ioperm: { x64: 173, arm64: null },
  vhangup: { x64: 153, arm64: 58 },
  syslog: { x64: 103, arm64: 116 },
  sethostname: { x64: 170, arm64: 161 },
  setdomainname: { x64: 171, arm64: 162 },
};
