/**
 * The parent of a confined command. Neither Landlock nor a seccomp filter can limit a command to its own
 * sockets and terminals, so the kernel passes `listen`, `connect` and TIOCGPTPEER to this process, which
 * performs them; see seccomp_unotify(2). It never lets the kernel continue such a call, because another
 * thread could change the arguments in between.
 *
 * The supervisor must be an ancestor of every process that it serves, because Yama lets only those read a
 * process's memory and descriptors. If it dies, the command is killed, and the calls of the remaining
 * processes fail.
 */

import { ptr } from 'bun:ffi';
import * as fs from 'node:fs';
import { constants } from 'node:os';
import { subprocessArguments } from '../../../lib/subprocess.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { type OwnSockets, optionOf, socketOptions } from './confined-sockets.ts';
import { call, libc, mustCall, numberOf, ownEnvironment, wordArray } from './system-calls.ts';

const { EACCES, EAGAIN, EALREADY, EFAULT, EINPROGRESS, EINVAL } = constants.errno;
const { SIGKILL } = constants.signals;

/** The helper's first argument in the supervised child. The second is the descriptor of its channel. */
export const supervisedFlag = '--supervised';

// From linux/seccomp.h, linux/prctl.h and the generic headers of both architectures.
const notifications = { receive: 0xc050_2100, send: 0xc018_2101, isValid: 0x4008_2102 };
const SECCOMP_IOCTL_NOTIF_ADDFD = 0x4018_2103;
const PR_SET_PDEATHSIG = 1;
const PR_SET_CHILD_SUBREAPER = 36;
const AF_UNIX = 1;
const SOCK_STREAM = 1;
const F_SETFD = 2;
const F_GETFL = 3;
const F_SETFL = 4;
const FD_CLOEXEC = 1;
const O_CLOEXEC = 0o200_0000;
const TIOCGPTPEER = 0x5441;
const POLLIN = 1;
const POLLOUT = 4;
const WNOHANG = 1;
const SIG_IGN = 1;
/** Makes the kernel run the caller's signal handler, and then repeat the call or fail it with EINTR. */
const ERESTARTSYS = 512;
/** The size of `struct sockaddr_storage`. */
const addressBytesMax = 128;

/** The command gets these signals itself, and needs the supervisor while it handles them. */
const ignoredSignals = (
  ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGALRM', 'SIGTERM', 'SIGTSTP'] as const
).map((name) => constants.signals[name]);

/** How often a waiting `connect` is checked, and how often orphans are reaped otherwise. */
const pollMs = { waiting: 10, idle: 1000 };

const clock = createSystemClock();

/** A suspended system call. */
interface Request {
  readonly id: bigint;
  readonly thread: number;
  readonly number: number;
  readonly args: BigUint64Array;
  /** A duplicate of the descriptor in the first argument. */
  readonly file: number;
}

/** Returns the result of a call, or undefined while the call would still block. */
type Outcome = () => number | undefined;

/**
 * Starts the helper again as a child with these arguments, and serves it until it exits.
 * @returns The command's exit status as a shell reports it. Undefined if this machine permits no supervisor,
 *   as under Docker's default seccomp profile; the command has not started then.
 */
export function supervise(args: readonly string[], sockets: OwnSockets): number | undefined {
  const pair = new Int32Array(2);
  mustCall('socketpair', AF_UNIX, SOCK_STREAM, 0, pair);
  const [channel = 0, theirs = 0] = pair;
  mustCall('fcntl', channel, F_SETFD, FD_CLOEXEC);
  const helper = [process.execPath, ...subprocessArguments('__confine', import.meta.url)];
  const argv = wordArray([...helper, supervisedFlag, String(theirs), ...args]);
  const started = new Int32Array(1);
  if (libc().posix_spawn(started, argv.readBigUInt64LE(), 0, 0, argv, ownEnvironment()) !== 0)
    throw new Error('the helper cannot start a process');
  const [pid = 0] = started;
  fs.closeSync(theirs);

  const offer = new BigUint64Array(2);
  const isOffered = fs.readSync(channel, offer) === offer.byteLength;
  const [number = 0n, address = 0n] = offer;
  const listener = isOffered && readMemory(pid, address, 1) ? duplicate(pid, Number(number)) : -1;
  if (listener < 0) {
    fs.closeSync(channel);
    call('wait4', pid, 0, 0, 0);
    return undefined;
  }
  mustCall('prctl', PR_SET_CHILD_SUBREAPER, 1);
  for (const signal of ignoredSignals) libc().signal(signal, SIG_IGN);
  fs.writeSync(channel, '1');
  fs.closeSync(channel);
  return serve(listener, pid, sockets);
}

/** The child's side of `supervise`. Returns whether the supervisor has taken over the filter's listener. */
export function handOver(channel: number, listener: number): boolean {
  mustCall('prctl', PR_SET_PDEATHSIG, SIGKILL);
  const reply = new Uint8Array(new ArrayBuffer(1));
  fs.writeSync(channel, BigUint64Array.of(BigInt(listener), BigInt(ptr(reply))));
  const isTaken = fs.readSync(channel, reply) === 1;
  fs.closeSync(channel);
  fs.closeSync(listener);
  return isTaken;
}

function serve(listener: number, command: number, sockets: OwnSockets): number {
  const exit = mustCall('pidfd_open', command, 0);
  // Each entry holds a descriptor, so RLIMIT_NOFILE bounds the map. Further calls fail with EMFILE.
  const waiting = new Map<Request, Outcome>();
  const status = new Int32Array(1);
  for (;;) {
    const timeoutMs = waiting.size > 0 ? pollMs.waiting : pollMs.idle;
    const readable = [listener, exit].map((fd) => [fd, POLLIN] as const);
    const [events = 0] = poll(readable, timeoutMs);
    for (let pid = 1; pid > 0;) {
      pid = call('wait4', -1, status, WNOHANG, 0);
      const [code = 0] = status;
      if (pid === command) return code & 0x7f ? 128 + (code & 0x7f) : code >> 8;
    }
    const request = events & POLLIN ? receive(listener) : undefined;
    if (request) waiting.set(request, begin(listener, request, sockets));
    for (const [one, outcome] of waiting) {
      const result = isWaiting(listener, one) ? outcome() : -ERESTARTSYS;
      if (result === undefined && !hasPendingSignal(one.thread)) continue;
      waiting.delete(one);
      // The command may close its socket as soon as it has the response, and expects that to take effect.
      if (one.file >= 0) fs.closeSync(one.file);
      respond(listener, one, result ?? -ERESTARTSYS);
    }
  }
}

function receive(listener: number): Request | undefined {
  // struct seccomp_notif
  const notification = new BigUint64Array(10);
  if (call('ioctl', listener, notifications.receive, notification) < 0) return undefined;
  const [id = 0n, thread = 0, number = 0] = [notification[0], ...int32s(notification.subarray(1))];
  const args = notification.subarray(4);
  const [fd = -1] = int32s(args);
  const pid = Number(/^Tgid:\s*(\d+)/m.exec(statusOf(thread))?.[1] ?? 0);
  return { id, thread, number, args, file: duplicate(pid, fd) };
}

function respond(listener: number, { id }: Request, result: number): void {
  // struct seccomp_notif_resp. The error is in the lower half of its third word.
  const error = BigInt(Math.min(result, 0) >>> 0);
  const response = BigUint64Array.of(id, BigInt(Math.max(result, 0)), error);
  call('ioctl', listener, notifications.send, response);
}

/** Also proves that the thread's ID has not been reused since the request. */
const isWaiting = (listener: number, { id }: Request): boolean =>
  call('ioctl', listener, notifications.isValid, BigUint64Array.of(id)) === 0;

function begin(listener: number, request: Request, sockets: OwnSockets): Outcome {
  const { number, args, file, thread } = request;
  const [, second = 0, third = 0] = int32s(args);
  if (file < 0) return () => file;
  if (number === numberOf('listen')) return () => sockets.listen(file, second);
  if (number === numberOf('ioctl')) return () => openTerminal(listener, request, third);
  if (third <= 0 || third > addressBytesMax) return () => -EINVAL;
  const address = readMemory(thread, args[1] ?? 0n, third);
  if (address === undefined) return () => -EFAULT;
  return connecting(file, address, () => sockets.connect(file, address, thread));
}

/** Connects without blocking this process, and emulates the wait of a blocking socket. */
function connecting(socket: number, address: Buffer, connect: () => number): Outcome {
  const flags = call('fcntl', socket, F_GETFL);
  const withoutBlocking = (action: () => number) => {
    call('fcntl', socket, F_SETFL, flags | fs.constants.O_NONBLOCK);
    const result = action();
    call('fcntl', socket, F_SETFL, flags);
    return result;
  };
  if (flags & fs.constants.O_NONBLOCK) return () => withoutBlocking(connect);
  const [seconds = 0, , microseconds = 0] = optionOf(socket, socketOptions.sendTimeout);
  const deadline = clock.now() + (seconds * 1000 + microseconds / 1000 || Infinity);
  // EAGAIN stands for the full backlog of a Unix socket, which needs another attempt.
  let result = -EAGAIN;
  return () => {
    if (result === -EAGAIN) result = withoutBlocking(connect);
    // EALREADY means that an interrupted call has begun this connection.
    const isConnecting = result === -EINPROGRESS || result === -EALREADY;
    // A second call returns the result, and resets the socket after a failure.
    if (isConnecting && poll([[socket, POLLOUT]], 0)[0] !== 0)
      return withoutBlocking(() => call('connect', socket, address, address.length));
    const isPending = isConnecting || result === -EAGAIN;
    return isPending && clock.now() < deadline ? undefined : result;
  };
}

/** Opens the other end of a pseudo-terminal. Landlock denies /dev/pts, which has the user's terminals too. */
function openTerminal(listener: number, { id, file }: Request, flags: number): number {
  const terminal = call('ioctl', file, TIOCGPTPEER, flags | fs.constants.O_NOCTTY);
  if (terminal < 0) return terminal;
  // struct seccomp_notif_addfd
  const addition = new BigUint64Array([
    id,
    BigInt(terminal) << 32n,
    BigInt(flags & O_CLOEXEC) << 32n,
  ]);
  const result = call('ioctl', listener, SECCOMP_IOCTL_NOTIF_ADDFD, addition);
  fs.closeSync(terminal);
  return result;
}

/** Returns a duplicate of another process's descriptor, or a negated errno. */
function duplicate(pid: number, fd: number): number {
  const handle = call('pidfd_open', pid, 0);
  if (handle < 0) return -EACCES;
  const result = call('pidfd_getfd', handle, fd, 0);
  fs.closeSync(handle);
  return result;
}

function readMemory(thread: number, address: bigint, sizeBytes: number): Buffer | undefined {
  const bytes = Buffer.from(new ArrayBuffer(sizeBytes));
  const range = (start: bigint) => BigUint64Array.of(start, BigInt(sizeBytes));
  const local = range(BigInt(ptr(bytes)));
  const count = call('process_vm_readv', thread, local, 1, range(address), 1, 0);
  return count === sizeBytes ? bytes : undefined;
}

/** Returns the events of each descriptor. */
function poll(wanted: readonly (readonly [fd: number, events: number])[], timeoutMs: number) {
  const entries = Int32Array.from(wanted.flat());
  const timeout = [Math.floor(timeoutMs / 1000), (timeoutMs % 1000) * 1e6].map(BigInt);
  call('ppoll', entries, wanted.length, BigInt64Array.from(timeout), 0, 0);
  return wanted.map((_, index) => (entries[2 * index + 1] ?? 0) >> 16);
}

/**
 * Whether the thread has a signal to handle. Only fatal signals interrupt a request that has been received.
 * The kernel gives a signal for the whole process to its main thread, unless that blocks it.
 */
function hasPendingSignal(thread: number): boolean {
  const status = statusOf(thread);
  const mask = (name: string) => BigInt(`0x${status.match(`\n${name}:\\s*(\\w+)`)?.[1] ?? 0}`);
  const shared = status.includes(`\nTgid:\t${thread}\n`) ? mask('ShdPnd') : 0n;
  return ((mask('SigPnd') | shared) & ~mask('SigBlk')) !== 0n;
}

function statusOf(thread: number): string {
  try {
    return fs.readFileSync(`/proc/${thread}/status`, 'latin1');
  } catch {
    return '';
  }
}

/** The values of 64-bit words as C's `int`. */
const int32s = (words: BigUint64Array): number[] =>
  Array.from(words, (word) => Number(BigInt.asIntN(32, word)));
