/**
 * The UDP multicast and unicast sockets that carry beacons, and the choice of interfaces for them.
 */
import { createSocket, type Socket } from 'node:dgram';
import { BlockList, isIP } from 'node:net';
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Endpoint, Lan, LanHandlers, LanInterface } from '../../../lib/ports/network.ts';
import { whyNotLanInterface } from './interface-files.ts';

/**
 * Multicast groups. The IPv4 group is that of CoreLink, the project whose heartbeat format beacons
 * extend. The IPv6 group is Muster's own: it is link-local and transient, and spells "Must" in
 * ASCII.
 */
const groups = { 4: '239.77.77.77', 6: 'ff12::4d75:7374' } as const;
/** Interfaces are polled because there is no portable event for interface or address changes. */
const pollIntervalMs = 3000;

interface LanOptions extends InterfaceOptions {
  readonly clock: Clock;
  /** Multicast port. Unicast uses the next port, or an ephemeral one if that is in use. */
  readonly port: number;
}

/** The sockets for one local address. */
interface Binding {
  readonly address: LanAddress;
  /** The directly connected subnet. */
  readonly network: BlockList;
  /** Sends all datagrams and receives unicast. */
  readonly own: Socket;
  /** Receives multicast on this interface. For IPv4, all interfaces share one socket. */
  readonly group: Socket;
}

/**
 * Sends and receives on every LAN interface, or on the configured ones, and tracks interface
 * changes.
 */
export class LanSockets implements Lan {
  readonly #options: LanOptions;
  readonly #bindings = new Map<string, Binding>();
  readonly #errors = new Map<string, string>();
  #handlers: LanHandlers = { received: () => {}, changed: () => {} };
  #found: FoundInterfaces = { interfaces: [], addresses: [] };
  /** JSON of `networkInterfaces()` at the last poll. */
  #lastSnapshot = '';
  #listener4: Socket | undefined;
  #polling: Promise<void> = Promise.resolve();
  #cancelPoll: () => void = () => {};
  #isStopped = false;
  #unsent = 0;

  constructor(options: LanOptions) {
    this.#options = options;
  }

  get interfaces(): readonly LanInterface[] {
    return this.#found.interfaces.map((found) => ({
      ...found,
      problem: this.#errors.get(found.name) ?? null,
    }));
  }

  get unsent(): number {
    return this.#unsent;
  }

  async start(handlers: LanHandlers): Promise<void> {
    this.#handlers = handlers;
    await this.#pollAndReschedule();
  }

  announce(bytes: Uint8Array): void {
    const { port } = this.#options;
    // Send over IPv4 first. A peer receives one copy per address, and uses the source of the first
    // copy as this node's address.
    const bindings = [...this.#bindings.values()].toSorted(
      (a, b) => a.address.family - b.address.family,
    );
    for (const { own, address } of bindings) {
      this.#sendFrom(own, { host: groups[address.family], port }, bytes);
    }
  }

  send(to: Endpoint, bytes: Uint8Array): void {
    const [host = '', zone] = to.host.split('%');
    // The destination is untrusted: the port may be 0 and the host may not be an IP address.
    const family = isIP(host);
    const bindings = [...this.#bindings.values()].filter(
      ({ address }) => address.family === family,
    );
    const isOnLink = ({ network, address }: Binding): boolean =>
      zone === undefined
        ? network.check(host, family === 6 ? 'ipv6' : 'ipv4')
        : address.interfaceName === zone;
    const binding = bindings.find(isOnLink) ?? bindings[0];
    if (binding === undefined || !isPort(to.port)) this.#unsent += 1;
    else this.#sendFrom(binding.own, to, bytes);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelPoll();
    await this.#polling;
    for (const key of this.#bindings.keys()) await this.#closeBinding(key);
    const listener = this.#listener4;
    this.#listener4 = undefined;
    if (listener !== undefined) await closeSocket(listener);
  }

  #sendFrom(socket: Socket, to: Endpoint, bytes: Uint8Array): void {
    socket.send(bytes, to.port, to.host, (error) => {
      if (error !== null) this.#unsent += 1;
    });
  }

  /** Polls the interfaces and schedules the next poll. Never rejects. */
  async #pollAndReschedule(): Promise<void> {
    // Polling fails if the process is out of file descriptors. The next poll retries.
    this.#polling = this.#poll().catch(() => {
      this.#lastSnapshot = '';
    });
    await this.#polling;
    if (this.#isStopped) return;
    this.#cancelPoll = this.#options.clock.after(
      pollIntervalMs,
      () => void this.#pollAndReschedule(),
    );
  }

  async #poll(): Promise<void> {
    const snapshot = JSON.stringify(networkInterfaces());
    // Skip the rest if nothing changed and nothing needs a retry. Classifying an interface reads
    // several files, and container hosts have hundreds of interfaces.
    if (snapshot === this.#lastSnapshot && this.#errors.size === 0) return;
    this.#lastSnapshot = snapshot;
    const before = [...this.#bindings.keys()];
    this.#found = await listInterfaces(this.#options);
    const desired = new Map(this.#found.addresses.map((address) => [keyOf(address), address]));
    for (const key of before) if (!desired.has(key)) await this.#closeBinding(key);
    for (const [key, address] of desired)
      if (!this.#bindings.has(key)) await this.#openBinding(key, address);
    const isSame = before.length === this.#bindings.size && before.every((key) => desired.has(key));
    if (!isSame) this.#handlers.changed();
  }

  /** Opens the sockets for an address. A failure is recorded, and the next poll retries. */
  async #openBinding(key: string, address: LanAddress): Promise<void> {
    let own: Socket | undefined;
    try {
      own = await this.#openUnicast(address);
      own.setMulticastTTL(1);
      const zone = `::%${address.interfaceName}`;
      own.setMulticastInterface(address.family === 6 ? zone : address.host);
      const group = await this.#joinGroup(address, zone);
      const network = new BlockList();
      const [host = ''] = address.host.split('%');
      network.addSubnet(host, address.prefix, address.family === 6 ? 'ipv6' : 'ipv4');
      this.#bindings.set(key, { address, network, own, group });
      this.#errors.delete(address.interfaceName);
    } catch (error) {
      if (own !== undefined) await closeSocket(own);
      const { message, details } = toMusterError(error);
      this.#errors.set(address.interfaceName, `${message}: ${details ?? ''}`);
    }
  }

  /**
   * Opens the unicast socket. If another node on this machine already uses the usual port, an
   * ephemeral port is used instead. Peers can still respond, because they reply to a datagram's
   * source port.
   */
  async #openUnicast({ family, host }: LanAddress): Promise<Socket> {
    const onDatagram = (from: Endpoint, bytes: Uint8Array): void =>
      this.#handlers.received(from, false, bytes);
    const options = { family, host, isShared: false };
    return openSocket({ ...options, port: this.#options.port + 1 }, onDatagram).catch(() =>
      openSocket({ ...options, port: 0 }, onDatagram),
    );
  }

  async #joinGroup({ family, host, interfaceName }: LanAddress, zone: string): Promise<Socket> {
    if (family === 6) {
      const group = await this.#openGroup(6, `${groups[6]}%${interfaceName}`);
      group.addMembership(groups[6], zone);
      return group;
    }
    this.#listener4 ??= await this.#openGroup(4, groups[4]);
    try {
      this.#listener4.addMembership(groups[4], host);
    } catch (error) {
      // EADDRINUSE: the interface already joined the group under a previous address.
      const isMember = error instanceof Error && 'code' in error && error.code === 'EADDRINUSE';
      if (!isMember) throw error;
    }
    return this.#listener4;
  }

  /**
   * Binds to the group address to filter out other traffic, or to the wildcard if the OS rejects
   * that.
   */
  async #openGroup(family: 4 | 6, host: string): Promise<Socket> {
    const onDatagram = (from: Endpoint, bytes: Uint8Array): void =>
      this.#handlers.received(from, true, bytes);
    const { port } = this.#options;
    const all = family === 6 ? '::' : '0.0.0.0';
    return openSocket({ family, host, port, isShared: true }, onDatagram).catch(() =>
      openSocket({ family, host: all, port, isShared: true }, onDatagram),
    );
  }

  async #closeBinding(key: string): Promise<void> {
    const binding = this.#bindings.get(key);
    if (binding === undefined) return;
    this.#bindings.delete(key);
    await closeSocket(binding.own);
    if (binding.group !== this.#listener4) return closeSocket(binding.group);
    try {
      binding.group.dropMembership(groups[4], binding.address.host);
    } catch {
      // The address or interface was removed, which also dropped the group membership.
    }
  }
}

function isPort(port: number): boolean {
  return port >= 1 && port <= 65_535;
}

function keyOf({ interfaceName, host }: LanAddress): string {
  return `${interfaceName} ${host}`;
}

/** Socket receive buffer size: enough for the beacons that arrive while the event loop is busy. */
const receiveBufferBytes = 1 << 20;

interface SocketOptions {
  readonly family: 4 | 6;
  readonly host: string;
  readonly port: number;
  /** Sets SO_REUSEADDR so that several local processes can bind the port. */
  readonly isShared: boolean;
}

/** Opens and binds a UDP socket. Rejects with a MusterError. */
async function openSocket(
  { family, host, port, isShared }: SocketOptions,
  received: (from: Endpoint, bytes: Uint8Array) => void,
): Promise<Socket> {
  const socket = createSocket({
    type: family === 6 ? 'udp6' : 'udp4',
    reuseAddr: isShared,
    ipv6Only: family === 6,
    // Destinations are always IP addresses, so skip the DNS lookup.
    lookup: (name, _options, done) => done(null, name, family),
  });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  socket.once('error', reject);
  try {
    socket.bind({ address: host, port, exclusive: true }, resolve);
    await promise;
  } catch (error) {
    socket.close();
    throw toMusterError(error);
  }
  socket.off('error', reject);
  // Ignore `error` events, because each send reports its error to its own callback.
  socket.on('error', () => {});
  socket.on('message', (bytes, from) => received({ host: from.address, port: from.port }, bytes));
  try {
    socket.setRecvBufferSize(receiveBufferBytes);
  } catch {
    // Keep the default buffer size, which still holds a few hundred beacons.
  }
  return socket;
}

async function closeSocket(socket: Socket): Promise<void> {
  await new Promise<void>((resolve) => socket.close(() => resolve()));
}

/** A local source address. For link-local IPv6, `host` includes the zone (`%interface`). */
interface LanAddress {
  readonly interfaceName: string;
  readonly host: string;
  readonly family: 4 | 6;
  /** Prefix length of the subnet, in bits. */
  readonly prefix: number;
}

interface InterfaceOptions {
  /** The node's listen address. `0.0.0.0` and `::` mean all addresses. */
  readonly bind: string;
  /** Interfaces to use, regardless of their type. If empty, all LAN interfaces are used. */
  readonly names: readonly string[];
}

interface FoundInterfaces {
  readonly interfaces: readonly Omit<LanInterface, 'problem'>[];
  /**
   * One IPv4 and one link-local IPv6 address per selected interface. Sending from further addresses
   * would only produce duplicate beacons.
   */
  readonly addresses: readonly LanAddress[];
}

/** Lists the local interfaces that are up and have an address, and selects the source addresses. */
export async function listInterfaces(options: InterfaceOptions): Promise<FoundInterfaces> {
  const interfaces: Omit<LanInterface, 'problem'>[] = [];
  const addresses: LanAddress[] = [];
  for (const [name, infos = []] of Object.entries(networkInterfaces())) {
    const skipped = await whySkipped(name, infos, options);
    interfaces.push({ name, addresses: infos.map(({ address }) => address), skipped });
    if (skipped === null) addresses.push(...sourceAddresses(name, infos, options.bind));
  }
  if (addresses.length === 0 && isLoopback(options.bind)) return loopback(interfaces, options.bind);
  return { interfaces, addresses };
}

async function whySkipped(
  name: string,
  infos: readonly NetworkInterfaceInfo[],
  { bind, names }: InterfaceOptions,
): Promise<string | null> {
  if (names.length > 0)
    return names.includes(name) ? null : 'the interface is not listed in beacon.interfaces';
  if (!isWildcard(bind)) {
    return infos.some(({ address }) => address === bind)
      ? null
      : 'the node listens on another interface';
  }
  const [first] = infos;
  if (first === undefined || first.internal) return 'the interface is a loopback device';
  return await whyNotLanInterface(name, first.mac);
}

function sourceAddresses(
  interfaceName: string,
  infos: readonly NetworkInterfaceInfo[],
  bind: string,
): readonly LanAddress[] {
  const exact = isWildcard(bind) ? undefined : infos.find(({ address }) => address === bind);
  const v4 = infos.find(({ family }) => family === 'IPv4');
  const v6 = infos.find(({ family, address }) => family === 'IPv6' && isLinkLocal(address));
  const chosen = exact === undefined ? [v4, v6] : [exact];
  return chosen.flatMap((info) => {
    if (info === undefined) return [];
    const { address, family, cidr } = info;
    const host = isLinkLocal(address) ? `${address}%${interfaceName}` : address;
    const prefix = Number(cidr?.split('/')[1] ?? 0);
    return [{ interfaceName, host, family: family === 'IPv6' ? 6 : 4, prefix }];
  });
}

/**
 * Selects the loopback interface with `bind` as its address. Any address in 127.0.0.0/8 can be
 * bound, although the interface lists only one.
 */
function loopback(
  interfaces: readonly Omit<LanInterface, 'problem'>[],
  bind: string,
): FoundInterfaces {
  const isLo = ({ addresses }: Omit<LanInterface, 'problem'>) => addresses.some(isLoopback);
  const name = interfaces.find(isLo)?.name ?? 'lo';
  return {
    interfaces: [
      ...interfaces.filter((other) => other.name !== name),
      { name, addresses: [bind], skipped: null },
    ],
    addresses: [{ interfaceName: name, host: bind, family: 4, prefix: 8 }],
  };
}

function isLinkLocal(address: string): boolean {
  return /^fe[89ab]/i.test(address);
}

function isLoopback(address: string): boolean {
  return address.startsWith('127.');
}

function isWildcard(bind: string): boolean {
  return bind === '0.0.0.0' || bind === '::';
}
