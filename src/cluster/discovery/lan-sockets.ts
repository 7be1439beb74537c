import { createSocket, type Socket } from 'node:dgram';
import { BlockList, isIP } from 'node:net';
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os';
import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Endpoint, Lan, LanHandlers, LanInterface } from '../../lib/ports/network.ts';
import { whyNotReal } from './interface-files.ts';

/** CoreLink's group, and one of our own for IPv6: link-local, transient, "Must" in ASCII. */
const groups = { 4: '239.77.77.77', 6: 'ff12::4d75:7374' } as const;
/** Interfaces come, go and change their address; there is no event for it that every system has. */
const lookAgainMs = 3000;

interface LanOptions extends InterfaceOptions {
  readonly clock: Clock;
  /** Of the multicast group; unicast has the next one, or any where that is taken. */
  readonly port: number;
}

/** The sockets for one address of this machine. */
interface Voice {
  readonly address: LanAddress;
  /** Whom it reaches without a router. */
  readonly network: BlockList;
  /** Sends, and hears what is for this node alone. */
  readonly own: Socket;
  /** Hears the group on this interface; for IPv4 it is the same one for all. */
  readonly group: Socket;
}

/** Multicast and unicast on every interface that is real or named, as they come and go. */
export class LanSockets implements Lan {
  readonly #options: LanOptions;
  readonly #voices = new Map<string, Voice>();
  readonly #problems = new Map<string, string>();
  #handlers: LanHandlers = { received: () => {}, changed: () => {} };
  #found: FoundInterfaces = { interfaces: [], addresses: [] };
  /** What the system showed at the last look. */
  #shown = '';
  #listener4: Socket | undefined;
  #working: Promise<void> = Promise.resolve();
  #cancelLook: () => void = () => {};
  #isStopped = false;
  #unsent = 0;

  constructor(options: LanOptions) {
    this.#options = options;
  }

  get interfaces(): readonly LanInterface[] {
    return this.#found.interfaces.map((found) => ({
      ...found,
      problem: this.#problems.get(found.name) ?? null,
    }));
  }

  get unsent(): number {
    return this.#unsent;
  }

  async start(handlers: LanHandlers): Promise<void> {
    this.#handlers = handlers;
    await this.#lookAgain();
  }

  announce(bytes: Uint8Array): void {
    const { port } = this.#options;
    // IPv4 first: what comes first is what others take for the address of this node.
    const voices = [...this.#voices.values()].toSorted(
      (a, b) => a.address.family - b.address.family,
    );
    for (const { own, address } of voices) {
      this.#sendBy(own, { host: groups[address.family], port }, bytes);
    }
  }

  send(to: Endpoint, bytes: Uint8Array): void {
    const [host = '', zone] = to.host.split('%');
    // Where to is what somebody else said: a port of 0, or no address at all.
    const family = isIP(host);
    const voices = [...this.#voices.values()].filter(({ address }) => address.family === family);
    const near = ({ network, address }: Voice): boolean =>
      zone === undefined
        ? network.check(host, family === 6 ? 'ipv6' : 'ipv4')
        : address.interfaceName === zone;
    const voice = voices.find(near) ?? voices[0];
    if (voice === undefined || !isPort(to.port)) this.#unsent += 1;
    else this.#sendBy(voice.own, to, bytes);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelLook();
    await this.#working;
    for (const key of this.#voices.keys()) await this.#silence(key);
    const listener = this.#listener4;
    this.#listener4 = undefined;
    if (listener !== undefined) await closeSocket(listener);
  }

  #sendBy(socket: Socket, to: Endpoint, bytes: Uint8Array): void {
    socket.send(bytes, to.port, to.host, (error) => {
      if (error !== null) this.#unsent += 1;
    });
  }

  /** Looks at the interfaces, now and from then on again and again. Never rejects. */
  async #lookAgain(): Promise<void> {
    // Without a file descriptor left nothing can be looked at: the next look may do better.
    this.#working = this.#look().catch(() => {
      this.#shown = '';
    });
    await this.#working;
    if (this.#isStopped) return;
    this.#cancelLook = this.#options.clock.after(lookAgainMs, () => void this.#lookAgain());
  }

  async #look(): Promise<void> {
    const shown = JSON.stringify(networkInterfaces());
    // What an interface is costs a few files each; hosts of containers have hundreds.
    if (shown === this.#shown && this.#problems.size === 0) return;
    this.#shown = shown;
    const before = [...this.#voices.keys()];
    this.#found = await listInterfaces(this.#options);
    const wanted = new Map(this.#found.addresses.map((address) => [keyOf(address), address]));
    for (const key of before) if (!wanted.has(key)) await this.#silence(key);
    for (const [key, address] of wanted)
      if (!this.#voices.has(key)) await this.#speak(key, address);
    const isSame = before.length === this.#voices.size && before.every((key) => wanted.has(key));
    if (!isSame) this.#handlers.changed();
  }

  /** What does not work now is tried again with the next look. */
  async #speak(key: string, address: LanAddress): Promise<void> {
    let own: Socket | undefined;
    try {
      own = await this.#openOwn(address);
      own.setMulticastTTL(1);
      const zone = `::%${address.interfaceName}`;
      own.setMulticastInterface(address.family === 6 ? zone : address.host);
      const group = await this.#joinGroup(address, zone);
      const network = new BlockList();
      const [host = ''] = address.host.split('%');
      network.addSubnet(host, address.prefix, address.family === 6 ? 'ipv6' : 'ipv4');
      this.#voices.set(key, { address, network, own, group });
      this.#problems.delete(address.interfaceName);
    } catch (error) {
      if (own !== undefined) await closeSocket(own);
      const { message, details } = toMusterError(error);
      this.#problems.set(address.interfaceName, `${message}: ${details ?? ''}`);
    }
  }

  /** Another node of this machine may have the port: then any will do, answers go where we speak from. */
  async #openOwn({ family, host }: LanAddress): Promise<Socket> {
    const hear = (from: Endpoint, bytes: Uint8Array): void =>
      this.#handlers.received(from, false, bytes);
    const options = { family, host, isShared: false };
    return openSocket({ ...options, port: this.#options.port + 1 }, hear).catch(() =>
      openSocket({ ...options, port: 0 }, hear),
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
      // The interface is in the group already, from an address that it had before.
      const isMember = error instanceof Error && 'code' in error && error.code === 'EADDRINUSE';
      if (!isMember) throw error;
    }
    return this.#listener4;
  }

  /** Bound to the group it hears nothing else; where the system cannot do that, all on the port. */
  async #openGroup(family: 4 | 6, host: string): Promise<Socket> {
    const hear = (from: Endpoint, bytes: Uint8Array): void =>
      this.#handlers.received(from, true, bytes);
    const { port } = this.#options;
    const all = family === 6 ? '::' : '0.0.0.0';
    return openSocket({ family, host, port, isShared: true }, hear).catch(() =>
      openSocket({ family, host: all, port, isShared: true }, hear),
    );
  }

  async #silence(key: string): Promise<void> {
    const voice = this.#voices.get(key);
    if (voice === undefined) return;
    this.#voices.delete(key);
    await closeSocket(voice.own);
    if (voice.group !== this.#listener4) return closeSocket(voice.group);
    try {
      voice.group.dropMembership(groups[4], voice.address.host);
    } catch {
      // The address or the whole interface is gone, and the membership with it.
    }
  }
}

function isPort(port: number): boolean {
  return port >= 1 && port <= 65_535;
}

function keyOf({ interfaceName, host }: LanAddress): string {
  return `${interfaceName} ${host}`;
}

/** Room for the beacons that come while the event loop is busy. */
const receiveBufferBytes = 1 << 20;

interface SocketOptions {
  readonly family: 4 | 6;
  readonly host: string;
  readonly port: number;
  /** Several processes of this machine may listen. */
  readonly isShared: boolean;
}

/** A UDP socket that is open. Rejects with MusterError. */
async function openSocket(
  { family, host, port, isShared }: SocketOptions,
  received: (from: Endpoint, bytes: Uint8Array) => void,
): Promise<Socket> {
  const socket = createSocket({
    type: family === 6 ? 'udp6' : 'udp4',
    reuseAddr: isShared,
    ipv6Only: family === 6,
    // Only IP addresses are sent to: they need no look-up.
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
  // What is sent reports its failures by itself.
  socket.on('error', () => {});
  socket.on('message', (bytes, from) => received({ host: from.address, port: from.port }, bytes));
  try {
    socket.setRecvBufferSize(receiveBufferBytes);
  } catch {
    // The default holds a few hundred beacons.
  }
  return socket;
}

async function closeSocket(socket: Socket): Promise<void> {
  await new Promise<void>((resolve) => socket.close(() => resolve()));
}

/** An address to talk from. `zone`: the interface, which a link-local IPv6 address needs. */
interface LanAddress {
  readonly interfaceName: string;
  readonly host: string;
  readonly family: 4 | 6;
  /** Bits of the network's part: which machines are reached without a router. */
  readonly prefix: number;
}

interface InterfaceOptions {
  /** Address that the node listens on; `0.0.0.0` and `::` stand for all. */
  readonly bind: string;
  /** Only these, whatever they are; empty: the real ones. */
  readonly names: readonly string[];
}

interface FoundInterfaces {
  readonly interfaces: readonly Omit<LanInterface, 'problem'>[];
  /** One IPv4 and one link-local IPv6 address of each that is used; more would be repetition. */
  readonly addresses: readonly LanAddress[];
}

/** The interfaces of this machine that are up and have an address, and where to talk from. */
export async function listInterfaces(options: InterfaceOptions): Promise<FoundInterfaces> {
  const interfaces: Omit<LanInterface, 'problem'>[] = [];
  const addresses: LanAddress[] = [];
  for (const [name, infos = []] of Object.entries(networkInterfaces())) {
    const skipped = await whySkipped(name, infos, options);
    interfaces.push({ name, addresses: infos.map(({ address }) => address), skipped });
    if (skipped === null) addresses.push(...talkFrom(name, infos, options.bind));
  }
  if (addresses.length === 0 && isLoopback(options.bind)) return loopback(interfaces, options.bind);
  return { interfaces, addresses };
}

async function whySkipped(
  name: string,
  infos: readonly NetworkInterfaceInfo[],
  { bind, names }: InterfaceOptions,
): Promise<string | null> {
  if (names.length > 0) return names.includes(name) ? null : 'the settings name others';
  if (!isWildcard(bind)) {
    return infos.some(({ address }) => address === bind) ? null : 'the node listens on another';
  }
  const [first] = infos;
  if (first === undefined || first.internal) return 'it is the loopback';
  return await whyNotReal(name, first.mac);
}

function talkFrom(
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

/** Every address of 127.0.0.0/8 can be listened on, though the interface shows one only. */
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
