/** The seccomp profile of containers that can write to a shared host directory. */
import {
  containerArchitectures,
  creationFlags,
  modeSyscalls,
  setuidBits,
} from '../runtimes/bubblewrap/seccomp.ts';

/**
 * The system calls of Linux 6.1, apart from `deniedSyscalls`, `modeSyscalls` and obsolete ones. A profile
 * replaces the engine's own, and it must be an allowlist: libseccomp ignores a rule for a call that it does
 * not know, such as fchmodat2.
 */
const allowed = `
accept accept4 access alarm arch_prctl bind brk capget capset chdir chown chroot clock_getres
clock_gettime clock_nanosleep close close_range connect copy_file_range dup dup2 dup3 epoll_create
epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 epoll_wait eventfd eventfd2 execve execveat exit
exit_group faccessat faccessat2 fadvise64 fallocate fanotify_mark fchdir fchown fchownat fcntl
fdatasync fgetxattr flistxattr flock fork fremovexattr fsetxattr fstat fstatfs fsync ftruncate
futex futex_waitv futimesat get_robust_list get_thread_area getcpu getcwd getdents getdents64
getegid geteuid getgid getgroups getitimer getpeername getpgid getpgrp getpid getppid getpriority
getrandom getresgid getresuid getrlimit getrusage getsid getsockname getsockopt gettid
gettimeofday getuid getxattr inotify_add_watch inotify_init inotify_init1 inotify_rm_watch
io_cancel io_destroy io_getevents io_pgetevents io_setup io_submit ioctl ioprio_get ioprio_set
kill landlock_add_rule landlock_create_ruleset landlock_restrict_self lchown lgetxattr link linkat
listen listxattr llistxattr lremovexattr lseek lsetxattr lstat madvise membarrier memfd_create
memfd_secret mincore mkdir mkdirat mlock mlock2 mlockall mmap mprotect mq_getsetattr mq_notify
mq_open mq_timedreceive mq_timedsend mq_unlink mremap msgctl msgget msgrcv msgsnd msync munlock
munlockall munmap nanosleep newfstatat pause pidfd_open pidfd_send_signal pipe pipe2 pkey_alloc
pkey_free pkey_mprotect poll ppoll prctl pread64 preadv preadv2 prlimit64 process_mrelease
process_vm_readv process_vm_writev pselect6 ptrace pwrite64 pwritev pwritev2 read readahead
readlink readlinkat readv recvfrom recvmmsg recvmsg remap_file_pages removexattr rename renameat
renameat2 restart_syscall rmdir rseq rt_sigaction rt_sigpending rt_sigprocmask rt_sigqueueinfo
rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_tgsigqueueinfo sched_get_priority_max
sched_get_priority_min sched_getaffinity sched_getattr sched_getparam sched_getscheduler
sched_rr_get_interval sched_setaffinity sched_setattr sched_setparam sched_setscheduler
sched_yield seccomp select semctl semget semop semtimedop sendfile sendmmsg sendmsg sendto
set_robust_list set_thread_area set_tid_address setfsgid setfsuid setgid setgroups setitimer
setpgid setpriority setregid setresgid setresuid setreuid setrlimit setsid setsockopt setuid
setxattr shmat shmctl shmdt shmget shutdown sigaltstack signalfd signalfd4 socket socketpair
splice stat statfs statx symlink symlinkat sync sync_file_range syncfs sysinfo tee tgkill time
timer_create timer_delete timer_getoverrun timer_gettime timer_settime timerfd_create
timerfd_gettime timerfd_settime times tkill truncate umask uname unlink unlinkat utime utimensat
utimes vfork vmsplice wait4 waitid write writev
adjtimex clock_adjtime`;

/** The variants of those calls on 32-bit x86 and ARM. */
const allowed32Bit = `
_llseek _newselect arm_fadvise64_64 arm_sync_file_range cacheflush chown32 clock_adjtime64
clock_getres_time64 clock_gettime64 clock_nanosleep_time64 fadvise64_64 fchown32 fcntl64 fstat64
fstatat64 fstatfs64 ftruncate64 futex_time64 getegid32 geteuid32 getgid32 getgroups32 getresgid32
getresuid32 getuid32 io_pgetevents_time64 ipc lchown32 lstat64 mmap2 mq_timedreceive_time64
mq_timedsend_time64 ppoll_time64 pselect6_time64 recv recvmmsg_time64 rt_sigtimedwait_time64
sched_rr_get_interval_time64 semtimedop_time64 send sendfile64 set_tls setfsgid32 setfsuid32
setgid32 setgroups32 setregid32 setresgid32 setresuid32 setreuid32 setuid32 sigprocmask sigreturn
socketcall stat64 statfs64 timer_gettime64 timer_settime64 timerfd_gettime64 timerfd_settime64
truncate64 ugetrlimit utimensat_time64 waitpid`;

const EPERM = 1;
const ENOSYS = 38;
/** The CLONE_NEW* flags of clone(2). */
const namespaceFlags = 0x7e02_0000;

const masked = (index: number, mask: number, expected: number) => [
  { index, value: mask, valueTwo: expected, op: 'SCMP_CMP_MASKED_EQ' },
];

/** Returns a profile in the format of Docker, Podman and runc, which forbids setuid and setgid bits. */
export function setuidProfile() {
  const action = 'SCMP_ACT_ALLOW';
  const modeRules = Object.entries(modeSyscalls).flatMap(([name, { mode, flags }]) => {
    const names = [name];
    const denials = Object.values(setuidBits).map((bit) => {
      return { names, action: 'SCMP_ACT_ERRNO', errnoRet: EPERM, args: masked(mode, bit, bit) };
    });
    return [
      { names, action, args: masked(mode, setuidBits.user | setuidBits.group, 0) },
      ...(flags === undefined
        ? denials
        : [{ names, action, args: masked(flags, creationFlags, 0) }]),
    ];
  });
  return {
    defaultAction: 'SCMP_ACT_ERRNO',
    defaultErrnoRet: ENOSYS,
    architectures: containerArchitectures,
    syscalls: [
      { names: (allowed + allowed32Bit).trim().split(/\s+/), action },
      { names: ['clone'], action, args: masked(0, namespaceFlags, 0) },
      { names: ['clone3'], action: 'SCMP_ACT_ERRNO', errnoRet: ENOSYS },
      ...modeRules,
    ],
  };
}

/** With these, a container could keep the setuid bit of a file that it changes, or set file capabilities. */
export const setuidCapabilities = ['FSETID', 'SETFCAP'] as const;
