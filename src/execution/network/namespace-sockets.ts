/** Creates sockets in the network namespaces of other processes. */
import { closeSync, constants, fchownSync, openSync, writeSync } from 'node:fs';
import type { Protocol } from '../../domain/runtimes/network-mode.ts';
import { MusterError } from '../../lib/errors.ts';
import { ipToBytes } from '../../lib/ip-address.ts';
import { openCLibrary } from '../../lib/system/libc.ts';
import { readProcessStat } from '../../lib/system/process-table.ts';
import { clientMark, localRouteRequest } from './model.ts';

const newNetwork = 0x4000_0000;
/** SOCK_STREAM or SOCK_DGRAM, with SOCK_NONBLOCK and SOCK_CLOEXEC. */
const socketTypes = { tcp: 1 | 0o4000 | 0o2000000, udp: 2 | 0o4000 | 0o2000000 } as const;
const tun = {
  TUNSETIFF: 0x4004_54ca,
  IFF_TUN: 1,
  IFF_MULTI_QUEUE: 0x100,
  IFF_NO_PI: 0x1000,
} as const;
const pollReadable = 1;
const pollWritable = 4;
const pollFailed = 8 | 16;
const linux = {
  SOL_SOCKET: 1,
  SO_REUSEADDR: 2,
  SO_REUSEPORT: 15,
  SOMAXCONN: 4096,
  SO_MARK: 36,
  SOL_IP: 0,
  IP_TRANSPARENT: 19,
  IP_FREEBIND: 15,
  AF_INET: 2,
  AF_NETLINK: 16,
  NETLINK_ROUTE: 0,
} as const;

/**
 * Loads the libc functions. They are plain system calls with fixed-size arguments, so calling them
 * through FFI cannot crash the process.
 */
const openLibc = () =>
  openCLibrary({
    setns: { args: ['int', 'int'], returns: 'int' },
    socket: { args: ['int', 'int', 'int'], returns: 'int' },
    connect: { args: ['int', 'ptr', 'int'], returns: 'int' },
    setsockopt: { args: ['int', 'int', 'int', 'ptr', 'int'], returns: 'int' },
    bind: { args: ['int', 'ptr', 'int'], returns: 'int' },
    getsockname: { args: ['int', 'ptr', 'ptr'], returns: 'int' },
    listen: { args: ['int', 'int'], returns: 'int' },
    ioctl: { args: ['int', 'u64', 'ptr'], returns: 'int' },
    poll: { args: ['ptr', 'u64', 'int'], returns: 'int' },
  });
let libc: ReturnType<typeof openLibc> | undefined;
let hostNetwork: number | undefined;

/**
 * Runs `work` in a process's network namespace. A socket stays in the namespace where it was
 * created, so the thread switches only for this synchronous call. Undefined if the process has
 * exited.
 */
export function within<Result>(
  pid: number,
  startTicks: number,
  work: () => Result,
): Result | undefined {
  let network: number;
  try {
    network = openSync(`/proc/${pid}/ns/net`, 'r');
  } catch {
    // The process has just exited.
    return undefined;
  }
  libc ??= openLibc();
  hostNetwork ??= openSync('/proc/self/ns/net', 'r');
  try {
    // Check the start time, because the pid may now belong to another process.
    if (readProcessStat(pid)?.startTicks !== startTicks) return undefined;
    if (libc.setns(network, newNetwork) !== 0) {
      throw new MusterError('UNAVAILABLE', 'cannot enter the network namespace of the service');
    }
    try {
      return work();
    } finally {
      // Abort if the switch back fails, or the whole process would keep using the attempt's
      // network.
      if (libc.setns(hostNetwork, newNetwork) !== 0) process.abort();
    }
  } finally {
    closeSync(network);
  }
}

/**
 * Connects without blocking. Undefined if nothing is listening.
 * @param prepare Configures the socket before it connects. Returns false on failure.
 */
export function socketTo(
  address: Uint8Array,
  protocol: Protocol = 'tcp',
  prepare?: (fd: number) => boolean,
): number | undefined {
  libc ??= openLibc();
  const { socket, connect, poll } = libc;
  const fd = socket(address[0] ?? 0, socketTypes[protocol], 0);
  if (fd < 0) return undefined;
  if (prepare?.(fd) === false) {
    closeSync(fd);
    return undefined;
  }
  const hasFailed = connect(fd, address, address.length) !== 0 && protocol === 'udp';
  // A loopback connection succeeds or fails immediately, unless the listen backlog is full.
  const pollFd = new Int16Array(4);
  new Int32Array(pollFd.buffer)[0] = fd;
  pollFd[2] = pollWritable;
  poll(pollFd, 1, 0);
  if (!hasFailed && ((pollFd[3] ?? 0) & pollFailed) === 0) return fd;
  closeSync(fd);
  return undefined;
}

/** Returns false if the socket cannot get this source address. */
export function bindSource(fd: number, source: Uint8Array): boolean {
  libc ??= openLibc();
  // Unlike IPv4, IPv6 does not accept a local route in place of an interface address.
  if (source[0] !== linux.AF_INET)
    libc.setsockopt(fd, linux.SOL_IP, linux.IP_FREEBIND, Int32Array.of(1), 4);
  return libc.bind(fd, source, source.length) === 0;
}

/**
 * Connects to `host`, an address of the current namespace, from an address that none of its interfaces
 * has. Undefined if nothing is listening, or if the route for the replies cannot be added.
 */
export function socketFrom(
  source: string,
  host: string,
  port: number,
  protocol: Protocol,
): number | undefined {
  const encode = host.includes(':') ? ipv6 : ipv4;
  const open = () =>
    socketTo(encode(port, host), protocol, (fd) => bindSource(fd, encode(0, source)));
  // Without the route, an IPv4 socket fails at once, but an IPv6 socket would wait for a reply.
  const fd = encode === ipv4 ? open() : undefined;
  if (fd !== undefined) return fd;
  libc ??= openLibc();
  const netlink = libc.socket(linux.AF_NETLINK, socketTypes.udp, linux.NETLINK_ROUTE);
  if (netlink < 0) return undefined;
  try {
    // The kernel handles the request before the call returns.
    writeSync(netlink, localRouteRequest(source, host));
  } finally {
    closeSync(netlink);
  }
  return open();
}

/**
 * Like `socketFrom`, but from the IPv4 address of a real host, which stays reachable. Undefined also if the
 * namespace lacks `clientRoutes`, or has that address itself.
 */
export function transparentSocket(
  client: string,
  host: string,
  port: number,
  protocol: Protocol,
): number | undefined {
  libc ??= openLibc();
  const { setsockopt, getsockname } = libc;
  const prepare = (fd: number, mark: number) =>
    setsockopt(fd, linux.SOL_SOCKET, linux.SO_MARK, Int32Array.of(mark), 4) === 0 &&
    setsockopt(fd, linux.SOL_IP, linux.IP_TRANSPARENT, Int32Array.of(1), 4) === 0;
  // Connecting a UDP socket sends nothing. With a local route, its source address equals its destination.
  const routeWith = (mark: number) => {
    const probe = socketTo(ipv4(port, client), 'udp', (fd) => prepare(fd, mark));
    if (probe === undefined) return undefined;
    const source = new Uint8Array(16);
    getsockname(probe, source, Int32Array.of(source.length));
    closeSync(probe);
    return source.subarray(4, 8).join('.');
  };
  // Unless replies start out from `host`, for example because of a VPN, they would not match the connection.
  if (client === host || routeWith(0) !== host || routeWith(clientMark) !== client)
    return undefined;
  return socketTo(
    ipv4(port, host),
    protocol,
    (fd) => prepare(fd, clientMark) && bindSource(fd, ipv4(0, client)),
  );
}

/** Listens with SO_REUSEPORT, so that a new gateway can take over. Undefined on failure. */
export function listenAt(
  address: Uint8Array,
  uid?: number,
  protocol: Protocol = 'tcp',
): number | undefined {
  libc ??= openLibc();
  const { socket, setsockopt, bind, listen } = libc;
  const fd = socket(address[0] ?? 0, socketTypes[protocol], 0);
  if (fd < 0) return undefined;
  const enable = (option: number) =>
    setsockopt(fd, linux.SOL_SOCKET, option, Int32Array.of(1), 4) === 0;
  let isListening = false;
  try {
    // Set the owner before `bind`, because SO_REUSEPORT lets only sockets with the same owner share
    // a port.
    if (uid !== undefined) fchownSync(fd, uid, uid);
    isListening =
      enable(linux.SO_REUSEADDR) &&
      enable(linux.SO_REUSEPORT) &&
      bind(fd, address, address.length) === 0 &&
      (protocol === 'udp' || listen(fd, linux.SOMAXCONN) === 0);
  } finally {
    if (!isListening) closeSync(fd);
  }
  return isListening ? fd : undefined;
}

/** Whether a connection waits in the backlog of a listening socket. */
export function hasConnection(listener: number): boolean {
  libc ??= openLibc();
  // A `struct pollfd`.
  return libc.poll(Int32Array.of(listener, pollReadable), 1, 0) === 1;
}

/** Encodes a `struct sockaddr_in`. */
export function ipv4(port: number, host: string): Uint8Array {
  const address = new Uint8Array(16);
  address.set([2, 0, port >> 8, port & 255, ...host.split('.').map(Number)]);
  return address;
}

/** Encodes a `struct sockaddr_in6`. */
export function ipv6(port: number, host = '::1'): Uint8Array {
  const address = new Uint8Array(28);
  address.set([10, 0, port >> 8, port & 255]);
  address.set(ipToBytes(host) ?? [], 8);
  return address;
}

/** Opens a queue of an existing multi-queue TUN device, for IP packets without a header. */
export function openTun(name: string): number | undefined {
  libc ??= openLibc();
  const fd = openSync('/dev/net/tun', constants.O_RDWR | constants.O_NONBLOCK);
  // A `struct ifreq`.
  const request = Buffer.alloc(40);
  request.write(name);
  request.writeUInt16LE(tun.IFF_TUN | tun.IFF_MULTI_QUEUE | tun.IFF_NO_PI, 16);
  if (libc.ioctl(fd, tun.TUNSETIFF, request) === 0) return fd;
  closeSync(fd);
  return undefined;
}
