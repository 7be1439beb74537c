/** Builds a container's seccomp profile, which denies the same system calls as a sandbox's filter. */
import { deniedSyscalls } from '../bubblewrap/seccomp.ts';

/** The system calls that a capability enables, as in Docker. */
const enabledBy: Readonly<Record<string, string>> = {
  SYS_CHROOT: 'chroot',
  SYS_ADMIN:
    'bpf fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie mount mount_setattr move_mount ' +
    'name_to_handle_at open_tree perf_event_open quotactl quotactl_fd setdomainname sethostname setns ' +
    'syslog umount2 unshare',
  SYS_TIME: 'adjtimex clock_adjtime clock_settime settimeofday',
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

const CLONE_NEWUSER = 0x1000_0000;
const ENOSYS = 38;

/** Returns `linux.seccomp` of the OCI configuration. */
export function seccompProfile(capabilities: readonly string[]) {
  const enabled = capabilities.flatMap((name) => enabledBy[name]?.split(' ') ?? []);
  const names = Object.keys(deniedSyscalls).filter((name) => !enabled.includes(name));
  const action = 'SCMP_ACT_ERRNO';
  const newUser = { value: CLONE_NEWUSER, valueTwo: CLONE_NEWUSER, op: 'SCMP_CMP_MASKED_EQ' };
  const userNamespaces = [
    { names: ['clone'], action, args: [{ index: 0, ...newUser }] },
    // A filter cannot read the flags of clone3. ENOSYS makes the C library use clone.
    { names: ['clone3'], action, errnoRet: ENOSYS },
  ];
  return {
    defaultAction: 'SCMP_ACT_ALLOW',
    syscalls: [{ names, action }, ...(capabilities.includes('SYS_ADMIN') ? [] : userNamespaces)],
  };
}
