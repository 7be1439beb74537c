/** Builds the seccomp filter that supplements Landlock. Its rules fail with EACCES, as Landlock's do. */

import {
  allow,
  encode,
  failWith,
  firstArgumentOffset,
  type Instruction,
  killProcess,
  loadWord,
  maskWord,
  returnValue,
  skipUnlessEqual,
  systemCallOffset,
} from '../bubblewrap/bpf.ts';
import type { SeccompArchitecture } from '../bubblewrap/seccomp.ts';

const numbers = {
  x64: {
    ioctl: 16,
    socket: 41,
    connect: 42,
    sendto: 44,
    sendmsg: 46,
    listen: 50,
    socketpair: 53,
    truncate: 76,
    sendmmsg: 307,
    seccomp: 317,
  },
  arm64: {
    ioctl: 29,
    socket: 198,
    connect: 203,
    sendto: 206,
    sendmsg: 211,
    listen: 201,
    socketpair: 199,
    truncate: 45,
    sendmmsg: 269,
    seccomp: 277,
  },
};

// From linux/socket.h, linux/net.h, linux/in.h, linux/netlink.h, linux/seccomp.h and asm-generic/ioctls.h.
const AF_UNIX = 1;
const AF_INET = 2;
const AF_INET6 = 10;
const AF_NETLINK = 16;
const SOCK_STREAM = 1;
const SOCK_SEQPACKET = 5;
const SOCK_TYPE_MASK = 0xf;
const SOCK_CLOEXEC = 0o200_0000;
const IPPROTO_TCP = 6;
const NETLINK_ROUTE = 0;
const MSG_FASTOPEN = 0x2000_0000;
const SECCOMP_FILTER_FLAG_NEW_LISTENER = 8;
const TIOCGPTPEER = 0x5441;
const notify = 0x7fc0_0000;
const deny = failWith(13);

interface FilterOptions {
  /** Whether `supervisor.ts` performs `listen`, `connect` and TIOCGPTPEER. */
  readonly isSupervised: boolean;
  /** Whether this version of Landlock restricts the Unix sockets that a command can reach. */
  readonly coversUnixSockets: boolean;
  /** Whether it restricts truncate(2), which takes a path. */
  readonly coversTruncate: boolean;
  readonly isOffline: boolean;
}

/** Holds if the argument, after an optional mask, has the value. */
type Condition = readonly [argument: number, value: number, mask?: number];
type Rule = readonly [call: keyof typeof numbers.x64, verdict: number, ...conditions: Condition[]];

/** The first rule whose conditions all hold decides. Without one, the call is allowed. */
export function landlockFilter(
  architecture: SeccompArchitecture,
  options: FilterOptions,
): Uint8Array {
  const { isSupervised, coversTruncate } = options;
  const supervised: readonly Rule[] = [
    ['connect', notify],
    ['listen', notify],
    ['ioctl', notify, [1, TIOCGPTPEER]],
    // After the supervisor's death, the command could otherwise approve its own calls.
    ['seccomp', deny, hasFlag(1, SECCOMP_FILTER_FLAG_NEW_LISTENER)],
  ];
  const rules: readonly Rule[] = [
    ['truncate', coversTruncate ? allow : deny],
    ...(isSupervised ? supervised : []),
    ...unixRules(options),
    ...(options.isOffline ? offlineRules(options) : []),
  ];
  // `seccompFilter` kills the calls of other architectures.
  const program = rules.flatMap(([call, verdict, ...conditions]) =>
    guarded(
      [loadWord(systemCallOffset)],
      numbers[architecture][call],
      conditions.reduceRight<readonly Instruction[]>(
        (body, [argument, value, mask = 0xffff_ffff]) =>
          guarded([loadWord(firstArgumentOffset + 8 * argument), maskWord(mask)], value, body),
        [returnValue(verdict)],
      ),
    ),
  );
  return encode([...program, returnValue(allow)]);
}

function guarded(load: readonly Instruction[], value: number, body: readonly Instruction[]) {
  return [...load, skipUnlessEqual(value, body.length), ...body];
}

const hasFlag = (argument: number, flag: number): Condition => [argument, flag, flag];
const hasType = (type: number): Condition => [1, type, SOCK_TYPE_MASK];

function unixRules({ isSupervised, coversUnixSockets, isOffline }: FilterOptions): readonly Rule[] {
  const isUnix: Condition = [0, AF_UNIX];
  if (coversUnixSockets) return [['socket', allow, isUnix]];
  // A datagram socket can send to any path without a connection.
  const connectedOnly = (call: Rule[0]): readonly Rule[] => [
    [call, allow, isUnix, hasType(SOCK_STREAM)],
    [call, allow, isUnix, hasType(SOCK_SEQPACKET)],
    [call, deny, isUnix],
  ];
  const pairs = connectedOnly('socketpair');
  if (isSupervised) return [...pairs, ...connectedOnly('socket')];
  // CUDA only listens. A failed connection also ends a data loader, which a failed listener would not.
  if (isOffline) return [...pairs, ...connectedOnly('socket'), ['connect', deny]];
  return [
    ...pairs,
    // Python's multiprocessing creates this kind in a background thread, and hangs if that fails. The C
    // library, which continues without its sockets, passes other flags.
    ['socket', killProcess, isUnix, [1, SOCK_STREAM | SOCK_CLOEXEC]],
    ['socket', deny, isUnix],
  ];
}

function offlineRules({ isSupervised }: FilterOptions): readonly Rule[] {
  const tcp = [AF_INET, AF_INET6].flatMap((family) =>
    [0, IPPROTO_TCP].map(
      (protocol): Rule => ['socket', allow, [0, family], hasType(SOCK_STREAM), [2, protocol]],
    ),
  );
  return [
    ...(isSupervised ? tcp : []),
    // For the list of interfaces, which /proc shows too.
    ['socket', allow, [0, AF_NETLINK], [2, NETLINK_ROUTE]],
    ['socket', deny],
    // TCP Fast Open connects without connect(2).
    ['sendto', deny, hasFlag(3, MSG_FASTOPEN)],
    ['sendmsg', deny, hasFlag(2, MSG_FASTOPEN)],
    ['sendmmsg', deny, hasFlag(3, MSG_FASTOPEN)],
  ];
}
