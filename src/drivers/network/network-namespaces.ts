/**
 * Maps node ports to ports in attempts' network namespaces, and opens sockets in those namespaces.
 */
import {
  chmodSync,
  chownSync,
  closeSync,
  fchownSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  watch,
} from 'node:fs';
import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import type { LinkedNetwork, LinkedNetworks } from '../../lib/ports/network.ts';
import { openCLibrary } from '../../lib/system/libc.ts';
import { readProcessStat } from '../../lib/system/process-table.ts';

const linksFilePattern = /^links-(\d+)$/;

/** The target of a node port: a port in the network namespace of a process. */
interface PortTarget {
  readonly pid: number;
  readonly startTicks: number;
  readonly port: number;
}

/** Access to attempts' networks, either directly or through the privileged process. */
export interface NetworkAccess extends LinkedNetworks {
  /** Whether the node port is mapped into an attempt's network. */
  has(number: number): boolean;
  /** See `AttemptNetworks.connect`. */
  connect(number: number): Promise<number | undefined> | number | undefined;
}

/**
 * Port mappings for attempts that have their own network namespace. Nothing listens on these node
 * ports in the host network. Each mapping is a symbolic link `NUMBER → PID:START:PORT`, which the
 * daemon and the gateway read for every connection, so that either can run without the other.
 * Opening a socket requires root; see socket-server.ts.
 */
export class AttemptNetworks implements NetworkAccess {
  readonly #directory: string;

  /** @param home The data directory. */
  constructor(home: string) {
    this.#directory = join(home, 'ports');
  }

  /**
   * Maps node port `number` to `port` in the process's namespace, for the lifetime of the process.
   */
  mapPort(number: number, pid: number, port: number): void {
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    this.#write(String(number), `${pid}:${startTicks}:${port}`);
  }

  has(number: number): boolean {
    return this.#find(number) !== undefined;
  }

  /** Returns the port in the attempt's network to which a node port is mapped. */
  targetPort(number: number): number | undefined {
    return this.#find(number)?.port;
  }

  /**
   * Lets the group list and watch the directory of mappings. Other users can only read a mapping by
   * name.
   */
  shareWith(gid: number): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    chownSync(this.#directory, 0, gid);
    chmodSync(this.#directory, 0o751);
  }

  /** Removes the mappings of processes that have exited. */
  clean(): void {
    for (const name of this.#names()) {
      const isLive = linksFilePattern.test(name) ? this.#linked(name) : this.has(Number(name));
      if (!isLive) rmSync(join(this.#directory, name), { force: true });
    }
  }

  #names(): readonly string[] {
    try {
      return readdirSync(this.#directory);
    } catch {
      // The directory has not been created yet.
      return [];
    }
  }

  /** Requests that the gateway expose these services (name → port) in the process's namespace. */
  link(pid: number, links: Readonly<Record<string, number>>): void {
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    const hosts = hostsOf(links).map(([name, address]) => `${name}:${address}:${links[name]}`);
    this.#write(`links-${pid}`, [startTicks, ...hosts].join(' '));
  }

  /** Whether all linked services accept connections in the process's namespace. */
  areLinksListening(pid: number): boolean {
    const linked = this.#linked(`links-${pid}`);
    if (linked === undefined) return true;
    return linked.links.every(({ address, port }) => {
      const socket = within(pid, linked.startTicks, () => socketTo(ipv4(port, address)));
      if (socket !== undefined) closeSync(socket);
      return socket !== undefined;
    });
  }

  linkedNetworks(): readonly LinkedNetwork[] {
    return this.#names().flatMap((name) => {
      const linked = linksFilePattern.test(name) ? this.#linked(name) : undefined;
      if (linked === undefined) return [];
      const { pid, startTicks, links } = linked;
      return { id: `${pid}:${startTicks}`, links };
    });
  }

  /**
   * @param uid The owner of the socket. Defaults to this process's user.
   * @throws UNAVAILABLE if the link is not recorded or its port is in use
   */
  listen(network: string, service: string, uid?: number): number {
    const linked = this.#linked(`links-${Number.parseInt(network, 10)}`);
    const link = linked?.links.find((each) => each.service === service);
    if (linked && link && network === `${linked.pid}:${linked.startTicks}`) {
      const open = () => listenAt(ipv4(link.port, link.address), uid);
      const socket = within(linked.pid, linked.startTicks, open);
      if (socket !== undefined) return socket;
    }
    throw new MusterError('UNAVAILABLE', `cannot listen for the linked service ${service}`);
  }

  watch(changed: () => void): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    watch(this.#directory, changed).on('error', () => undefined);
  }

  #linked(name: string) {
    const pid = Number(linksFilePattern.exec(name)?.[1]);
    const [startTicks = '', ...hosts] = this.#read(name).split(' ');
    if (!isRunning(pid, Number(startTicks))) return undefined;
    const links = hosts.map((text) => {
      const [service = '', address = '', port = ''] = text.split(':');
      return { service, address, port: Number(port) };
    });
    return { pid, startTicks: Number(startTicks), links };
  }

  #write(name: string, text: string): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    const link = join(this.#directory, name);
    rmSync(link, { force: true });
    symlinkSync(text, link);
  }

  /** Returns the target of the symbolic link with this name, or '' if there is none. */
  #read(name: string): string {
    try {
      return readlinkSync(join(this.#directory, name));
    } catch {
      return '';
    }
  }

  /**
   * Returns the descriptor of a connected or connecting socket. Undefined if the port is not
   * mapped, and so belongs to the host network.
   *
   * @throws UNAVAILABLE if nothing is listening on the port
   */
  connect(number: number): number | undefined {
    const target = this.#find(number);
    if (target === undefined) return undefined;
    const { pid, startTicks, port } = target;
    // The program may listen on IPv4 or IPv6 loopback, or on all addresses.
    const reach = () => socketTo(ipv4(port, '127.0.0.1')) ?? socketTo(ipv6(port));
    const socket = within(pid, startTicks, reach);
    if (socket === undefined) throw notListeningError(port);
    return socket;
  }

  #find(number: number): PortTarget | undefined {
    const [pid = 0, startTicks = 0, port = 0] = this.#read(String(number)).split(':').map(Number);
    return isRunning(pid, startTicks) ? { pid, startTicks, port } : undefined;
  }
}

function isRunning(pid: number, startTicks: number): boolean {
  if (!(pid > 0)) return false;
  const stat = readProcessStat(pid);
  if (stat !== undefined) return stat.startTicks === startTicks && !stat.isZombie;
  // With the `hidepid` mount option, /proc omits the processes of other users.
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

/** Assigns each linked service a loopback address in the attempt's namespace. */
export function hostsOf(links: Readonly<Record<string, number>>): readonly [string, string][] {
  return Object.keys(links).map((name, index) => [name, `127.0.77.${index + 1}`]);
}

export function notListeningError(port: number): MusterError {
  return new MusterError('UNAVAILABLE', `nothing is listening on port ${port}`);
}

const newNetwork = 0x4000_0000;
/** SOCK_STREAM, SOCK_NONBLOCK, SOCK_CLOEXEC. */
const streamType = 1 | 0o4000 | 0o2000000;
const pollWritable = 4;
const pollFailed = 8 | 16;
const linux = { SOL_SOCKET: 1, SO_REUSEADDR: 2, SO_REUSEPORT: 15, SOMAXCONN: 4096 } as const;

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
    listen: { args: ['int', 'int'], returns: 'int' },
    poll: { args: ['ptr', 'u64', 'int'], returns: 'int' },
  });
let libc: ReturnType<typeof openLibc> | undefined;
let hostNetwork: number | undefined;

/**
 * Runs `work` in a process's network namespace. A socket stays in the namespace where it was
 * created, so the thread switches only for this synchronous call. Undefined if the process has
 * exited.
 */
function within<Result>(pid: number, startTicks: number, work: () => Result): Result | undefined {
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

/** Connects without blocking. Undefined if nothing is listening. */
function socketTo(address: Uint8Array): number | undefined {
  libc ??= openLibc();
  const { socket, connect, poll } = libc;
  const fd = socket(address[0] ?? 0, streamType, 0);
  if (fd < 0) return undefined;
  connect(fd, address, address.length);
  // A loopback connection succeeds or fails immediately, unless the listen backlog is full.
  const pollFd = new Int16Array(4);
  new Int32Array(pollFd.buffer)[0] = fd;
  pollFd[2] = pollWritable;
  poll(pollFd, 1, 0);
  if (((pollFd[3] ?? 0) & pollFailed) === 0) return fd;
  closeSync(fd);
  return undefined;
}

/** Listens with SO_REUSEPORT, so that a new gateway can take over. Undefined on failure. */
function listenAt(address: Uint8Array, uid?: number): number | undefined {
  libc ??= openLibc();
  const { socket, setsockopt, bind, listen } = libc;
  const fd = socket(address[0] ?? 0, streamType, 0);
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
      listen(fd, linux.SOMAXCONN) === 0;
  } finally {
    if (!isListening) closeSync(fd);
  }
  return isListening ? fd : undefined;
}

/** Encodes a `struct sockaddr_in`. */
function ipv4(port: number, host: string): Uint8Array {
  const address = new Uint8Array(16);
  address.set([2, 0, port >> 8, port & 255, ...host.split('.').map(Number)]);
  return address;
}

/** Encodes a `struct sockaddr_in6` for ::1. */
function ipv6(port: number): Uint8Array {
  const address = new Uint8Array(28);
  address.set([10, 0, port >> 8, port & 255]);
  address[23] = 1;
  return address;
}
