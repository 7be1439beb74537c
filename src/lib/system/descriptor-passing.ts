/**
 * Passes file descriptors over Unix stream sockets (SCM_RIGHTS, see unix(7)), which the runtime cannot do.
 * A message is one byte with at most one descriptor. No function blocks, and descriptors are
 * non-blocking by default, and close on exec.
 */
import { ptr } from 'bun:ffi';
import { chownSync, closeSync, fchmodSync } from 'node:fs';
import { MusterError } from '../errors.ts';
import { openCLibrary } from './libc.ts';

/** Linux constants for x64 and arm64, which are both little-endian. */
const linux = {
  AF_UNIX: 1,
  SOCK_STREAM: 1,
  SOCK_NONBLOCK: 0o4000,
  SOCK_CLOEXEC: 0o2000000,
  SOL_SOCKET: 1,
  SOMAXCONN: 4096,
  SCM_RIGHTS: 1,
  MSG_DONTWAIT: 0x40,
  MSG_NOSIGNAL: 0x4000,
  MSG_CMSG_CLOEXEC: 0x4000_0000,
} as const;
const streamType = linux.SOCK_STREAM | linux.SOCK_NONBLOCK | linux.SOCK_CLOEXEC;

const openLibc = () =>
  openCLibrary({
    socket: { args: ['int', 'int', 'int'], returns: 'int' },
    socketpair: { args: ['int', 'int', 'int', 'ptr'], returns: 'int' },
    connect: { args: ['int', 'ptr', 'int'], returns: 'int' },
    bind: { args: ['int', 'ptr', 'int'], returns: 'int' },
    listen: { args: ['int', 'int'], returns: 'int' },
    accept4: { args: ['int', 'ptr', 'ptr', 'int'], returns: 'int' },
    // These return `ssize_t`, which is -1, 0 or 1 here.
    sendmsg: { args: ['int', 'ptr', 'int'], returns: 'int' },
    recvmsg: { args: ['int', 'ptr', 'int'], returns: 'int' },
  });
let libc: ReturnType<typeof openLibc> | undefined;

export interface DescriptorMessage {
  readonly byte: number;
  /**
   * The passed descriptor, which the receiver must close. Absent if none was sent, or if the
   * receiver has reached its limit of open files.
   */
  readonly fd?: number;
}

/** Offsets of `struct msghdr` (0), `struct iovec`, `struct cmsghdr` and the data in `message`. */
const offsets = { iovec: 56, cmsghdr: 72, fd: 88, byte: 96 } as const;
/** CMSG_LEN(sizeof(int)). A control buffer of this size has no room for a second descriptor. */
const controlBytes = 20;
/** All structures share one buffer that is never collected, so the pointers between them stay valid. */
const message = Buffer.from(new ArrayBuffer(104));

function resetMessage(hasControl: boolean): void {
  const address = (offset: number) => BigInt(ptr(message) + offset);
  message.fill(0);
  message.writeBigUInt64LE(address(offsets.iovec), 16); // msg_iov
  message.writeBigUInt64LE(1n, 24); // msg_iovlen
  message.writeBigUInt64LE(address(offsets.byte), offsets.iovec); // iov_base
  message.writeBigUInt64LE(1n, offsets.iovec + 8); // iov_len
  if (!hasControl) return;
  message.writeBigUInt64LE(address(offsets.cmsghdr), 32); // msg_control
  message.writeUInt32LE(controlBytes, 40); // msg_controllen
}

/**
 * Sends a message. Returns false if the peer is gone or the socket's buffer is full. The caller
 * still owns `fd`.
 */
export function sendMessage(socket: number, { byte, fd }: DescriptorMessage): boolean {
  libc ??= openLibc();
  resetMessage(fd !== undefined);
  message.writeUInt8(byte, offsets.byte);
  if (fd !== undefined) {
    message.writeUInt32LE(controlBytes, offsets.cmsghdr); // cmsg_len
    message.writeInt32LE(linux.SOL_SOCKET, offsets.cmsghdr + 8); // cmsg_level
    message.writeInt32LE(linux.SCM_RIGHTS, offsets.cmsghdr + 12); // cmsg_type
    message.writeInt32LE(fd, offsets.fd);
  }
  return libc.sendmsg(socket, message, linux.MSG_DONTWAIT | linux.MSG_NOSIGNAL) === 1;
}

/** Returns the next message, 'closed' if the peer is gone, or undefined if none can be read now. */
export function receiveMessage(socket: number): DescriptorMessage | 'closed' | undefined {
  libc ??= openLibc();
  resetMessage(true);
  const length = libc.recvmsg(socket, message, linux.MSG_DONTWAIT | linux.MSG_CMSG_CLOEXEC);
  if (length < 0) return undefined;
  if (length === 0) return 'closed';
  const byte = message.readUInt8(offsets.byte);
  const hasDescriptor =
    message.readUInt32LE(offsets.cmsghdr) === controlBytes &&
    message.readInt32LE(offsets.cmsghdr + 8) === linux.SOL_SOCKET &&
    message.readInt32LE(offsets.cmsghdr + 12) === linux.SCM_RIGHTS;
  return hasDescriptor ? { byte, fd: message.readInt32LE(offsets.fd) } : { byte };
}

/** Returns a connected socket that the runtime does not read from, or undefined on failure. */
export function connectUnixSocket(path: string): number | undefined {
  const { connect } = (libc ??= openLibc());
  return openUnixSocket(path, (fd, address) => connect(fd, address, address.length) === 0);
}

/** Returns a listening socket to which only one user can connect, or undefined on failure. */
export function listenUnixSocket(path: string, uid?: number): number | undefined {
  const { bind, listen } = (libc ??= openLibc());
  return openUnixSocket(path, (fd, address) => {
    // Set the mode before `bind`. On Linux, the socket file that `bind` creates gets this mode.
    fchmodSync(fd, 0o600);
    if (bind(fd, address, address.length) !== 0) return false;
    if (uid !== undefined) chownSync(path, uid, uid);
    return listen(fd, linux.SOMAXCONN) === 0;
  });
}

/** Returns the next waiting connection of a listening socket, or undefined if there is none. */
export function acceptUnixSocket(listener: number): number | undefined {
  libc ??= openLibc();
  const fd = libc.accept4(listener, null, null, linux.SOCK_NONBLOCK | linux.SOCK_CLOEXEC);
  return fd < 0 ? undefined : fd;
}

function openUnixSocket(
  path: string,
  setUp: (fd: number, address: Buffer) => boolean,
): number | undefined {
  libc ??= openLibc();
  // `struct sockaddr_un`, whose last byte stays NUL.
  const address = Buffer.alloc(110);
  address.writeUInt16LE(linux.AF_UNIX);
  if (address.write(path, 2, 107) !== Buffer.byteLength(path)) return undefined;
  const fd = libc.socket(linux.AF_UNIX, streamType, 0);
  if (fd < 0) return undefined;
  let isSetUp = false;
  try {
    isSetUp = setUp(fd, address);
  } finally {
    if (!isSetUp) closeSync(fd);
  }
  return isSetUp ? fd : undefined;
}

/** Returns two connected sockets, or undefined if this process has no free descriptors. */
export function createSocketPair(): readonly [number, number] | undefined {
  libc ??= openLibc();
  const fds = new Int32Array(2);
  if (libc.socketpair(linux.AF_UNIX, streamType, 0, fds) !== 0) return undefined;
  const [first = -1, second = -1] = fds;
  return [first, second];
}

/** The error for a descriptor that could not be sent or received. */
export function tooManyFiles(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'cannot pass an open file to another process', {
    suggestion: 'raise the limit on open files (ulimit -n) of the node',
  });
}
