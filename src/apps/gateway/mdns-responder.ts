/** Publishes the names of services, or of the cluster, on the local network with multicast DNS. */
import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { BlockList } from 'node:net';
import { networkInterfaces } from 'node:os';
import { listInterfaces } from '../../cluster/membership/discovery/lan-sockets.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { SourceRates } from '../../lib/rate-limit.ts';
import { mdnsQuery, mdnsResponse, readMdns } from './model/mdns.ts';

const mdns = { address: '224.0.0.251', port: 5353 } as const;
/**
 * Poll interval for network interfaces. There is no portable event for interface or address
 * changes.
 */
const interfacePollMs = 10_000;
/** How long to wait for the owner of a name to respond to a probe. */
const probeMs = 750;
/** How long the responder stays silent for a name after another host has claimed it. */
const conflictBackoffMs = 3600_000;
/**
 * Limits duplicate responses, since every gateway receives each query. A gateway waits for a random
 * delay, and does not respond if this many others have responded first.
 */
const responsesMax = 3;
/** The number of senders that have their own rate limit. Further senders share one. */
const sendersMax = 1024;
const waitMinMs = 20;
const waitMaxMs = 120;
/** A fallback responder waits until every other one has had its turn. */
const fallbackWaitMs = 2 * waitMaxMs;

interface InterfaceSocket {
  readonly host: string;
  readonly network: BlockList;
  readonly socket: Socket;
}

export interface MdnsResponderOptions {
  readonly clock: Clock;
  /** The address that the node listens on. `0.0.0.0` means all interfaces. */
  readonly bind: string;
  /** Returns a random number in [0, 1). */
  random(): number;
  /** Returns whether to publish this name, which is given without `.local`. */
  isPublished(name: string): boolean;
  /**
   * Returns whether a Muster responder at this address may publish the same names. Otherwise its
   * response is a conflict. Default: true.
   */
  isPeer?(address: string): boolean;
  /** Returns whether clients should get this node's address only if no other node responds. */
  isFallback?(): boolean;
}

/**
 * Responds to queries for `NAME.local` with this node's address, for every published name that no
 * host owns.
 */
export class MdnsResponder {
  readonly #options: MdnsResponderOptions;
  readonly #sockets = new Map<string, InterfaceSocket>();
  /** When each name was probed, in monotonic ms. */
  readonly #probed = new Map<string, number>();
  /** Until when each name counts as owned by another host, in monotonic ms. */
  readonly #taken = new Map<string, number>();
  /** For each name with a delayed response, the number of responses seen from other gateways. */
  readonly #waiting = new Map<string, number>();
  readonly #rates = new SourceRates(
    limits.mdnsPacketsPerSecond,
    limits.mdnsPacketsPerSecond,
    sendersMax,
  );
  #lastInterfaces = '';
  #cancelPoll: () => void = () => {};
  #isStopped = false;

  constructor(options: MdnsResponderOptions) {
    this.#options = options;
  }

  /** Resolves once the responder listens on every usable interface. Never rejects. */
  async start(): Promise<void> {
    await this.#pollInterfaces().catch(() => {
      this.#lastInterfaces = '';
    });
    if (this.#isStopped) return this.stop();
    this.#cancelPoll = this.#options.clock.after(interfacePollMs, () => void this.start());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPoll();
    for (const { socket } of this.#sockets.values()) socket.close();
    this.#sockets.clear();
  }

  /**
   * Probes the names of new services for conflicts, so that the result is known before the first
   * query.
   */
  probe(names: readonly string[]): void {
    for (const name of names) this.#isFree(`${name}.local`);
    for (const known of this.#probed.keys()) {
      if (!this.#options.isPublished(labelOf(known))) this.#probed.delete(known);
    }
  }

  /** Returns whether another host has claimed the name, which is given without `.local`. */
  isTaken(name: string): boolean {
    return (this.#taken.get(`${name}.local`) ?? 0) > this.#options.clock.now();
  }

  async #pollInterfaces(): Promise<void> {
    const snapshot = JSON.stringify(networkInterfaces());
    if (snapshot === this.#lastInterfaces) return;
    const { addresses } = await listInterfaces({ bind: this.#options.bind, names: [] });
    const prefixes = new Map(
      addresses.flatMap((each) => (each.family === 4 ? [[each.host, each.prefix] as const] : [])),
    );
    for (const [host, { socket }] of this.#sockets) {
      if (prefixes.has(host)) continue;
      socket.close();
      this.#sockets.delete(host);
    }
    for (const [host, prefix] of prefixes) {
      if (!this.#sockets.has(host)) this.#sockets.set(host, await this.#openSocket(host, prefix));
    }
    this.#lastInterfaces = snapshot;
  }

  /**
   * Opens the socket for one interface. It is bound to the multicast group, so unicast packets
   * still reach the system's own responder, and responses have the required source port 5353.
   */
  async #openSocket(host: string, prefix: number): Promise<InterfaceSocket> {
    const socket = createSocket({ type: 'udp4', reuseAddr: true });
    const network = new BlockList();
    network.addSubnet(host, prefix, 'ipv4');
    const iface = { host, network, socket };
    socket.bind(mdns.port, mdns.address);
    await once(socket, 'listening');
    socket.on('error', () => {});
    socket.addMembership(mdns.address, host);
    socket.setMulticastInterface(host);
    socket.setMulticastTTL(255);
    socket.on('message', (bytes, from) => this.#onPacket(iface, bytes, from));
    return iface;
  }

  #onPacket(iface: InterfaceSocket, bytes: Buffer, from: RemoteInfo): void {
    // Ignore packets from other subnets, because every socket receives the packets of all
    // interfaces.
    if (!iface.network.check(from.address, 'ipv4')) return;
    const isWithinRate = () => this.#rates.take(this.#options.clock.now(), from.address);
    const message = isWithinRate() ? readMdns(bytes) : undefined;
    if (message === undefined) return;
    for (const { name, isGateway } of message.answers) {
      const isPeer =
        isGateway && (this.#isOwn(from.address) || (this.#options.isPeer?.(from.address) ?? true));
      const count = this.#waiting.get(name);
      if (isPeer && count !== undefined) this.#waiting.set(name, count + 1);
      if (!isPeer && this.#options.isPublished(labelOf(name))) {
        this.#taken.set(name, this.#options.clock.now() + conflictBackoffMs);
      }
    }
    for (const { name, type, isUnicast } of message.questions) {
      if (!this.#options.isPublished(labelOf(name)) || !this.#isFree(name)) continue;
      if (from.port !== mdns.port) {
        // Rate-limit unicast responses, or one packet with a forged source and many questions would be
        // amplified.
        if (!isWithinRate()) return;
        const response = mdnsResponse(name, iface.host, { id: message.id, type });
        this.#respondDirectly(iface, response, from);
      } else this.#respondLater(iface, name, isUnicast ? from.address : mdns.address);
    }
  }

  #isOwn(address: string): boolean {
    return this.#sockets.has(address);
  }

  /** Other nodes cannot see this response, but the client uses only the first one. */
  #respondDirectly(iface: InterfaceSocket, response: Uint8Array, to: RemoteInfo): void {
    const send = () => {
      if (this.#sockets.get(iface.host) === iface)
        iface.socket.send(response, to.port, to.address, () => {});
    };
    if (this.#options.isFallback?.()) this.#options.clock.after(fallbackWaitMs, send);
    else send();
  }

  #respondLater({ socket, host }: InterfaceSocket, name: string, to: string): void {
    if (this.#waiting.has(name)) return;
    this.#waiting.set(name, 0);
    const { clock, random } = this.#options;
    const [delayMs, countMax] = this.#options.isFallback?.()
      ? [fallbackWaitMs, 1]
      : [waitMinMs, responsesMax];
    clock.after(delayMs + random() * (waitMaxMs - waitMinMs), () => {
      const count = this.#waiting.get(name) ?? 0;
      this.#waiting.delete(name);
      if (this.#isStopped || count >= countMax || !this.#isFree(name)) return;
      socket.send(mdnsResponse(name, host), mdns.port, to, () => {});
    });
  }

  /**
   * Returns whether no host is known to own the name. For a new name, sends a probe and returns
   * false.
   */
  #isFree(name: string): boolean {
    const now = this.#options.clock.now();
    if ((this.#taken.get(name) ?? 0) > now) return false;
    // After a conflict, probe again, because the other host may still own the name.
    if (this.#taken.delete(name)) this.#probed.delete(name);
    const probedAt = this.#probed.get(name);
    if (probedAt !== undefined) return now - probedAt > probeMs;
    this.#probed.set(name, now);
    for (const { socket } of this.#sockets.values()) {
      socket.send(mdnsQuery(name), mdns.port, mdns.address, () => {});
    }
    return false;
  }
}

/** Returns `web` for `web.local`, and an empty string for any other form of name. */
function labelOf(name: string): string {
  return /^([^.]+)\.local$/.exec(name)?.[1] ?? '';
}
