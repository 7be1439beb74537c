/**
 * Performs `listen` and `connect` for a confined command, so that its processes reach each other and no
 * other program on the machine. The methods get a duplicate of the command's socket and a private copy of the
 * address, which the command therefore cannot change after the check. They return 0 or a negated errno.
 */

import * as fs from 'node:fs';
import { constants } from 'node:os';
import { call } from './system-calls.ts';

const { EACCES, ECONNREFUSED, EINVAL, ENETUNREACH, ENOENT } = constants.errno;

// From linux/socket.h, asm-generic/socket.h and asm-generic/fcntl.h.
const family = { unix: 1, ipv4: 2, ipv6: 10 };
const SOL_SOCKET = 1;
export const socketOptions = { type: 3, sendTimeout: 21, domain: 39, interface: 62 } as const;
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;
const O_PATH = 0o1000_0000;
const loopbackInterface = 1;
/** The wildcard and the standard loopback address, as `ipEndpoint` returns them. */
const hosts = {
  ipv4: ['00000000', '7f000001'],
  ipv6: ['0'.repeat(32), '1'.padStart(32, '0')],
} as const;
const loopbackHost = /^(7f\w{6}|0{8}|0{31}[01])$/;

/** The record of listening sockets is pruned when it reaches this size, or twice its last pruned size. */
const pruneSizeMin = 1024;

/** Returns the option's value as 32-bit words, which are zero if the descriptor is not a socket. */
export function optionOf(socket: number, option: number, level = SOL_SOCKET): Int32Array {
  const value = new Int32Array(4);
  call('getsockopt', socket, level, option, value, Int32Array.of(value.byteLength));
  return value;
}

export class OwnSockets {
  readonly #directories: readonly string[];
  readonly #isOffline: boolean;
  /** The endpoints of the sockets on which the command has listened, by inode. */
  readonly #listening = new Map<number, readonly string[]>();
  #pruneSize = pruneSizeMin;

  /** @param directories The real paths in which every Unix socket belongs to the command. */
  constructor(directories: readonly string[], isOffline: boolean) {
    this.#directories = directories;
    this.#isOffline = isOffline;
  }

  listen(socket: number, backlog: number): number {
    if (this.#isLoopbackOnly(socket) && !keepOnLoopback(socket)) return -EACCES;
    const result = call('listen', socket, backlog);
    if (this.#listening.size >= this.#pruneSize) {
      const open = new Set([...unixListeners(), ...tcpListeners()].map(({ inode }) => inode));
      for (const inode of this.#listening.keys())
        if (!open.has(inode)) this.#listening.delete(inode);
      this.#pruneSize = Math.max(pruneSizeMin, 2 * this.#listening.size);
    }
    if (result === 0) this.#listening.set(fs.fstatSync(socket).ino, ownEndpoints(socket));
    return result;
  }

  /** @param thread The caller, against whose working directory a relative path is resolved. */
  connect(socket: number, address: Buffer, thread: number): number {
    if (optionOf(socket, socketOptions.domain)[0] === family.unix)
      return this.#connectUnix(socket, address, thread);
    if (this.#isLoopbackOnly(socket)) {
      const target = ipEndpoint(address);
      if (!target || !loopbackHost.test(target.host) || !keepOnLoopback(socket))
        return -ENETUNREACH;
      const { host, port } = target;
      // The kernel connects to the loopback address in place of the wildcard.
      const [wildcard, standard] = host.length === 8 ? hosts.ipv4 : hosts.ipv6;
      const endpoints = [wildcard, host === wildcard ? standard : host].map(
        (it) => `${it} ${port}`,
      );
      if (!this.#owns(tcpListeners(), port, endpoints)) return -ECONNREFUSED;
    }
    return call('connect', socket, address, address.length);
  }

  #connectUnix(socket: number, address: Buffer, thread: number): number {
    if (address.length <= 2 || address.readUInt16LE() !== family.unix) return -EINVAL;
    const name = address.toString('latin1', 2);
    if (name.startsWith('\0')) {
      // The kernel's table shows a null byte as "@".
      const shown = name.replaceAll('\0', '@');
      const isOwn = this.#owns(unixListeners(), shown, [unixEndpoint(socket, address)]);
      return isOwn ? call('connect', socket, address, address.length) : -ECONNREFUSED;
    }
    const [given = ''] = name.split('\0');
    const path = given.startsWith('/')
      ? given.replace(/^\/proc\/self\//, `/proc/${thread}/`)
      : `/proc/${thread}/cwd/${given}`;
    let file: number;
    try {
      file = fs.openSync(Buffer.from(path, 'latin1'), O_PATH);
    } catch {
      return -ENOENT;
    }
    try {
      // The check and the connection use the open file, so a symbolic link cannot redirect either.
      const opened = `/proc/self/fd/${file}`;
      const real = fs.readlinkSync(opened);
      if (!this.#directories.some((directory) => real.startsWith(`${directory}/`))) return -EACCES;
      const checked = Buffer.from(`\x01\0${opened}\0`);
      return call('connect', socket, checked, checked.length);
    } finally {
      fs.closeSync(file);
    }
  }

  #isLoopbackOnly(socket: number): boolean {
    const [domain] = optionOf(socket, socketOptions.domain);
    return this.#isOffline && (domain === family.ipv4 || domain === family.ipv6);
  }

  /** Whether the command still listens on one of the endpoints, and no other program uses the name. */
  #owns<Name>(
    listeners: readonly Listener<Name>[],
    name: Name,
    endpoints: readonly string[],
  ): boolean {
    const found = listeners
      .filter((it) => it.name === name)
      .map(({ inode }) => this.#listening.get(inode));
    return !found.includes(undefined) && found.flat().some((it) => it && endpoints.includes(it));
  }
}

/** Binds the socket to the loopback interface. Without privileges, that cannot be undone. */
function keepOnLoopback(socket: number): boolean {
  const index = Int32Array.of(loopbackInterface);
  call('setsockopt', socket, SOL_SOCKET, socketOptions.interface, index, index.byteLength);
  return optionOf(socket, socketOptions.interface)[0] === loopbackInterface;
}

/** Parses a `sockaddr_in` or `sockaddr_in6`. The host is hexadecimal, and has 8 digits for IPv4. */
function ipEndpoint(address: Buffer): { readonly host: string; readonly port: number } | undefined {
  const given = address.length < 8 ? undefined : address.readUInt16LE();
  if (given !== family.ipv4 && (given !== family.ipv6 || address.length < 24)) return undefined;
  const host =
    given === family.ipv4 ? address.toString('hex', 4, 8) : address.toString('hex', 8, 24);
  return { host: host.replace(/^0{20}ffff/, ''), port: address.readUInt16BE(2) };
}

/** Each type of socket has its own abstract names. */
const unixEndpoint = (socket: number, address: Buffer): string =>
  `${optionOf(socket, socketOptions.type)[0]} ${address.toString('latin1', 2)}`;

function ownEndpoints(socket: number): readonly string[] {
  const buffer = Buffer.alloc(128);
  const size = Int32Array.of(buffer.length);
  call('getsockname', socket, buffer, size);
  const address = buffer.subarray(0, size[0]);
  const own = ipEndpoint(address);
  if (own === undefined) return [unixEndpoint(socket, address)];
  const isDual = own.host === hosts.ipv6[0] && optionOf(socket, IPV6_V6ONLY, IPPROTO_IPV6)[0] === 0;
  return [own.host, ...(isDual ? [hosts.ipv4[0]] : [])].map((host) => `${host} ${own.port}`);
}

interface Listener<Name> {
  readonly name: Name;
  readonly inode: number;
}

function rowsOf(table: string, pattern: RegExp): readonly RegExpExecArray[] {
  const path = `/proc/self/net/${table}`;
  return fs.existsSync(path) ? [...fs.readFileSync(path, 'latin1').matchAll(pattern)] : [];
}

/** The flag 00010000 marks a listening socket. */
function unixListeners(): readonly Listener<string>[] {
  return rowsOf('unix', /^\w+: \w+ \w+ 00010000 \w+ \w+ +(\d+) ([^\n]*)/gm).map(
    ([, inode, name = '']) => ({ name, inode: Number(inode) }),
  );
}

/** The state 0A marks a listening socket. Its name is its port. */
function tcpListeners(): readonly Listener<number>[] {
  return ['tcp', 'tcp6']
    .flatMap((table) => rowsOf(table, /^ *\d+: \w+:(\w+) \S+ 0A(?: +\S+){5} +(\d+)/gm))
    .map(([, port = '', inode]) => ({ name: Number.parseInt(port, 16), inode: Number(inode) }));
}
