/** Hands listening ports over to a new process with SO_REUSEPORT, without dropping connections. */
import { ptr } from 'bun:ffi';
import { readdirSync } from 'node:fs';
import { type AddressInfo, BlockList, type Server } from 'node:net';
import { MusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { openCLibrary } from '../system/libc.ts';

/** Time allowed for TCP handshakes in progress: the initial retransmission timeout (RFC 6298). */
const handshakeMs = 1000;

/** Linux constants for x64 and arm64, which are both little-endian. */
const linux = {
  AF_INET: 2,
  AF_INET6: 10,
  SOL_SOCKET: 1,
  SO_ACCEPTCONN: 30,
  SO_ATTACH_REUSEPORT_CBPF: 51,
  BPF_RET_K: 6n,
} as const;

const openLibc = () =>
  openCLibrary({
    getsockname: { args: ['int', 'ptr', 'ptr'], returns: 'int' },
    getsockopt: { args: ['int', 'int', 'int', 'ptr', 'ptr'], returns: 'int' },
    setsockopt: { args: ['int', 'int', 'int', 'ptr', 'int'], returns: 'int' },
  });
type Libc = ReturnType<typeof openLibc>;
let loadedLibc: Libc | undefined;

/**
 * Makes the kernel route new connections to the second listener on each port, if there is one.
 * Resolves when the old listeners can be closed; closing earlier would reset their queued
 * connections. If a port cannot be handed over, the others still are, and the promise rejects with
 * UNAVAILABLE after the same delay.
 *
 * @param servers The old listeners. They and their successors must have been opened with `reusePort`.
 */
export async function handOverPorts(clock: Clock, servers: readonly Server[]): Promise<void> {
  const libc = (loadedLibc ??= openLibc());
  // The runtime does not expose a server's descriptor, so it is identified by its bound address.
  const descriptors = readdirSync('/proc/self/fd').map(Number);
  const listening = descriptors.filter((fd) => isListening(libc, fd));
  const problems: string[] = [];
  for (const address of distinctAddresses(servers)) {
    // Several sockets may match, because listeners in different network namespaces can have the
    // same address.
    const sockets = listening.filter((fd) => isBoundTo(libc, fd, address));
    const failed = sockets.filter((fd) => !routeToSuccessor(libc, fd));
    if (sockets.length === 0) problems.push(`port ${address.port}: no listening socket was found`);
    if (failed.length > 0) {
      problems.push(`port ${address.port}: setsockopt(SO_ATTACH_REUSEPORT_CBPF) failed`);
    }
  }
  await new Promise<void>((resolve) => void clock.after(handshakeMs, resolve));
  if (problems.length > 0) {
    throw new MusterError('UNAVAILABLE', `cannot hand over ${problems.join('; ')}`);
  }
}

function distinctAddresses(servers: readonly Server[]): Iterable<AddressInfo> {
  const addresses = new Map<string, AddressInfo>();
  for (const server of servers) {
    const bound = server.address();
    if (bound && typeof bound === 'object') addresses.set(`${bound.address} ${bound.port}`, bound);
  }
  return addresses.values();
}

/**
 * Returns whether the descriptor is a listening socket. Returns false if it is closed or is not a
 * socket.
 */
function isListening(libc: Libc, fd: number): boolean {
  const value = Int32Array.of(0);
  const length = Uint32Array.of(value.byteLength);
  const result = libc.getsockopt(fd, linux.SOL_SOCKET, linux.SO_ACCEPTCONN, value, length);
  return result === 0 && value[0] === 1;
}

function isBoundTo(libc: Libc, fd: number, { address, family, port }: AddressInfo): boolean {
  // Large enough for `struct sockaddr_in` and `struct sockaddr_in6`. See ip(7) and ipv6(7).
  const name = Buffer.alloc(28);
  if (libc.getsockname(fd, name, Uint32Array.of(name.length)) !== 0) return false;
  const type = family === 'IPv6' ? 'ipv6' : 'ipv4';
  if (name.readUInt16LE(0) !== (type === 'ipv6' ? linux.AF_INET6 : linux.AF_INET)) return false;
  if (name.readUInt16BE(2) !== port) return false;
  const bound =
    type === 'ipv6'
      ? name.toString('hex', 8, 24).replaceAll(/.{4}(?!$)/g, '$&:')
      : name.subarray(4, 8).join('.');
  // Compare with BlockList instead of as strings, because an IPv6 address has several spellings.
  const expected = new BlockList();
  expected.addAddress(address, type);
  return expected.check(bound, type);
}

/** Attaches a BPF program that always selects the second listener. Returns whether that succeeded. */
function routeToSuccessor(libc: Libc, fd: number): boolean {
  // `struct sock_fprog` (length, pointer), followed by its one `struct sock_filter`: "return 1".
  // They share a buffer so that the instruction cannot be garbage-collected before the call.
  const headerBytes = 16;
  const program = new BigUint64Array(new ArrayBuffer(headerBytes + 8));
  program.set([1n, BigInt(ptr(program) + headerBytes), linux.BPF_RET_K | (1n << 32n)]);
  const option = linux.SO_ATTACH_REUSEPORT_CBPF;
  return libc.setsockopt(fd, linux.SOL_SOCKET, option, program, headerBytes) === 0;
}
