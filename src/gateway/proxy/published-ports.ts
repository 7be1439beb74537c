import { createServer, type Server, type Socket } from 'node:net';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LinkedNetwork, LinkedNetworks } from '../../lib/ports/network.ts';
import { ClientHelloReader, showsSession } from '../model/client-hello.ts';
import { CookieRedactor } from '../model/cookie-redactor.ts';
import type { ServiceReplica } from '../model/routes.ts';
import { type LoadBalancer, publishedAt } from './load-balancer.ts';
import { splice } from './splice.ts';

/** Until a port is tried again that could not be had. */
const retryMs = 10_000;
/** So long a port stays that of a program that had it: it may only be restarted, or upgraded. */
const restartMs = 5 * 60_000;

/** How often it is looked for attempts that have ended. */
const lookMs = 10_000;

export interface PublishedPortsDeps {
  readonly clock: Clock;
  readonly replicas: LoadBalancer;
  /** Counts a connection, and ends others where there are too many. */
  arrived(socket: Socket): void;
  failed(port: number, problem: string): void;
  /** Does this name lead to the console of this machine? */
  isOwnHost(host: string): boolean;
  /** Tells a browser by which name it is to come. @param heard what it has said so far */
  sendBack(browser: Socket, heard: Buffer): void;
  /** Does somebody listen there already? */
  isPortTaken(host: string, port: number): Promise<boolean>;
}

/** Ports that lead to a service each, whatever is spoken there: one connection to one replica. */
export class PublishedPorts {
  readonly #deps: PublishedPortsDeps;
  readonly #servers = new Map<number, Server>();
  /** Why they cannot be had, as it was told. */
  readonly #failed = new Map<number, string>();
  /** When something else listened there, monotonic ms. */
  readonly #takenMs = new Map<number, number>();
  #wanted: readonly number[] = [];
  #host: string | null = null;
  /** Of Muster itself. */
  #ownPorts: readonly number[] = [];
  /** Another gateway of this node has them, and lets go of them soon. */
  #shared: readonly number[] = [];
  #cancelRetry = () => {};

  constructor(deps: PublishedPortsDeps) {
    this.#deps = deps;
  }

  get servers(): readonly Server[] {
    return [...this.#servers.values()];
  }

  /** Those that are open. */
  get open(): readonly number[] {
    return [...this.#servers].flatMap(([port, { listening }]) => (listening ? [port] : []));
  }

  /** Those that cannot be had. */
  get taken(): readonly { readonly port: number; readonly problem: string }[] {
    return [...this.#failed].map(([port, problem]) => ({ port, problem: problem.slice(0, 200) }));
  }

  listen(host: string, ownPorts: readonly number[], shared: readonly number[]): void {
    this.#host = host;
    this.#ownPorts = ownPorts;
    this.#shared = shared;
    this.follow(this.#wanted);
    this.#shared = [];
  }

  follow(wanted: readonly number[]): void {
    this.#wanted = wanted;
    for (const [port, server] of this.#servers) {
      if (wanted.includes(port)) continue;
      server.close();
      this.#servers.delete(port);
    }
    for (const port of this.#failed.keys()) if (!wanted.includes(port)) this.#failed.delete(port);
    for (const port of wanted) if (!this.#servers.has(port)) this.#open(port);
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
    if (this.#ownPorts.includes(port)) return this.#fail(port, 'Muster itself uses it');
    const { clock } = this.#deps;
    const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };
    const server = createServer({ ...options, allowHalfOpen: true, pauseOnConnect: true });
    // All of them together have a bound, too: see `arrived`.
    server.maxConnections = limits.gatewayConnectionsMax;
    this.#servers.set(port, server);
    server
      .on('connection', (socket) => {
        this.#deps.arrived(socket);
        void lead(
          socket,
          this.#deps.replicas,
          (tried) => this.#deps.replicas.choose(publishedAt(port), tried),
          this.#browserGuard(port, socket),
        );
      })
      .on('listening', () => this.#failed.delete(port))
      .on('error', ({ message, code }: NodeJS.ErrnoException) => {
        if (code === 'EADDRINUSE') this.#takenMs.set(port, clock.now());
        this.#servers.delete(port);
        this.#fail(port, message);
      });
    // Beside the gateway that it takes over from. Others who share their ports would lose visitors to it.
    const listen = () => void server.listen({ host, port, reusePort: true });
    if (this.#shared.includes(port)) return listen();
    void this.#deps.isPortTaken(host, port).then((isTaken) => {
      if (this.#servers.get(port) !== server) return;
      if (isTaken) this.#takenMs.set(port, clock.now());
      const freeMs = clock.now() - (this.#takenMs.get(port) ?? Number.NEGATIVE_INFINITY);
      if (freeMs >= restartMs) return listen();
      this.#servers.delete(port);
      const problem = isTaken
        ? 'something else listens there'
        : 'something else listened there in the last five minutes: after that it is tried again';
      this.#fail(port, problem);
    });
  }

  /** Looks at how a visitor begins: it may be a browser that would show the service who is signed in here. */
  #browserGuard(port: number, visitor: Socket): Guard {
    const { replicas, isOwnHost, sendBack } = this.#deps;
    let reader: ClientHelloReader | null = new ClientHelloReader();
    return (bytes, part) => {
      if (reader === null) return true;
      const hello = reader.read(bytes);
      if (hello === undefined) return true;
      const isToGo = hello !== null && showsSession(hello, replicas.at(port) ?? '', isOwnHost);
      if (isToGo) {
        part();
        sendBack(visitor, reader.received);
      }
      reader = null;
      return !isToGo;
    };
  }

  #fail(port: number, problem: string): void {
    if (!this.#failed.has(port)) this.#deps.failed(port, problem);
    this.#failed.set(port, problem);
    this.#cancelRetry();
    this.#cancelRetry = this.#deps.clock.after(retryMs, () => this.follow(this.#wanted));
  }
}

/** Sees what a visitor says. False: it is not for the replica, and `part` has been called. */
type Guard = (bytes: Buffer, part: () => void) => boolean;

/** To one replica that is ready. Never rejects. */
async function lead(
  visitor: Socket,
  replicas: LoadBalancer,
  choose: (tried: readonly string[]) => ServiceReplica | undefined,
  guard: Guard = () => true,
): Promise<void> {
  const tried: string[] = [];
  for (;;) {
    const replica = choose(tried);
    if (replica === undefined) return void visitor.destroy();
    try {
      const socket = await replicas.connections.openSocket(replica);
      if (visitor.destroyed) return void socket.destroy();
      replicas.took(replica.id);
      socket.once('close', () => replicas.gaveBack(replica.id));
      const hider = new CookieRedactor();
      const part = splice(visitor, socket, (bytes) => {
        hider.hide(bytes);
        return guard(bytes, () => {
          part();
          socket.destroy();
        });
      });
      return;
    } catch {
      replicas.unreachable(replica.id);
      tried.push(replica.id);
    }
  }
}

/** Services that attempts of this node reach by name: opened in the network of each that is to. */
export class LinkedPorts {
  readonly #deps: Pick<PublishedPortsDeps, 'clock' | 'replicas' | 'arrived'>;
  readonly #networks: LinkedNetworks;
  readonly #servers = new Map<string, readonly Server[]>();
  #cancelLook = () => {};
  #isClosed = false;

  constructor(
    deps: Pick<PublishedPortsDeps, 'clock' | 'replicas' | 'arrived'>,
    networks: LinkedNetworks,
  ) {
    this.#deps = deps;
    this.#networks = networks;
  }

  get servers(): readonly Server[] {
    return [...this.#servers.values()].flat();
  }

  listen(): void {
    this.#networks.watch(() => this.#look());
    this.#look();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelLook();
    for (const server of this.servers) server.close();
    this.#servers.clear();
  }

  #look(): void {
    if (this.#isClosed) return;
    const networks = new Map(this.#networks.linkedNetworks().map((each) => [each.id, each]));
    for (const [id, servers] of this.#servers) {
      if (networks.has(id)) continue;
      for (const server of servers) server.close();
      this.#servers.delete(id);
    }
    for (const network of networks.values()) {
      if (!this.#servers.has(network.id)) this.#servers.set(network.id, this.#open(network));
    }
    this.#cancelLook();
    // An open port keeps the network of an attempt that has ended.
    if (networks.size > 0) this.#cancelLook = this.#deps.clock.after(lookMs, () => this.#look());
  }

  #open(network: LinkedNetwork): readonly Server[] {
    const { arrived, replicas } = this.#deps;
    const servers = network.links.map(({ service, address: host, port }) => ({
      server: createServer(
        { noDelay: true, allowHalfOpen: true, pauseOnConnect: true },
        (socket) => {
          arrived(socket);
          void lead(socket, replicas, (tried) => replicas.chooseLinked(service, port, tried));
        },
      ).on('error', () => undefined),
      place: { host, port, reusePort: true },
    }));
    network.within(() => {
      for (const { server, place } of servers) server.listen(place);
    });
    return servers.map(({ server }) => server);
  }
}
