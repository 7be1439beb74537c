/**
 * TCP proxies to replicas. They listen on the ports that services publish on every node, and inside
 * the network namespaces of attempts that connect to services with `--link`.
 */
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { tcpOptions } from '../../lib/net/listeners.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LinkedNetwork, LinkedNetworks } from '../../lib/ports/network.ts';
import { ClientHelloReader, exposesSessionCookie } from '../model/client-hello.ts';
import { CookieRedactor } from '../model/cookie-redactor.ts';
import type { ServiceReplica } from '../model/routes.ts';
import { type LoadBalancer, publishedPortKey } from './load-balancer.ts';
import { splice } from './splice.ts';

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
  readonly clock: Clock;
  readonly replicas: LoadBalancer;
  /** Registers a connection, and evicts others if the connection limit is exceeded. */
  trackConnection(socket: Socket): void;
  failed(port: number, problem: string): void;
  /** Returns whether a host name addresses this node's console. */
  isOwnHost(host: string): boolean;
  /**
   * Hands a browser's connection to the HTTPS server, which responds with the correct URL.
   * @param received The bytes already read from the connection.
   */
  handOverToGateway(browser: Socket, received: Buffer): void;
  /** Returns whether another process listens on the port. */
  isPortTaken(host: string, port: number): Promise<boolean>;
}

/** Proxies each TCP connection on a published port to one replica, regardless of the protocol. */
export class PublishedPorts {
  readonly #deps: PublishedPortsDeps;
  readonly #servers = new Map<number, Server>();
  /**
   * The error for each port that cannot be published. Only the first failure is passed to `failed`.
   */
  readonly #failed = new Map<number, string>();
  /** When another process was last seen listening on each port, in monotonic ms. */
  readonly #lastConflictMs = new Map<number, number>();
  #desired: readonly number[] = [];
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
    return [...this.#servers.values()];
  }

  /** The ports that are listening. */
  get open(): readonly number[] {
    return [...this.#servers].flatMap(([port, { listening }]) => (listening ? [port] : []));
  }

  /** The ports that cannot be published, with the reason. */
  get taken(): readonly { readonly port: number; readonly problem: string }[] {
    return [...this.#failed].map(([port, problem]) => ({ port, problem: problem.slice(0, 200) }));
  }

  listen(host: string, ownPorts: readonly number[], shared: readonly number[]): void {
    this.#host = host;
    this.#ownPorts = ownPorts;
    this.#shared = shared;
    this.setPorts(this.#desired);
    this.#shared = [];
  }

  setPorts(desired: readonly number[]): void {
    this.#desired = desired;
    for (const [port, server] of this.#servers) {
      if (desired.includes(port)) continue;
      server.close();
      this.#servers.delete(port);
    }
    for (const port of this.#failed.keys()) if (!desired.includes(port)) this.#failed.delete(port);
    for (const port of desired) if (!this.#servers.has(port)) this.#open(port);
  }

  close(): void {
    this.#host = null;
    this.#cancelRetry();
    for (const server of this.#servers.values()) server.close();
    this.#servers.clear();
  }

  #open(port: number): void {
    const host = this.#host;
    if (host === null) return;
    if (this.#ownPorts.includes(port)) return this.#fail(port, 'the port is reserved for Muster');
    const { clock } = this.#deps;
    const server = createServer({ ...tcpOptions, allowHalfOpen: true, pauseOnConnect: true });
    this.#servers.set(port, server);
    server
      .on('connection', (socket) => {
        this.#deps.trackConnection(socket);
        void proxyToReplica(
          socket,
          this.#deps.replicas,
          (tried) => this.#deps.replicas.choose(publishedPortKey(port), tried),
          this.#browserGuard(port, socket),
        );
      })
      .on('listening', () => this.#failed.delete(port))
      .on('error', ({ message, code }: NodeJS.ErrnoException) => {
        if (code === 'EADDRINUSE') this.#lastConflictMs.set(port, clock.now());
        this.#servers.delete(port);
        this.#fail(port, message);
      });
    // SO_REUSEPORT is needed to take over from the previous gateway. It would also steal
    // connections from any other program that listens on this port with SO_REUSEPORT, so first
    // check that the port is free.
    const listen = () => void server.listen({ host, port, reusePort: true });
    if (this.#shared.includes(port)) return listen();
    void this.#deps.isPortTaken(host, port).then((isTaken) => {
      if (this.#servers.get(port) !== server) return;
      if (isTaken) this.#lastConflictMs.set(port, clock.now());
      const freeMs = clock.now() - (this.#lastConflictMs.get(port) ?? Number.NEGATIVE_INFINITY);
      if (freeMs >= restartMs) return listen();
      this.#servers.delete(port);
      const problem = isTaken
        ? 'the port is already in use'
        : 'the port was in use within the last five minutes; will retry after that';
      this.#fail(port, problem);
    });
  }

  /**
   * Inspects the ClientHello, and diverts a browser that would send its Muster session cookie to
   * the service.
   */
  #browserGuard(port: number, client: Socket): Guard {
    const { replicas, isOwnHost, handOverToGateway } = this.#deps;
    let reader: ClientHelloReader | null = new ClientHelloReader();
    return (bytes, unsplice) => {
      if (reader === null) return true;
      const hello = reader.read(bytes);
      if (hello === undefined) return true;
      const isDiverted =
        hello !== null &&
        exposesSessionCookie(hello, replicas.serviceAtPort(port) ?? '', isOwnHost);
      if (isDiverted) {
        unsplice();
        handOverToGateway(client, reader.received);
      }
      reader = null;
      return !isDiverted;
    };
  }

  #fail(port: number, problem: string): void {
    if (!this.#failed.has(port)) this.#deps.failed(port, problem);
    this.#failed.set(port, problem);
    this.#cancelRetry();
    this.#cancelRetry = this.#deps.clock.after(retryMs, () => this.setPorts(this.#desired));
  }
}

/**
 * Inspects client data. Returns false, after calling `unsplice`, if the data must not reach the
 * replica.
 */
type Guard = (bytes: Buffer, unsplice: () => void) => boolean;

/** Connects the client to a ready replica, or closes it if none is reachable. Never rejects. */
async function proxyToReplica(
  client: Socket,
  replicas: LoadBalancer,
  choose: (tried: readonly string[]) => ServiceReplica | undefined,
  guard: Guard = () => true,
): Promise<void> {
  const tried: string[] = [];
  for (;;) {
    const replica = choose(tried);
    if (replica === undefined) return void client.destroy();
    try {
      const socket = await replicas.connections.openSocket(replica);
      if (client.destroyed) return void socket.destroy();
      replicas.acquire(replica.id);
      socket.once('close', () => replicas.release(replica.id));
      const redactor = new CookieRedactor();
      const unsplice = splice(client, socket, (bytes) => {
        redactor.redact(bytes);
        return guard(bytes, () => {
          unsplice();
          socket.destroy();
        });
      });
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
        void proxyToReplica(socket, replicas, (tried) =>
          replicas.chooseLinked(service, port, tried),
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
