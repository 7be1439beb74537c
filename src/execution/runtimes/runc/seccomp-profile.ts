/** Builds a container's seccomp profile, from the system calls that a sandbox's filter denies. */
import { containerArchitectures, deniedSyscalls } from '../bubblewrap/seccomp.ts';

/** The system calls that a capability enables, as in Docker. */
const enabledBy: Readonly<Record<string, string>> = {
  SYS_CHROOT: 'chroot',
  SYS_ADMIN:
    'bpf fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie mount mount_setattr move_mount ' +
    'name_to_handle_at open_tree perf_event_open quotactl quotactl_fd setdomainname sethostname setns ' +
    'syslog umount umount2 unshare',
  SYS_TIME: 'clock_settime clock_settime64 settimeofday stime',
  SYS_MODULE: 'delete_module finit_module init_module',
  SYS_BOOT: 'reboot',
  SYS_PACCT: 'acct',
  SYS_RAWIO: 'ioperm iopl',
  SYS_TTY_CONFIG: 'vhangup',
  DAC_READ_SEARCH: 'name_to_handle_at open_by_handle_at',
  SYSLOG: 'syslog',
  BPF: 'bpf',
  PERFMON: 'perf_event_open',
};

/** These also read the state of the clock. The kernel itself requires CAP_SYS_TIME for a change. */
const alwaysEnabled = ['adjtimex', 'clock_adjtime'];
/** The calls to deny that only 32-bit architectures have. */
const denied32Bit = ['clock_settime64', 'stime', 'umount', 'vm86', 'vm86old'];

const CLONE_NEWUSER = 0x1000_0000;
const ENOSYS = 38;

/** Returns `linux.seccomp` of the OCI configuration. */
export function seccompProfile(capabilities: readonly string[]) {
  const enabled = capabilities.flatMap((name) => enabledBy[name]?.split(' ') ?? []);
  const names = [...Object.keys(deniedSyscalls), ...denied32Bit].filter(
    (name) => !enabled.includes(name) && !alwaysEnabled.includes(name),
  );
  const action = 'SCMP_ACT_ERRNO';
  const newUser = { value: CLONE_NEWUSER, valueTwo: CLONE_NEWUSER, op: 'SCMP_CMP_MASKED_EQ' };
  const userNamespaces = [
    { names: ['clone'], action, args: [{ index: 0, ...newUser }] },
    // A filter cannot read the flags of clone3. ENOSYS makes the C library use clone.
    { names: ['clone3'], action, errnoRet: ENOSYS },
  ];
  return {
    defaultAction: 'SCMP_ACT_ALLOW',
    architectures: containerArchitectures,
    syscalls: [{ names, action }, ...(capabilities.includes('SYS_ADMIN') ? [] : userNamespaces)],
  };
}
