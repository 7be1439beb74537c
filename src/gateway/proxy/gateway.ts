import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import {
  createServer as createPlainServer,
  type Server as PlainServer,
  type Socket,
} from 'node:net';
import {
  createSecureContext,
  createServer,
  type SecureContext,
  type Server,
  type TLSSocket,
} from 'node:tls';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import { toMusterError } from '../../lib/errors.ts';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { LinkedNetworks, Loopback } from '../../lib/ports/network.ts';
import { tlsServerOptions } from '../../lib/tls-options.ts';
import type { GatewayReport } from '../model/access-log.ts';
import { coversHost, type OwnCertificates } from '../model/custom-certificates.ts';
import type { RequestHead } from '../model/http1.ts';
import { type ServiceRoutes, serviceOfHost } from '../model/routes.ts';
import type { ServiceCertificate } from '../ports.ts';
import { AccessLog, type AccessRecord } from './access-log.ts';
import { ReplicaConnections } from './connection-pool.ts';
import type { Refusal } from './error-response.ts';
import { Http1Connection } from './http1-connection.ts';
import type { Http2Connections } from './http2-connections.ts';
import { LoadBalancer } from './load-balancer.ts';
import { LinkedPorts, PublishedPorts } from './published-ports.ts';
import { Tunnels, tunnelProtocol } from './tunnels.ts';

/** How often what takes long is looked after, while there is anything. */
const sweepMs = 1000;

/** Certificates are renewed every few weeks: so often it is asked whether there is another one. */
const askAgainMs = 3600_000;

export interface GatewayDeps {
  readonly clock: Clock;
  readonly nodeId: string;
  readonly credentials: TlsCredentials;
  readonly loopback: Loopback;
  readonly networks: LinkedNetworks;
  /** A port that leads to a service cannot be had here. */
  publishFailed(port: number, problem: string): void;
  isPortTaken(host: string, port: number): Promise<boolean>;
  /** New connections go to those that listen beside these. Resolves when these may close. */
  passPortsOn(servers: readonly PlainServer[]): Promise<void>;
  /** Null: there is none now. Never rejects. */
  certificateFor(service: string): Promise<ServiceCertificate | null>;
}

/** Who else listens on this machine. */
interface BesideIt {
  /** Ports of Muster itself. */
  readonly ownPorts: readonly number[];
  /** Ports that lead to services at the gateway whose place this one takes. */
  readonly published: readonly number[];
}

interface OpenClient {
  check(now: number): void;
  retire(): void;
}

/** The way in to the services of a cluster, on one node. */
export class Gateway {
  readonly replicas: LoadBalancer;
  readonly visits = new AccessLog();
  readonly #deps: GatewayDeps;
  #credentials: TlsCredentials;
  #ownContext: SecureContext;
  /** What is shown to visitors, by service. */
  readonly #shown = new Map<string, { readonly context: SecureContext; askedMs: number }>();
  /** What people have brought for names of their own. */
  #own: readonly { readonly hosts: readonly string[]; readonly context: SecureContext }[] = [];
  readonly #asking = new Map<string, Promise<SecureContext | null>>();
  readonly #connections = new FairShare<Socket>(limits.gatewayConnectionsMax);
  readonly #sockets = new Set<Socket>();
  readonly #visitors = new Map<object, OpenClient>();
  #http2: Http2Connections | null = null;
  #server: Server | null = null;
  #plainServer: PlainServer | null = null;
  readonly #tunnels: Tunnels;
  readonly #published: PublishedPorts;
  readonly #linked: LinkedPorts;
  #cancelSweep: (() => void) | null = null;
  #whenEmpty: (() => void) | null = null;

  constructor(deps: GatewayDeps) {
    this.#deps = deps;
    this.#credentials = deps.credentials;
    this.#ownContext = contextOf(deps.credentials);
    this.#tunnels = new Tunnels(deps.credentials);
    const { clock, nodeId: ownNodeId, loopback } = deps;
    const connections = new ReplicaConnections({
      clock,
      ownNodeId,
      loopback,
      openTunnel: (replica, timeoutMs) => this.#tunnels.open(replica, timeoutMs),
    });
    this.replicas = new LoadBalancer({ clock, ownNodeId, connections });
    const arrived = (socket: Socket) => this.#arrived(socket);
    const shared = { clock, replicas: this.replicas, arrived };
    this.#published = new PublishedPorts({
      ...shared,
      failed: deps.publishFailed,
      isPortTaken: deps.isPortTaken,
      isOwnHost: (host) =>
        new X509Certificate(this.#credentials.certificatePem).checkHost(host) !== undefined,
      sendBack: (browser, heard) => {
        browser.pause().unshift(heard);
        if (this.#server?.emit('connection', browser) !== true) browser.destroy();
      },
    });
    this.#linked = new LinkedPorts(shared, deps.networks);
  }

  get port(): number {
    const address = this.#server?.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Ports that lead to services, as far as they could be had. */
  get publishedPorts(): readonly number[] {
    return this.#published.open;
  }

  /**
   * Listens beside another gateway of this node, if there is one, which stops then: no visitor meets a closed
   * port. Rejects with UNAVAILABLE when the port cannot be had.
   */
  async listen(
    host: string,
    port: number,
    { ownPorts = [], published = [] }: Partial<BesideIt> = {},
  ): Promise<void> {
    const server = createServer(
      {
        ...tlsServerOptions(this.#credentials),
        noDelay: true,
        keepAlive: true,
        keepAliveInitialDelay: 30_000,
        requestCert: true,
        // Browsers have no certificate; whoever shows one is judged by it.
        rejectUnauthorized: false,
        handshakeTimeout: limits.gatewayHeadMsMax,
        ALPNProtocols: ['h2', 'http/1.1', tunnelProtocol],
        SNICallback: (name, done) => {
          void this.#contextFor(name).then((context) => done(null, context));
        },
      },
      (socket) => this.#accept(socket),
    );
    server.on('connection', (socket: Socket) => this.#arrived(socket));
    server.on('tlsClientError', (_error, socket) => void socket.destroy());
    server.listen({ host, port, reusePort: true });
    await listening(server);
    this.#server = server;
    this.#published.listen(host, [this.port, ...ownPorts], published);
    this.#linked.listen();
  }

  /** Sends those on who come without TLS. Rejects with UNAVAILABLE when the port cannot be had. */
  async listenPlain(host: string, port: number): Promise<void> {
    const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };
    const server = createPlainServer(options, (socket) => {
      this.#arrived(socket);
      this.#speakHttp1(socket);
    });
    server.listen({ host, port, reusePort: true });
    await listening(server);
    this.#plainServer = server;
  }

  follow(routes: ServiceRoutes): void {
    this.replicas.follow(routes);
    this.#published.follow(routes.services.flatMap(({ port }) => port ?? []));
    this.visits.keepOnly((name) => this.replicas.has(name));
    for (const name of this.#shown.keys()) {
      if (!this.replicas.has(name)) this.#shown.delete(name);
    }
    // Its first visitor is not to wait for a certificate; elsewhere that would be one for each node.
    for (const name of this.replicas.hereNames) void this.#contextFor(name);
  }

  /** From the next connection on. */
  show({ certificates }: OwnCertificates): void {
    this.#own = certificates.map(({ hosts, certificate_pem: certificatePem, key_pem: keyPem }) => ({
      hosts,
      context: contextOf({ ...this.#credentials, keyPem, certificatePem }),
    }));
  }

  /** What this node shows, or whom it trusts, is different: certificates of services are asked for anew. */
  useCredentials(credentials: TlsCredentials): void {
    this.#credentials = credentials;
    this.#tunnels.useCredentials(credentials);
    this.#ownContext = contextOf(credentials);
    this.#server?.setSecureContext(tlsServerOptions(credentials));
    for (const shown of this.#shown.values()) shown.askedMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Takes no more connections. Resolves when the last one has closed by itself.
   *
   * @param isReplaced another gateway listens at the same ports
   */
  async retire(isReplaced: boolean): Promise<void> {
    if (isReplaced) await this.#deps.passPortsOn(this.#servers);
    this.#stopListening();
    for (const visitor of this.#visitors.values()) visitor.retire();
    this.#http2?.retire();
    if (this.#sockets.size === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#whenEmpty = resolve;
    await promise;
  }

  /** Ends everything. */
  close(): void {
    this.#stopListening();
    this.#cancelSweep?.();
    for (const socket of this.#sockets) socket.destroy();
    this.replicas.connections.sweep(() => false);
  }

  get #servers(): readonly PlainServer[] {
    const own = [this.#server, this.#plainServer].filter((server) => server !== null);
    return [...own, ...this.#published.servers, ...this.#linked.servers];
  }

  #stopListening(): void {
    this.#server?.close();
    this.#plainServer?.close();
    this.#published.close();
    this.#linked.close();
    this.#server = null;
    this.#plainServer = null;
  }

  report(): GatewayReport {
    const { counts: services, lines } = this.visits;
    const taken = this.#published.taken;
    return {
      connections: this.#sockets.size,
      services,
      lines,
      ...(taken.length > 0 && { taken_ports: [...taken] }),
    };
  }

  now(): number {
    return this.#deps.clock.now();
  }

  /** Somebody asks for something. The service is null: there is none at that host. */
  visited(service: string | null, { method, target }: RequestHead, address: string): AccessRecord {
    const { clock } = this.#deps;
    return {
      service: service !== null && this.replicas.has(service) ? service : null,
      method,
      target,
      address,
      at: clock.wallNow(),
      startedMs: clock.now(),
      status: 0,
      bytes: 0,
      isCut: false,
      ms: 0,
      number: 0,
    };
  }

  left(visit: AccessRecord): void {
    this.visits.add(visit, this.now());
  }

  whyNotFound(host: string): Refusal {
    const [, port = ''] = /:(\d+)$/.exec(host) ?? [];
    const published = this.replicas.at(Number(port));
    if (published !== undefined) {
      return {
        status: 404,
        message: `The service ${published} is opened by its name here`,
        suggestion: `Go to https://${published}.local:${port}: at this address your browser would show it who is signed in to Muster.`,
      };
    }
    const name = serviceOfHost(host);
    return {
      status: 404,
      message:
        name === null ? 'No service has an address for its name' : `There is no service ${name}`,
      suggestion: 'Services are opened by their names: muster services list',
    };
  }

  /** Where a request is to come that came without TLS. */
  secureAddress({ host, target }: RequestHead): Refusal {
    const name = host.replace(/:\d+$/, '');
    const port = this.port === 443 ? '' : `:${this.port}`;
    const location = `https://${name}${port}${target === '*' ? '/' : target}`;
    return { status: 308, message: 'Services are opened by HTTPS', location };
  }

  gone(visitor: object): void {
    this.#visitors.delete(visitor);
  }

  /** What is shown to who asks for this host. Never rejects. */
  async #contextFor(name: string): Promise<SecureContext> {
    const own = this.#own.find(({ hosts }) => coversHost(hosts, name));
    if (own) return own.context;
    const service = serviceOfHost(name);
    if (service === null || !this.replicas.has(service)) return this.#ownContext;
    const shown = this.#shown.get(service);
    if (shown === undefined) return (await this.#ask(service)) ?? this.#ownContext;
    // It may be due for renewal. Whoever could say so may be away: then this one still serves.
    if (this.now() - shown.askedMs > askAgainMs) {
      shown.askedMs = this.now();
      void this.#ask(service);
    }
    return shown.context;
  }

  /** Asks once for all visitors who wait. Never rejects. */
  #ask(service: string): Promise<SecureContext | null> {
    const asking =
      this.#asking.get(service) ??
      this.#deps.certificateFor(service).then((found) => {
        this.#asking.delete(service);
        if (found === null) return null;
        const context = contextOf({ ...this.#credentials, ...found });
        this.#shown.set(service, { context, askedMs: this.now() });
        return context;
      });
    this.#asking.set(service, asking);
    return asking;
  }

  #arrived(socket: Socket): void {
    // It came to a published port, and was sent back.
    if (this.#sockets.has(socket)) return;
    this.#sockets.add(socket);
    socket.on('error', () => {});
    socket.once('close', () => {
      this.#sockets.delete(socket);
      this.#connections.giveBack(socket);
      if (this.#sockets.size === 0) this.#whenEmpty?.();
    });
    const from = addressGroup(socket.remoteAddress ?? '');
    for (const excess of this.#connections.take(from, socket)) excess.destroy();
    this.#sweepLater();
  }

  #accept(socket: TLSSocket): void {
    socket.on('error', () => {});
    if (socket.alpnProtocol === tunnelProtocol) {
      void this.#tunnels.serve(socket, this.replicas);
      return;
    }
    if (socket.alpnProtocol === 'h2') {
      void this.#speakHttp2(socket).catch(() => socket.destroy());
    } else this.#speakHttp1(socket);
  }

  #speakHttp1(socket: Socket): void {
    const visitor = new Http1Connection(this, socket, addressOf(socket));
    this.#visitors.set(visitor, visitor);
  }

  async #speakHttp2(socket: TLSSocket): Promise<void> {
    const { Http2Connections } = await import('./http2-connections.ts');
    this.#http2 ??= new Http2Connections(this, this.#deps.clock);
    this.#http2.accept(socket, addressOf(socket));
  }

  /** Nothing to look after costs nothing. */
  #sweepLater(): void {
    this.#cancelSweep ??= this.#deps.clock.after(sweepMs, () => {
      this.#cancelSweep = null;
      const now = this.now();
      for (const visitor of this.#visitors.values()) visitor.check(now);
      const isBusy = this.replicas.sweep();
      if (isBusy || this.#sockets.size > 0) this.#sweepLater();
    });
  }
}

function addressOf(socket: Socket): string {
  return (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
}

async function listening(server: PlainServer): Promise<void> {
  try {
    await once(server, 'listening');
  } catch (error) {
    throw toMusterError(error);
  }
}

function contextOf(credentials: TlsCredentials): SecureContext {
  return createSecureContext(tlsServerOptions(credentials));
}
