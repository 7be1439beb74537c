import {
  closeSync,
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

const linksName = /^links-(\d+)$/;

/** Where a port of this node really is: a port in the network in which that process lives. */
interface Inside {
  readonly pid: number;
  readonly startTicks: number;
  readonly port: number;
}

/**
 * Ports of attempts that have a network of their own, by the number that this node calls them. Nobody listens
 * there in the machine's own network. They are kept as links `NUMBER → PID:START:PORT`, which daemon and
 * gateway read anew for each connection: either goes on without the other.
 */
export class OwnNetworks implements LinkedNetworks {
  readonly #directory: string;

  /** @param home of Muster */
  constructor(home: string) {
    this.#directory = join(home, 'ports');
  }

  /** Leads the number there, as long as the process lives. */
  lead(number: number, pid: number, port: number): void {
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    this.#write(String(number), `${pid}:${startTicks}:${port}`);
  }

  has(number: number): boolean {
    return this.#find(number) !== undefined;
  }

  /** Forgets those whose process is gone. */
  clean(): void {
    for (const name of this.#names()) {
      const isThere = linksName.test(name) ? this.#linked(name) : this.has(Number(name));
      if (!isThere) rmSync(join(this.#directory, name), { force: true });
    }
  }

  #names(): readonly string[] {
    try {
      return readdirSync(this.#directory);
    } catch {
      // There never was one.
      return [];
    }
  }

  /** The gateway is to open these services in the network of that process, each at this port. */
  link(pid: number, links: Readonly<Record<string, number>>): void {
    const startTicks = readProcessStat(pid)?.startTicks ?? 0;
    const hosts = hostsOf(links).map(([name, address]) => `${name}:${address}:${links[name]}`);
    this.#write(`links-${pid}`, [startTicks, ...hosts].join(' '));
  }

  /** Are all that it links to open there? */
  areOpen(pid: number): boolean {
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
      const linked = linksName.test(name) ? this.#linked(name) : undefined;
      if (linked === undefined) return [];
      const { pid, startTicks, links } = linked;
      return { id: `${pid}:${startTicks}`, links, within: (work) => within(pid, startTicks, work) };
    });
  }

  watch(changed: () => void): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    watch(this.#directory, changed).on('error', () => undefined);
  }

  #linked(name: string) {
    const pid = Number(linksName.exec(name)?.[1]);
    const [startTicks = '', ...hosts] = this.#read(name).split(' ');
    const stat = readProcessStat(pid);
    if (stat?.startTicks !== Number(startTicks) || stat.isZombie) return undefined;
    const links = hosts.map((text) => {
      const [service = '', address = '', port = ''] = text.split(':');
      return { service, address, port: Number(port) };
    });
    return { pid, startTicks: stat.startTicks, links };
  }

  #write(name: string, text: string): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    const link = join(this.#directory, name);
    rmSync(link, { force: true });
    symlinkSync(text, link);
  }

  /** '': there is none. */
  #read(name: string): string {
    try {
      return readlinkSync(join(this.#directory, name));
    } catch {
      return '';
    }
  }

  /**
   * A socket that is connected with it, or about to be; undefined: it is in the machine's own network.
   *
   * @throws UNAVAILABLE when nobody listens there
   */
  connect(number: number): number | undefined {
    const inside = this.#find(number);
    if (inside === undefined) return undefined;
    const { pid, startTicks, port } = inside;
    // It may listen on either loopback address, or on all.
    const reach = () => socketTo(ipv4(port, '127.0.0.1')) ?? socketTo(ipv6(port));
    const socket = within(pid, startTicks, reach);
    if (socket === undefined) throw nobodyAt(port);
    return socket;
  }

  #find(number: number): Inside | undefined {
    const [pid = 0, startTicks = 0, port = 0] = this.#read(String(number)).split(':').map(Number);
    const stat = readProcessStat(pid);
    return stat?.startTicks === startTicks && !stat.isZombie
      ? { pid, startTicks, port }
      : undefined;
  }
}

/** Where a program finds each of the services: an address of its own loopback device. */
export function hostsOf(links: Readonly<Record<string, number>>): readonly [string, string][] {
  return Object.keys(links).map((name, index) => [name, `127.0.77.${index + 1}`]);
}

export function nobodyAt(port: number): MusterError {
  return new MusterError('UNAVAILABLE', `nobody listens at port ${port}`);
}

const newNetwork = 0x4000_0000;
/** SOCK_STREAM, SOCK_NONBLOCK, SOCK_CLOEXEC. */
const streamType = 1 | 0o4000 | 0o2000000;
const pollWritable = 4;
const pollFailed = 8 | 16;

/** System calls only, with constant sizes: nothing of it can take the process with it. */
const openSystem = () =>
  openCLibrary({
    setns: { args: ['int', 'int'], returns: 'int' },
    socket: { args: ['int', 'int', 'int'], returns: 'int' },
    connect: { args: ['int', 'ptr', 'int'], returns: 'int' },
    poll: { args: ['ptr', 'u64', 'int'], returns: 'int' },
  });
let system: ReturnType<typeof openSystem> | undefined;
let ownNetwork: number | undefined;

/**
 * Does something in the network of that process. A socket belongs to the network in which it was made,
 * whoever uses it: so this thread is elsewhere only for a moment, in which nothing else runs on it.
 */
function within<Result>(pid: number, startTicks: number, work: () => Result): Result | undefined {
  let network: number;
  try {
    network = openSync(`/proc/${pid}/ns/net`, 'r');
  } catch {
    // It has just ended.
    return undefined;
  }
  system ??= openSystem();
  ownNetwork ??= openSync('/proc/self/ns/net', 'r');
  try {
    // By now another process may have its number.
    if (readProcessStat(pid)?.startTicks !== startTicks) return undefined;
    if (system.setns(network, newNetwork) !== 0) {
      throw new MusterError('UNAVAILABLE', 'the network of a service cannot be entered');
    }
    try {
      return work();
    } finally {
      // Anything else that this process did would happen there.
      if (system.setns(ownNetwork, newNetwork) !== 0) process.abort();
    }
  } finally {
    closeSync(network);
  }
}

/** Undefined: nobody listens there. */
function socketTo(address: Uint8Array): number | undefined {
  system ??= openSystem();
  const { socket, connect, poll } = system;
  const made = socket(address[0] ?? 0, streamType, 0);
  if (made < 0) return undefined;
  connect(made, address, address.length);
  // On a loopback device that is decided at once, unless the program is overrun.
  const asked = new Int16Array(4);
  new Int32Array(asked.buffer)[0] = made;
  asked[2] = pollWritable;
  poll(asked, 1, 0);
  if (((asked[3] ?? 0) & pollFailed) === 0) return made;
  closeSync(made);
  return undefined;
}

/** As `struct sockaddr_in`. */
function ipv4(port: number, host: string): Uint8Array {
  const address = new Uint8Array(16);
  address.set([2, 0, port >> 8, port & 255, ...host.split('.').map(Number)]);
  return address;
}

/** ::1, as `struct sockaddr_in6`. */
function ipv6(port: number): Uint8Array {
  const address = new Uint8Array(28);
  address.set([10, 0, port >> 8, port & 255]);
  address[23] = 1;
  return address;
}
