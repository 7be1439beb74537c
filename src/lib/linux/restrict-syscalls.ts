/** Seccomp filters that a Muster process applies to itself before it handles untrusted data. */
import { ptr } from 'bun:ffi';
import { portableSystem } from '../operating-system.ts';
import { openCLibrary } from '../system/libc.ts';

/** System call numbers from the kernel's tables, and `AUDIT_ARCH_*` from linux/audit.h. */
const architectures = {
  x64: {
    audit: 0xc000003e,
    seccomp: 317,
    clone: 56,
    socket: 41,
    ioctl: 16,
    kill: 62,
    setns: 308,
    // execve, execveat, ptrace, process_vm_readv, process_vm_writev, chroot, pivot_root, mount, unshare,
    // bpf, perf_event_open, userfaultfd, add_key, request_key, keyctl, fork, vfork
    denied: [59, 322, 101, 310, 311, 161, 155, 165, 272, 321, 298, 323, 248, 249, 250, 57, 58],
  },
  arm64: {
    audit: 0xc00000b7,
    seccomp: 277,
    clone: 220,
    socket: 198,
    ioctl: 29,
    kill: 129,
    setns: 268,
    // The same calls as for x64, except fork and vfork, which this architecture lacks.
    denied: [221, 281, 117, 270, 271, 51, 41, 40, 97, 280, 241, 282, 217, 218, 219],
  },
} as const;

/**
 * System calls that the filter fails with ENOSYS: pidfd_send_signal, io_uring, the new mount API,
 * pidfd_open and clone3. Their numbers are the same on all architectures. A filter cannot read the
 * flags of clone3, and ENOSYS makes the C library use clone instead.
 */
const unimplemented = [424, 425, 426, 427, 428, 429, 430, 431, 432, 433, 434, 435];

const load = 0x20;
const jumpIfEqual = 0x15;
const jumpIfAtLeast = 0x35;
const jumpIfSet = 0x45;
const finish = 0x06;
const allow = 0x7fff0000;
const eperm = 0x50001;
const enosys = 0x50026;
const x32Bit = 0x40000000;
const cloneThread = 0x10000;
/** TIOCSTI and TIOCLINUX, from ioctl_tty(2) and ioctl_console(2). */
const injectingRequests = [0x5412, 0x541c];
const setNoNewPrivileges = 38;
const setModeFilter = 1;
const allThreads = 1;

type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, operand: number];

/**
 * Returns a function that installs the seccomp filter, and that can still be called after
 * chroot(2). With the filter, no thread of this process can start a program or a process, trace
 * another process or leave the root directory, so killing the process ends all its activity. The
 * function has no effect on a kernel without seccomp, which includes Windows and macOS.
 */
export function prepareSyscallFilter({
  allowsSockets,
}: {
  readonly allowsSockets: boolean;
}): () => void {
  if (process.arch !== 'x64' && process.arch !== 'arm64') return () => {};
  const { socket, kill, setns } = architectures[process.arch];
  return prepareFilter(process.arch, [
    ...refuse([kill, setns, ...(allowsSockets ? [] : [socket])], eperm),
    ...singleProcessRules(process.arch),
  ]);
}

/**
 * Installs the filter of the gateway and the memory servers. It is that of `prepareSyscallFilter`, with two
 * exceptions: signal 0, which tests whether a process exists, and setns(2), which needs a capability.
 */
export function restrictServerSyscalls(): void {
  if (process.arch !== 'x64' && process.arch !== 'arm64') return;
  prepareFilter(process.arch, [
    [jumpIfEqual, 0, 4, architectures[process.arch].kill],
    [load, 0, 0, 24],
    [jumpIfEqual, 1, 0, 0],
    [finish, 0, 0, eperm],
    [finish, 0, 0, allow],
    ...singleProcessRules(process.arch),
  ])();
}

/** These rules must come last, because they replace the loaded system call number. */
function singleProcessRules(architecture: keyof typeof architectures): readonly Instruction[] {
  const { clone, denied } = architectures[architecture];
  return [
    ...refuse(denied, eperm),
    ...refuse(unimplemented, enosys),
    [jumpIfEqual, 0, 3, clone],
    [load, 0, 0, 16],
    [jumpIfSet, 1, 0, cloneThread],
    [finish, 0, 0, eperm],
  ];
}

/**
 * Stops this process and its descendants from inserting input into a terminal. A process that drops root
 * could otherwise type commands into the shell that started it.
 */
export function forbidTerminalInjection(): void {
  if (process.arch !== 'x64' && process.arch !== 'arm64') return;
  const checks = refuse(injectingRequests, eperm);
  prepareFilter(process.arch, [
    [jumpIfEqual, 0, checks.length + 1, architectures[process.arch].ioctl],
    // The kernel uses only the low 32 bits of the request.
    [load, 0, 0, 24],
    ...checks,
  ])();
}

function refuse(values: readonly number[], result: number): readonly Instruction[] {
  return values.flatMap((value): Instruction[] => [
    [jumpIfEqual, 0, 1, value],
    [finish, 0, 0, result],
  ]);
}

/**
 * Builds a filter, and returns a function that installs it.
 * @param rules BPF instructions that start with the system call number loaded. A call that they do
 *   not reject is allowed.
 */
function prepareFilter(
  architecture: keyof typeof architectures,
  rules: readonly Instruction[],
): () => void {
  if (portableSystem !== null) return () => {};
  const { audit, seccomp } = architectures[architecture];
  // The operands of `load` are offsets in struct seccomp_data.
  const program: readonly Instruction[] = [
    [load, 0, 0, 4],
    [jumpIfEqual, 0, 2, audit],
    [load, 0, 0, 0],
    [jumpIfAtLeast, 0, 1, x32Bit],
    [finish, 0, 0, enosys],
    ...rules,
    [finish, 0, 0, allow],
  ];
  // One buffer holds struct sock_fprog, followed by the instructions to which it points.
  const headerBytes = 16;
  const bytes = Buffer.from(new ArrayBuffer(headerBytes + 8 * program.length));
  for (const [index, [code, ifTrue, ifFalse, operand]] of program.entries()) {
    const at = headerBytes + 8 * index;
    bytes.writeUInt16LE(code, at);
    bytes.set([ifTrue, ifFalse], at + 2);
    bytes.writeUInt32LE(operand, at + 4);
  }
  bytes.writeUInt16LE(program.length, 0);
  bytes.writeBigUInt64LE(BigInt(ptr(bytes) + headerBytes), 8);
  const { prctl, syscall } = openCLibrary({
    prctl: { args: ['int', 'u64', 'u64', 'u64', 'u64'], returns: 'int' },
    syscall: { args: ['u64', 'u64', 'u64', 'ptr'], returns: 'int' },
  });
  return () => {
    prctl(setNoNewPrivileges, 1, 0, 0, 0);
    syscall(seccomp, setModeFilter, allThreads, bytes);
  };
}
