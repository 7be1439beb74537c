/**
 * Proxies to replicas. They listen on the ports that services publish, and inside
 * the network namespaces of attempts that connect to services with `--link`.
 */

import type { Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, Server, type Socket } from 'node:net';
import type { Protocol } from '../../../domain/runtimes/network-mode.ts';
import { canonicalAddress, isLoopback } from '../../../lib/ip-address.ts';
import { tcpOptions } from '../../../lib/keepalive.ts';
import { listenOn, servesAddress } from '../../../lib/net/listen-address.ts';
import { splice } from '../../../lib/net/splice.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LinkedNetwork, LinkedNetworks } from '../../../lib/ports/network.ts';
import { ClientHelloReader, isBrowser } from '../model/client-hello.ts';
import { type PublishedPort, publishedPortKey, type ServiceReplica } from '../model/routes.ts';
import { isPortFailure, type PortFailure, type PortStatus } from '../model/status.ts';
import { isWebPort } from '../model/web-ports.ts';
import type { LoadBalancer } from './load-balancer.ts';
import { peekRequestedHost } from './requested-host.ts';
import { tunnelProtocol } from './tunnels.ts';
import type { UdpProxy } from './udp-proxy.ts';

/** Delay before another attempt to listen on a port. */
const retryMs = 10_000;
/**
 * After another program was seen listening on a port, the gateway does not use that port for this
 * long, because the program may only be restarting.
 */
const restartMs = 5 * 60_000;

/** Poll interval for closing the listeners of attempts that have ended. */
const pollMs = 10_000;
/** Delay before retrying to listen in the network namespace of an attempt that uses `--link`. */
const linkRetryMs = 250;

export interface PublishedPortsDeps {
  readonly udp: Pick<UdpProxy, 'listen'>;
  readonly clock: Clock;
  readonly replicas: LoadBalancer;
  /** Registers a connection, and evicts others if the connection limit is exceeded. */
  trackConnection(socket: Socket): void;
  /** Called for the first failure to open a port, but not for those of the retries. */
  failed(port: number, problem: string): void;
  statusChanged(): void;
  /** Returns whether a host name addresses this node's console. */
  isOwnHost(host: string): boolean;
  /** Returns the service that a host name selects, if that service requires sign-in. */
  protectedServiceAt(host: string): string | undefined;
  /** Returns whether the gateway serves a host name even if a service publishes the web ports. */
  isGatewayHost(host: string): boolean;
  /** Returns whether the gateway itself listens on a TCP port. */
  isGatewayPort(port: number): boolean;
  isDirectPort(port: number): boolean;
  /** Hands a paused connection to the gateway's HTTPS or HTTP server. */
  handOverToGateway(client: Socket, isTls: boolean): void;
  /** Returns whether another process listens on the port. */
  isPortTaken(host: string, port: number, protocol: Protocol): Promise<boolean>;
}

type Listener = Server | UdpSocket;

/** Listens on the published ports. Each TCP connection or UDP session goes to one replica. */
export class PublishedPorts {
  readonly #deps: PublishedPortsDeps;
  /** These maps are keyed by `publishedPortKey`. A listener is null while its port is being checked. */
  readonly #listeners = new Map<string, { readonly port: number; listener: Listener | null }>();
  /** The result of the last attempt to open each port. */
  readonly #results = new Map<string, Pick<PortStatus, 'state' | 'error'>>();
  /** When another process was last seen listening on each port, in monotonic ms. */
  readonly #lastConflictMs = new Map<string, number>();
  #desired: readonly PublishedPort[] = [];
  #host: string | null = null;
  /** Ports reserved for Muster itself. */
  #ownPorts: readonly number[] = [];
  /** Ports still held by the gateway that this one replaces. */
  #shared: readonly number[] = [];
  #cancelRetry = () => {};

  constructor(deps: PublishedPortsDeps) {
    this.#deps = deps;
  }

  get servers(): readonly Server[] {
    return [...this.#listeners.values()].flatMap(({ listener }) =>
      listener instanceof Server ? [listener] : [],
    );
  }

  /** The ports that are listening. */
  get open(): readonly number[] {
    return [...this.#listeners.values()].flatMap(({ port, listener }) =>
      listener === null || (listener instanceof Server && !listener.listening) ? [] : [port],
    );
  }

  get status(): PortStatus[] {
    return this.#desired.map((published) => {
      const { port, protocol, address } = published;
      const result = this.#results.get(publishedPortKey(published)) ?? { state: 'opening' };
      return { port, ...(protocol && { protocol }), ...(address && { address }), ...result };
    });
  }

  /** Tries the ports again now, unless they are open. See `restartMs` for the guard. */
  retry(ports: readonly PublishedPort[], liftsGuard: boolean): void {
    for (const key of ports.map(publishedPortKey)) {
      if (liftsGuard) this.#lastConflictMs.delete(key);
      if (!isPortFailure(this.#results.get(key)?.state ?? 'opening')) continue;
      this.#results.delete(key);
      // A check that is in progress began before the request.
      if (this.#listeners.get(key)?.listener === null) this.#listeners.delete(key);
    }
    this.setPorts(this.#desired);
    this.#deps.statusChanged();
  }

  listen(host: string, ownPorts: readonly number[], shared: readonly number[]): void {
    this.#host = host;
    this.#ownPorts = ownPorts;
    this.#shared = shared;
    this.setPorts(this.#desired);
    this.#shared = [];
  }

  setPorts(desired: readonly PublishedPort[]): void {
    this.#desired = desired;
    const keys = new Set(desired.map(publishedPortKey));
    for (const [key, { listener }] of this.#listeners) {
      if (keys.has(key)) continue;
      listener?.close();
      this.#listeners.delete(key);
    }
    for (const key of this.#results.keys())
      if (!keys.has(key) && this.#results.delete(key)) this.#deps.statusChanged();
    for (const one of desired)
      if (!this.#listeners.has(publishedPortKey(one))) void this.#publish(one);
  }

  close(): void {
    this.#host = null;
    this.#cancelRetry();
    for (const { listener } of this.#listeners.values()) listener?.close();
    this.#listeners.clear();
  }

  /** Starts to listen, or records the failure and retries later. Never rejects. */
  async #publish(published: PublishedPort): Promise<void> {
    const { port, protocol = 'tcp' } = published;
    if (this.#host === null) return;
    const host = listenAddressOf(published, this.#host);
    if (host === undefined) return this.#record(published, 'elsewhere');
    const isCovered =
      ['::', host].includes(this.#host) ||
      (this.#host === '0.0.0.0' && servesAddress(this.#host, host));
    // The gateway's own listener passes these connections to `acceptWeb`.
    if (isWebPort(published) && isCovered && this.#deps.isGatewayPort(port))
      return this.#record(published, 'open');
    const isReserved = this.#deps.isGatewayPort(port) && !isWebPort({ port });
    if (isReserved || this.#ownPorts.includes(port)) return this.#fail(published, 'reserved');
    const { clock, isPortTaken } = this.#deps;
    const key = publishedPortKey(published);
    const entry: { readonly port: number; listener: Listener | null } = { port, listener: null };
    this.#listeners.set(key, entry);
    // SO_REUSEPORT is needed to take over from the previous gateway. It would also steal
    // connections from any other program that listens on this port with SO_REUSEPORT, so first
    // check that the port is free.
    if (!this.#shared.includes(port)) {
      const isTaken = await isPortTaken(host, port, protocol);
      if (this.#listeners.get(key) !== entry) return;
      if (isTaken) this.#lastConflictMs.set(key, clock.now());
      if (isTaken) return this.#fail(published, 'in_use');
      if (clock.now() - (this.#lastConflictMs.get(key) ?? Number.NEGATIVE_INFINITY) < restartMs)
        return this.#fail(published, 'recently_used');
    }
    const listener =
      protocol === 'udp'
        ? this.#deps.udp.listen(host, port, key)
        : this.#listenTcp(host, port, key);
    entry.listener = listener;
    try {
      await once(listener, 'listening');
      if (this.#listeners.get(key) === entry) this.#record(published, 'open');
    } catch (error) {
      if (this.#listeners.get(key) !== entry) return;
      listener.close();
      const code = error instanceof Error && 'code' in error ? error.code : undefined;
      if (code === 'EADDRINUSE') this.#lastConflictMs.set(key, clock.now());
      if (code === 'EADDRNOTAVAIL' && published.address !== undefined) {
        this.#record(published, 'elsewhere');
        this.#retryLater(key);
      } else if (code === 'EADDRINUSE') this.#fail(published, 'in_use');
      else if (code === 'EACCES') this.#fail(published, 'needs_root');
      else this.#fail(published, 'error', error instanceof Error ? error.message : String(error));
    }
  }

  /** Takes a connection to port 80 or 443. Returns false if no service publishes it at that address. */
  acceptWeb(socket: Socket): boolean {
    const local = canonicalAddress(socket.localAddress?.replace(/^::ffff:/, '') ?? '');
    const published = this.#desired.find(
      (one) => isWebPort(one) && one.port === socket.localPort && (one.address ?? local) === local,
    );
    if (published) void this.#dispatchByHost(socket, publishedPortKey(published));
    return published !== undefined;
  }

  /** Never rejects. */
  async #dispatchByHost(socket: Socket, key: string): Promise<void> {
    const { clock, isOwnHost, isGatewayHost, handOverToGateway } = this.#deps;
    const requested = await peekRequestedHost(socket, clock);
    if (requested === undefined) return;
    const { host, protocols, isTls } = requested;
    // Over TLS, the node's own addresses and names belong to the console.
    const isForGateway =
      protocols.includes(tunnelProtocol) ||
      (host === null ? isBrowser(requested) : isGatewayHost(host) || (isTls && isOwnHost(host)));
    socket.allowHalfOpen = !isForGateway;
    if (isForGateway) handOverToGateway(socket, isTls);
    else this.#forward(socket, key);
  }

  #forward(socket: Socket, key: string, guard?: Guard): void {
    const { replicas } = this.#deps;
    const choose = (tried: readonly string[]) => replicas.choose(key, tried);
    const held = replicas.hold(key, () => socket.destroyed);
    void proxyToReplica(socket, replicas, choose, held, guard);
  }

  #listenTcp(host: string, port: number, key: string): Server {
    const server = createServer(
      { ...tcpOptions, allowHalfOpen: true, pauseOnConnect: true },
      (socket) => {
        if (socket.destroyed) return;
        this.#deps.trackConnection(socket);
        if (isWebPort({ port })) void this.#dispatchByHost(socket, key);
        else if (this.#deps.isDirectPort(port)) {
          socket.allowHalfOpen = false;
          this.#deps.handOverToGateway(socket, false);
        } else this.#forward(socket, key, this.#browserGuard(port, socket));
      },
    ).on('error', () => undefined);
    return listenOn(server, { host, port, reusePort: true });
  }

  /**
   * Inspects the ClientHello, and diverts a browser that would send its sign-in cookie for another
   * service, because cookies ignore ports.
   */
  #browserGuard(port: number, client: Socket): Guard {
    const { replicas, protectedServiceAt, handOverToGateway } = this.#deps;
    let reader: ClientHelloReader | null = new ClientHelloReader();
    return (bytes, unsplice) => {
      if (reader === null) return true;
      const hello = reader.read(bytes);
      if (hello === undefined) return true;
      const owner = hello?.host && isBrowser(hello) ? protectedServiceAt(hello.host) : undefined;
      const isDiverted = owner !== undefined && owner !== replicas.serviceAtPort(port);
      if (isDiverted) {
        unsplice();
        client.pause().unshift(reader.received);
        handOverToGateway(client, true);
      }
      reader = null;
      return !isDiverted;
    };
  }

  #fail(published: PublishedPort, failure: PortFailure, error?: string): void {
    const key = publishedPortKey(published);
    if (!isPortFailure(this.#results.get(key)?.state ?? 'opening'))
      this.#deps.failed(published.port, error ?? failure);
    this.#record(published, failure, error);
    this.#retryLater(key);
  }

  #record(published: PublishedPort, state: PortStatus['state'], error?: string): void {
    const key = publishedPortKey(published);
    if (this.#results.get(key)?.state === state) return;
    this.#results.set(key, { state, ...(error && { error: error.slice(0, 200) }) });
    this.#deps.statusChanged();
  }

  #retryLater(key: string): void {
    this.#listeners.delete(key);
    this.#cancelRetry();
    this.#cancelRetry = this.#deps.clock.after(retryMs, () => this.setPorts(this.#desired));
  }
}

/**
 * Returns the address on which to publish a port. Undefined if the node's `bind` setting excludes the
 * requested address. Loopback addresses are always allowed.
 */
function listenAddressOf({ address }: PublishedPort, bind: string): string | undefined {
  if (address === undefined) return bind;
  const isAllowed = ['0.0.0.0', '::', address].includes(bind) || isLoopback(address);
  return isAllowed ? address : undefined;
}

/**
 * Inspects client data. Returns false, after calling `unsplice`, if the data must not reach the
 * replica.
 */
type Guard = (bytes: Buffer, unsplice: () => void) => boolean;

/**
 * Connects the client to a ready replica, or closes it if none is reachable. Never rejects.
 * @param held The result of `LoadBalancer.hold`.
 */
async function proxyToReplica(
  client: Socket,
  replicas: LoadBalancer,
  choose: (tried: readonly string[]) => ServiceReplica | undefined,
  held: Promise<void> | null,
  guard: Guard = () => true,
): Promise<void> {
  await held;
  const tried: string[] = [];
  for (;;) {
    const replica = choose(tried);
    if (replica === undefined) return void client.destroy();
    try {
      const socket = await replicas.connections.openSocket(replica, client.remoteAddress);
      if (client.destroyed) return void socket.destroy();
      replicas.acquire(replica.id);
      socket.once('close', () => replicas.release(replica.id));
      const unsplice = splice(client, socket, (bytes) =>
        guard(bytes, () => {
          unsplice();
          socket.destroy();
        }),
      );
      return;
    } catch {
      replicas.markUnreachable(replica.id);
      tried.push(replica.id);
    }
  }
}

/**
 * Lets attempts on this node reach linked services by name, by listening in each attempt's network
 * namespace.
 */
export class LinkedPorts {
  readonly #deps: Pick<PublishedPortsDeps, 'clock' | 'replicas' | 'trackConnection'>;
  readonly #networks: LinkedNetworks;
  /** Keyed by network and service. A server is added before its socket has been obtained. */
  readonly #servers = new Map<string, Server>();
  #cancelPoll = () => {};
  #isClosed = false;

  constructor(
    deps: Pick<PublishedPortsDeps, 'clock' | 'replicas' | 'trackConnection'>,
    networks: LinkedNetworks,
  ) {
    this.#deps = deps;
    this.#networks = networks;
  }

  get servers(): readonly Server[] {
    return [...this.#servers.values()];
  }

  /** Resolves when the current links are listening or have failed. Never rejects. */
  async listen(): Promise<void> {
    this.#networks.watch(() => void this.#reconcile());
    await this.#reconcile();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelPoll();
    for (const server of this.servers) server.close();
    this.#servers.clear();
  }

  /** Opens and closes listeners to match the recorded links. Never rejects. */
  async #reconcile(): Promise<void> {
    if (this.#isClosed) return;
    const recorded = new Map(
      this.#networks
        .linkedNetworks()
        .flatMap(({ id, links }) =>
          links.map((link) => [[id, link.service].join(' '), { id, link }] as const),
        ),
    );
    for (const [key, server] of this.#servers) {
      if (recorded.has(key)) continue;
      server.close();
      this.#servers.delete(key);
    }
    this.#cancelPoll();
    // Keep polling for attempts that have ended, because a listening socket keeps their network
    // namespace alive.
    if (recorded.size > 0) this.#reconcileAfter(pollMs);
    const missing = [...recorded].filter(([key]) => !this.#servers.has(key));
    await Promise.all(missing.map(([key, { id, link }]) => this.#open(key, id, link)));
  }

  #reconcileAfter(delayMs: number): void {
    this.#cancelPoll();
    if (!this.#isClosed)
      this.#cancelPoll = this.#deps.clock.after(delayMs, () => void this.#reconcile());
  }

  async #open(key: string, network: string, { service, port }: LinkedNetwork['links'][number]) {
    const { trackConnection, replicas } = this.#deps;
    const server = createServer(
      { ...tcpOptions, allowHalfOpen: true, pauseOnConnect: true },
      (socket) => {
        trackConnection(socket);
        void proxyToReplica(
          socket,
          replicas,
          (tried) => replicas.chooseLinked(service, port, tried),
          replicas.holdLinked(service, port, () => socket.destroyed),
        );
      },
    ).on('error', () => undefined);
    this.#servers.set(key, server);
    try {
      server.listen({ fd: await this.#networks.listen(network, service) });
      await once(server, 'listening');
      // The attempt may have ended, or the gateway retired, in the meantime.
      if (this.#servers.get(key) !== server) server.close();
    } catch {
      if (this.#servers.get(key) === server) this.#servers.delete(key);
      this.#reconcileAfter(linkRetryMs);
    }
  }
}
