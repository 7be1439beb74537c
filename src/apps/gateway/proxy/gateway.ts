/**
 * The reverse proxy of one node. It terminates TLS, selects certificates by SNI, and dispatches
 * each connection to HTTP/1.1, HTTP/2 or a tunnel from another gateway.
 */

import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import {
  createServer as createPlainServer,
  type Server as PlainServer,
  type Socket,
} from 'node:net';
import type { SecureContext, Server, TLSSocket } from 'node:tls';
import type { TlsCredentials } from '../../../domain/cluster/credentials.ts';
import type { Protocol } from '../../../domain/runtimes/network-mode.ts';
import type { NetworkAccess } from '../../../execution/network/network-namespaces.ts';
import type { ProjectAccess } from '../../../execution/network/projects/sockets.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { type AddressRange, parseAddressRange } from '../../../lib/ip-address.ts';
import { tcpOptions } from '../../../lib/keepalive.ts';
import { listenOn } from '../../../lib/net/listen-address.ts';
import {
  ConnectionLimit,
  createTlsServer,
  tlsServerContext,
  tlsServerOptions,
} from '../../../lib/net/listeners.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LinkedNetworks, Loopback } from '../../../lib/ports/network.ts';
import { gatewayLimits } from '../limits.ts';
import { admits } from '../model/access.ts';
import type { GatewayReport } from '../model/access-log.ts';
import { consoleLocation } from '../model/console-location.ts';
import { type CustomCertificates, coversHost } from '../model/custom-certificates.ts';
import { isDirectHost } from '../model/direct-ports.ts';
import type { RequestHead } from '../model/http1.ts';
import { preflightHeaders } from '../model/model-headers.ts';
import type { PublishedPort } from '../model/routes.ts';
import { type ServiceRoutes, serviceOfHost } from '../model/routes.ts';
import type { GatewayStatus } from '../model/status.ts';
import { clientOf, type RequestClient } from '../model/trusted-proxies.ts';
import { upstreamRequestHead } from '../model/upstream-request.ts';
import { isGatewayHost, isWebPort, webPorts } from '../model/web-ports.ts';
import type { GatewayListener, RelayRoute, ServiceCertificate } from '../ports.ts';
import { AccessControl, isExemptRequest } from './access-control.ts';
import { AccessLog, type AccessRecord } from './access-log.ts';
import type { AdmittedRequest, AnsweredRequest, Arrival } from './connection-context.ts';
import { ReplicaConnections } from './connection-pool.ts';
import type { ProxyError } from './error-response.ts';
import { type Downstream, Exchange, type Upstream } from './exchange.ts';
import { Http1Connection } from './http1-connection.ts';
import type { Http2Connections } from './http2-connections.ts';
import { LoadBalancer } from './load-balancer.ts';
import { LocalClients } from './local-clients.ts';
import { forAnyOrigin, ModelCatalogue, ModelRequest } from './model-endpoint.ts';
import { OpenRequests } from './open-requests.ts';
import { ProjectProxy } from './project-proxy.ts';
import { LinkedPorts, PublishedPorts } from './published-ports.ts';
import { Refusals } from './refusals.ts';
import { ShareProxy } from './share-proxy.ts';
import { Tunnels, tunnelProtocol } from './tunnels.ts';
import { UdpProxy } from './udp-proxy.ts';

/** Interval of the timeout sweep, which runs only while there are connections. */
const sweepMs = 1000;

/** How often a service certificate is requested again. Certificates are renewed every few weeks. */
const certificateRefreshMs = 3600_000;

export interface GatewayDeps {
  readonly clock: Clock;
  readonly nodeId: string;
  readonly credentials: TlsCredentials;
  readonly loopback: Loopback;
  /** Returns undefined until the node has connected to a controller. */
  readonly relay?: () => RelayRoute | undefined;
  readonly networks: LinkedNetworks & ProjectAccess & Pick<NetworkAccess, 'shares'>;
  /** Called when the gateway cannot listen on a published port. */
  publishFailed(port: number, problem: string): void;
  /** Called when `status` may have changed. */
  statusChanged(): void;
  /** Called when a client that is not a trusted node opens a tunnel, or sends an invalid API key. */
  authFailed(listener: GatewayListener, address: string): void;
  /** Called at intervals while a service that scales to zero is in use. */
  serviceUsed(service: string): void;
  isPortTaken(host: string, port: number, protocol: Protocol): Promise<boolean>;
  /**
   * Steers new connections to the other listeners on the same ports. Resolves when these servers
   * may close.
   */
  handOverPorts(servers: readonly PlainServer[]): Promise<void>;
  /** Returns a service's certificate, or null if none is available. Never rejects. */
  certificateFor(service: string): Promise<ServiceCertificate | null>;
}

/** Ports that other Muster processes use on this machine. */
interface OtherPorts {
  /** Ports reserved for Muster itself. */
  readonly ownPorts: readonly number[];
  /** The published ports of the gateway that this one replaces. */
  readonly published: readonly number[];
  /** See `GatewayListenAddress`. */
  readonly consolePort: number;
  readonly virtualIp: string | undefined;
  readonly trustedProxies: readonly string[] | undefined;
  /** Whether the gateway should also listen on port 80, if it is permitted to. */
  readonly hasHttp: boolean;
}

interface OpenClient {
  check(now: number): void;
  retire(): void;
}

/** The reverse proxy through which clients reach the cluster's services on one node. */
export class Gateway {
  readonly replicas: LoadBalancer;
  readonly accessLog = new AccessLog();
  readonly accessControl: AccessControl;
  readonly shares: ShareProxy;
  readonly #deps: GatewayDeps;
  #credentials: TlsCredentials;
  #nodeContext: SecureContext;
  /** Cached TLS contexts by service, with the time at which each certificate was last requested. */
  readonly #serviceContexts = new Map<
    string,
    { readonly context: SecureContext; requestedAtMs: number }
  >();
  /** TLS contexts for the custom certificates that users uploaded. */
  #customContexts: readonly {
    readonly hosts: readonly string[];
    readonly context: SecureContext;
  }[] = [];
  readonly #pendingContexts = new Map<string, Promise<SecureContext | null>>();
  readonly #connections = new ConnectionLimit(gatewayLimits.gatewayConnectionsMax);
  readonly #sockets = new Set<Socket>();
  readonly #clients = new Map<object, OpenClient>();
  readonly #open = new OpenRequests();
  #http2: Http2Connections | null = null;
  #server: Server | null = null;
  #plainServer: PlainServer | null = null;
  /** Listens in place of `#server`. See `#switchListener`. */
  #sharedListener: PlainServer | null = null;
  #switching = Promise.resolve();
  #address = { host: '', port: 0 };
  #routes: ServiceRoutes = { services: [] };
  readonly #tunnels: Tunnels;
  readonly #localClients: LocalClients;
  readonly #published: PublishedPorts;
  readonly #refusals: Refusals;
  readonly #linked: LinkedPorts;
  readonly #udp: UdpProxy;
  readonly #projects: ProjectProxy;
  #cancelSweep: (() => void) | null = null;
  #onDrained: (() => void) | null = null;
  #modelRoutes: ServiceRoutes['services'] = [];
  /** Service names by direct port. */
  #directServices: ReadonlyMap<number, string> = new Map();
  #isTunnelOnly = false;
  /** See `gateway_only` in `ServiceRoutes`. */
  #gatewayOnly: readonly string[] | undefined;
  #consolePort = 0;
  #trustedProxies: readonly AddressRange[] = [];
  #acmeThumbprint: string | undefined;

  constructor(deps: GatewayDeps) {
    this.#deps = deps;
    this.#credentials = deps.credentials;
    this.#nodeContext = tlsServerContext(deps.credentials);
    this.#localClients = new LocalClients(deps.clock);
    this.#tunnels = new Tunnels(deps.credentials, deps.clock, deps.relay);
    const { clock, nodeId: ownNodeId, loopback } = deps;
    const connections = new ReplicaConnections({
      clock,
      ownNodeId,
      loopback,
      openTunnel: (replica, timeoutMs) => this.#tunnels.open(replica, timeoutMs),
      refused: (replica) => this.#refusals.add(replica),
    });
    this.#refusals = new Refusals({
      clock,
      loopback,
      accepts: (replica) => connections.accepts(replica),
      routedIds: () => this.replicas.routedIds,
      changed: deps.statusChanged,
    });
    this.replicas = new LoadBalancer({
      clock,
      ownNodeId,
      connections,
      serviceUsed: deps.serviceUsed,
    });
    this.accessControl = new AccessControl({
      clock,
      changed: () => this.#open.invalidate(),
    });
    const trackConnection = (socket: Socket) => this.#track(socket);
    const shared = { clock, replicas: this.replicas, trackConnection };
    const tunnels = this.#tunnels;
    this.shares = new ShareProxy({
      clock,
      tunnels,
      trackConnection,
      sockets: deps.networks.shares,
    });
    this.#udp = new UdpProxy({ ...shared, ownNodeId, loopback, tunnels });
    this.#projects = new ProjectProxy({ clock, ownNodeId, tunnels, networks: deps.networks });
    this.#published = new PublishedPorts({
      ...shared,
      udp: this.#udp,
      failed: deps.publishFailed,
      statusChanged: deps.statusChanged,
      isPortTaken: deps.isPortTaken,
      isOwnHost: (host) => this.#isOwnHost(host),
      protectedServiceAt: (host) => {
        const route = this.replicas.routeOfHost(host);
        return route?.auth
          ? route.name
          : this.#gatewayOnly?.find((it) => it === serviceOfHost(host));
      },
      isGatewayHost: (host) =>
        isGatewayHost(
          this.#routes,
          host,
          this.#customContexts.some(({ hosts }) => coversHost(hosts, host)),
        ),
      isGatewayPort: (port) =>
        port === this.port || (port === webPorts.http && this.#plainServer !== null),
      isDirectPort: (port) => this.#directServices.has(port),
      handOverToGateway: (client, isTls) => this.#takeOver(client, isTls),
    });
    this.#linked = new LinkedPorts(shared, deps.networks);
  }

  get port(): number {
    return this.#server === null ? 0 : this.#address.port;
  }

  /** The published ports that the gateway listens on. */
  get publishedPorts(): readonly number[] {
    return this.#published.open;
  }

  /**
   * Listens for HTTPS with SO_REUSEPORT, so that it can replace a running gateway without refusing
   * any connection. Rejects with UNAVAILABLE if the port is in use.
   */
  async listen(
    host: string,
    port: number,
    {
      ownPorts = [],
      published = [],
      consolePort = 0,
      hasHttp = false,
      virtualIp,
      trustedProxies = [],
    }: Partial<OtherPorts> = {},
  ): Promise<void> {
    this.#consolePort = consolePort;
    this.#trustedProxies = trustedProxies.flatMap((text) => parseAddressRange(text) ?? []);
    this.#udp.virtualIp = virtualIp;
    const server = listenOn(this.#createHttpsServer(), { host, port, reusePort: true });
    await listening(server);
    const address = server.address();
    this.#address = { host, port: typeof address === 'object' && address ? address.port : port };
    this.#server = server;
    // Listen before the ports are published, so that the gateway keeps port 80 when its publisher is removed.
    if (hasHttp) await this.listenPlain(host, webPorts.http).catch(() => {});
    this.#shareHttpsPort();
    this.#published.listen(host, ownPorts, published);
    await Promise.all([this.#linked.listen(), this.#projects.listen(), this.#switching]);
  }

  #createHttpsServer(): Server {
    return createTlsServer({
      clock: this.#deps.clock,
      credentials: this.#credentials,
      // Browsers send no client certificate. Tunnels verify the peer's certificate themselves.
      requiresCertificate: false,
      ALPNProtocols: ['h2', 'http/1.1', tunnelProtocol],
      SNICallback: (name, done) => {
        void this.#contextFor(name).then((context) => done(null, context));
      },
      accept: (socket) => this.#accept(socket),
    }).on('connection', (socket: Socket) => this.#track(socket));
  }

  #shareHttpsPort(): void {
    if (this.port !== webPorts.https) return;
    this.#switching = this.#switching
      .then(() => this.#switchListener())
      .catch((error: unknown) => this.#deps.publishFailed(webPorts.https, String(error)));
  }

  /**
   * While a service publishes port 443, a TCP listener replaces the faster TLS listener, which cannot pass a
   * connection on. The new listener opens before the old one closes.
   */
  async #switchListener(): Promise<void> {
    const isShared = this.#routes.services.some((one) => isWebPort(one) && one.port === this.port);
    const old = this.#sharedListener ?? this.#server;
    if (old === null || isShared === (this.#sharedListener !== null)) return;
    const server = this.#createHttpsServer();
    const listener = isShared ? this.#createWebListener(true) : server;
    await listening(listenOn(listener, { ...this.#address, reusePort: true }));
    if (this.#server === null) return void listener.close();
    this.#server = server;
    this.#sharedListener = isShared ? listener : null;
    old.close();
  }

  #createWebListener(isTls: boolean): PlainServer {
    return createPlainServer(tcpOptions, (socket) => {
      if (socket.destroyed) return;
      this.#track(socket);
      if (!this.#published.acceptWeb(socket)) this.#takeOver(socket, isTls);
    });
  }

  #takeOver(client: Socket, isTls: boolean): void {
    if (!isTls) {
      this.#serveHttp1(client);
      client.resume();
    } else if (this.#server?.emit('connection', client) !== true) client.destroy();
  }

  /**
   * Listens for plain HTTP and redirects it to HTTPS. Rejects with UNAVAILABLE if the port is in
   * use.
   */
  async listenPlain(host: string, port: number): Promise<void> {
    const server = this.#createWebListener(false);
    listenOn(server, { host, port, reusePort: true });
    await listening(server);
    this.#plainServer = server;
  }

  setRoutes(routes: ServiceRoutes): void {
    const isLosingTrust = routes.is_tunnel_only === true && !this.#isTunnelOnly;
    this.#isTunnelOnly = routes.is_tunnel_only === true;
    if (isLosingTrust) {
      this.#plainServer?.close();
      this.#plainServer = null;
      for (const client of this.#clients.values()) client.retire();
    }
    this.#gatewayOnly = routes.gateway_only;
    this.#routes = routes;
    this.#open.invalidate();
    this.#shareHttpsPort();
    this.#tunnels.setRoutes(routes);
    this.replicas.setRoutes(routes);
    this.#modelRoutes = routes.services.filter(({ models }) => models !== undefined);
    this.#directServices = new Map(
      routes.services.flatMap(({ name, auth, direct_port: port }) =>
        port === undefined || auth || this.replicas.serviceAtPort(port)
          ? []
          : [[port, name] as const],
      ),
    );
    this.#published.setPorts([
      ...routes.services.flatMap(({ port, ...more }) =>
        port === undefined ? [] : { port, ...more },
      ),
      ...Array.from(this.#directServices.keys(), (port) => ({ port })),
    ]);
    this.#udp.sweep();
    this.#projects.setRoutes(routes.projects ?? [], routes.hosts);
    this.accessLog.pruneServices((name) => this.replicas.has(name));
    for (const name of this.#serviceContexts.keys()) {
      if (!this.replicas.has(name)) this.#serviceContexts.delete(name);
    }
    // Load certificates so that the first client does not wait. The daemon obtains those of the
    // services without a local replica gradually.
    for (const name of this.replicas.localServiceNames) void this.#contextFor(name);
  }

  /** Applies only who may use each service. Unlike `setRoutes`, this opens no port. */
  setRules({ services: latest, is_tunnel_only: isTunnelOnly = false }: ServiceRoutes): void {
    const rules = new Map(latest.map(({ name, auth }) => [name, auth]));
    const services = this.#routes.services.map(({ auth: before, ...route }) => {
      const auth = rules.has(route.name) ? rules.get(route.name) : before;
      return { ...route, ...(auth && { auth }) };
    });
    this.#isTunnelOnly ||= isTunnelOnly;
    this.#routes = { ...this.#routes, services };
    this.replicas.setRoutes(this.#routes);
    this.#modelRoutes = services.filter(({ models }) => models !== undefined);
    this.#open.invalidate();
  }

  /** Sets the custom certificates. They apply to new connections. */
  setCustomCertificates({ certificates, acme_thumbprint: thumbprint }: CustomCertificates): void {
    this.#acmeThumbprint = thumbprint;
    this.#customContexts = certificates.map(
      ({ hosts, certificate_pem: certificatePem, key_pem: keyPem }) => ({
        hosts,
        context: tlsServerContext({ ...this.#credentials, keyPem, certificatePem }),
      }),
    );
  }

  /**
   * Updates the node's certificate and trusted CAs, and marks all service certificates for refresh.
   */
  useCredentials(credentials: TlsCredentials): void {
    this.#credentials = credentials;
    this.#tunnels.useCredentials(credentials);
    this.#nodeContext = tlsServerContext(credentials);
    this.#server?.setSecureContext(tlsServerOptions(credentials));
    for (const cached of this.#serviceContexts.values())
      cached.requestedAtMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Stops accepting connections and drains. Resolves when the last connection has closed.
   * @param isReplaced Whether another gateway listens on the same ports.
   */
  async retire(isReplaced: boolean): Promise<void> {
    if (isReplaced) await this.#deps.handOverPorts(this.#servers);
    this.#stopListening();
    for (const client of this.#clients.values()) client.retire();
    this.#http2?.retire();
    if (this.#sockets.size === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onDrained = resolve;
    await promise;
  }

  /** Closes all listeners and connections immediately. */
  close(): void {
    this.#stopListening();
    this.#cancelSweep?.();
    for (const socket of this.#sockets) socket.destroy();
    this.replicas.connections.sweep(() => false);
  }

  get #servers(): readonly PlainServer[] {
    const own = [this.#sharedListener ?? this.#server, this.#plainServer].filter(
      (server) => server !== null,
    );
    return [...own, ...this.#published.servers, ...this.#linked.servers];
  }

  #stopListening(): void {
    (this.#sharedListener ?? this.#server)?.close();
    this.#sharedListener = null;
    this.#plainServer?.close();
    this.#published.close();
    this.#refusals.close();
    this.#linked.close();
    this.#udp.close();
    this.#projects.close();
    this.shares.close();
    this.#server = null;
    this.#plainServer = null;
  }

  report(): GatewayReport {
    const { counts: services, lines } = this.accessLog;
    return { connections: this.#sockets.size, services, lines };
  }

  get status(): GatewayStatus {
    return { ports: this.#published.status, refusals: this.#refusals.status };
  }

  /** See `PublishedPorts.retry`. */
  retryPorts(ports: readonly PublishedPort[], liftsGuard: boolean): void {
    this.#published.retry(ports, liftsGuard);
  }

  now(): number {
    return this.#deps.clock.now();
  }

  /**
   * Selects the service of a request and checks the client's access to it. Every request passes through
   * here, whatever its protocol. The check is repeated until `finishAccessRecord`.
   * @param downstream Is aborted when the check fails.
   */
  admit(
    arrival: Arrival,
    downstream: Pick<Downstream, 'abortResponse'>,
  ): AdmittedRequest | AnsweredRequest {
    const result = this.#decide(arrival, (address) => this.#deps.authFailed('gateway', address));
    if ('response' in result) return result;
    this.#open.add(result.accessRecord, {
      downstream,
      expiresAt: result.client.user?.expires_at,
      isStillAdmitted: () => this.#isStillAdmitted(arrival, result),
    });
    return result;
  }

  #isStillAdmitted(arrival: Arrival, { service, client, accessRecord }: AdmittedRequest): boolean {
    if (this.#isTunnelOnly) return false;
    // The requests of a service that has been removed, or has left this node, may finish.
    if (!this.replicas.has(service) && this.#gatewayOnly?.includes(service) !== true)
      return client.user === undefined || this.accessControl.isCurrent(client.user);
    const again = this.#decide(arrival, () => {});
    if ('response' in again || again.service !== service) return false;
    if (again.modelKey === undefined) return true;
    // The body of a request to the model endpoint has selected another service.
    const { auth } = this.#modelRoutes.find(({ name }) => name === accessRecord.service) ?? {};
    return auth === undefined || admits(auth.rule, again.modelKey);
  }

  #decide(
    { request, peerAddress, isTls, plainPort = 0 }: Arrival,
    onInvalidKey: (address: string) => void,
  ): AdmittedRequest | AnsweredRequest {
    const client = clientOf(
      request,
      { address: peerAddress, isSecure: isTls },
      this.#trustedProxies,
    );
    const { address, isSecure } = client;
    // A proxy may have redirected the ACME server to HTTPS.
    const challenge = isTls && isSecure ? null : this.#challengeResponse(request.target);
    const refusal = this.#internetRefusal(request.host, client);
    if (refusal !== null) {
      // The ACME server also validates the names under `gateway.domain`.
      const response = challenge ?? refusal;
      return { accessRecord: this.#beginAccessRecord(null, request, address), response };
    }
    const direct = this.#directServices.get(plainPort);
    if (
      direct !== undefined &&
      this.#isLocal(client) &&
      isDirectHost(request.host, (name) => this.#isOwnHost(name))
    ) {
      const record = this.#beginAccessRecord(direct, request, address);
      return {
        service: direct,
        request,
        accessRecord: record,
        client: isSecure ? { address } : { address, scheme: 'http' },
      };
    }
    const route = this.replicas.routeOfHost(request.host);
    const accessRecord = this.#beginAccessRecord(route?.name ?? null, request, address);
    if (route === undefined)
      return {
        accessRecord,
        response: this.#consoleRedirect(request) ?? this.#notFoundError(request.host),
      };
    if (challenge) return { accessRecord, response: challenge };
    if (!isSecure) return { accessRecord, response: this.#httpsRedirect(request, client) };
    const { name: service, auth } = route;
    if (route.is_model_endpoint) {
      const answer = (it: ProxyError) => ({ accessRecord, response: forAnyOrigin(it) });
      const headers = preflightHeaders(request);
      if (headers) return answer({ status: 200, message: 'OK', headers });
      const key = this.accessControl.checkKey(request, () => onInvalidKey(address));
      if ('status' in key) return answer(key);
      const response = new ModelCatalogue(this.#modelRoutes, key).respond(request);
      if (response !== null) return answer(response);
      return { service, request, accessRecord, client: { address, user: key }, modelKey: key };
    }
    if (auth === undefined || isExemptRequest(request, auth))
      return { service, request, accessRecord, client: { address } };
    const result = this.accessControl.check(request, auth, () => onInvalidKey(address));
    if ('status' in result) return { accessRecord, response: result };
    return { service, request, accessRecord, client: { address, user: result } };
  }

  /** Creates the upstream side of an admitted request. The caller starts it. */
  upstreamFor(admitted: AdmittedRequest, downstream: Downstream): Upstream {
    const { service, request, client, modelKey } = admitted;
    if (modelKey !== undefined) {
      const catalogue = () => new ModelCatalogue(this.#modelRoutes, modelKey);
      return new ModelRequest(this.replicas, admitted, catalogue, downstream);
    }
    const text = upstreamRequestHead(request, client);
    return new Exchange(
      this.replicas,
      { service, request, text, address: client.address, scheme: client.scheme },
      downstream,
    );
  }

  #beginAccessRecord(
    service: string | null,
    { method, target }: RequestHead,
    address: string,
  ): AccessRecord {
    const { clock } = this.#deps;
    return {
      service,
      method,
      target,
      address,
      at: clock.wallNow(),
      startedMs: clock.now(),
      status: 0,
      bytes: 0,
      isAborted: false,
      ms: 0,
      number: 0,
    };
  }

  finishAccessRecord(record: AccessRecord): void {
    this.#open.delete(record);
    this.accessLog.add(record, this.now());
  }

  /**
   * Returns null unless the client is on the internet and may not use this host name. The response does
   * not reveal whether a service has that name.
   */
  #internetRefusal(host: string, client: RequestClient): ProxyError | null {
    const isGateway = this.#gatewayOnly === undefined;
    if (isGateway && this.replicas.serviceAtDomain(host) !== undefined) return null;
    if (this.#isLocal(client)) return null;
    const remedy =
      client.kind === 'unknown'
        ? 'The request came from an address in gateway.trusted_proxies without a client in X-Forwarded-For, so it does not count as local'
        : 'To publish a service: muster services update NAME --domain HOST';
    return {
      status: 404,
      message: 'No service is published to the internet under this host name',
      suggestion: isGateway
        ? remedy
        : 'This node is not a gateway. An admin can run: muster nodes gateway NODE on',
    };
  }

  #isLocal({ address, kind }: RequestClient): boolean {
    return kind !== 'unknown' && this.#localClients.includes(address);
  }

  /** Returns whether the node's certificate covers the host name. */
  #isOwnHost(host: string): boolean {
    // The runtime throws for a name with a null byte, which a client can send.
    return (
      !host.includes('\0') &&
      new X509Certificate(this.#credentials.certificatePem).checkHost(host) !== undefined
    );
  }

  /** Redirects a request for the node's own name without a port. Returns null for other requests. */
  #consoleRedirect({ host, target }: RequestHead): ProxyError | null {
    const location = consoleLocation(host, target, this.#consolePort);
    if (location === null || this.#consolePort === 0 || host.includes(':')) return null;
    return this.#isOwnHost(host)
      ? { status: 303, message: 'The console has its own port', location }
      : null;
  }

  #notFoundError(host: string): ProxyError {
    const name = serviceOfHost(host);
    if (name !== null && this.#gatewayOnly !== undefined) {
      const reason = this.#gatewayOnly.includes(name) ? 'requires sign-in' : 'has no replica here';
      return {
        status: 404,
        message: `Service ${name} ${reason}, and this node is not a gateway`,
        suggestion: 'Connect to a gateway, or have an admin run: muster nodes gateway NODE on',
      };
    }
    return {
      status: 404,
      message: name === null ? 'The request does not name a service' : `Service ${name} not found`,
      suggestion: 'Access a service by its host name. To list services: muster services list',
    };
  }

  /** Responds to an ACME HTTP-01 challenge (RFC 8555 §8.3). Returns null for other requests. */
  #challengeResponse(target: string): ProxyError | null {
    const [, token] = /^\/\.well-known\/acme-challenge\/([\w-]{1,128})$/.exec(target) ?? [];
    if (token === undefined || this.#acmeThumbprint === undefined) return null;
    return { status: 200, message: `${token}.${this.#acmeThumbprint}` };
  }

  #httpsRedirect({ host, target }: RequestHead, { kind }: RequestClient): ProxyError {
    const name = host.replace(/:\d+$/, '');
    // The client of a proxy does not connect to this gateway's port.
    const port = this.port === 443 || kind !== 'direct' ? '' : `:${this.port}`;
    const location = `https://${name}${port}${target === '*' ? '/' : target}`;
    return { status: 308, message: 'Services require HTTPS', location };
  }

  removeClient(client: object): void {
    this.#clients.delete(client);
  }

  /**
   * Selects the TLS context for an SNI name: a custom certificate, the service's, or the node's.
   * Never rejects.
   */
  async #contextFor(name: string): Promise<SecureContext> {
    const own = this.#customContexts.find(({ hosts }) => coversHost(hosts, name));
    if (own) return own.context;
    const service = this.replicas.routeOfHost(name)?.name;
    if (service === undefined) return this.#nodeContext;
    const cached = this.#serviceContexts.get(service);
    if (cached === undefined) return (await this.#fetchContext(service)) ?? this.#nodeContext;
    // Refresh in the background. If the daemon or controller is down, the cached certificate stays
    // in use.
    if (this.now() - cached.requestedAtMs > certificateRefreshMs) {
      cached.requestedAtMs = this.now();
      void this.#fetchContext(service);
    }
    return cached.context;
  }

  /** Requests a service's certificate. Concurrent callers share one request. Never rejects. */
  #fetchContext(service: string): Promise<SecureContext | null> {
    const pending =
      this.#pendingContexts.get(service) ??
      this.#deps.certificateFor(service).then((found) => {
        this.#pendingContexts.delete(service);
        if (found === null) return null;
        const context = tlsServerContext({ ...this.#credentials, ...found });
        this.#serviceContexts.set(service, { context, requestedAtMs: this.now() });
        return context;
      });
    this.#pendingContexts.set(service, pending);
    return pending;
  }

  #track(socket: Socket): void {
    // A connection that was handed over from a published port is already tracked.
    if (this.#sockets.has(socket)) return;
    this.#sockets.add(socket);
    socket.on('error', () => {});
    socket.once('close', () => {
      this.#sockets.delete(socket);
      if (this.#sockets.size === 0) this.#onDrained?.();
    });
    this.#connections.add(socket);
    this.#sweepLater();
  }

  #accept(socket: TLSSocket): boolean {
    if (socket.alpnProtocol === tunnelProtocol) {
      const address = addressOf(socket);
      const isAllowed = this.#tunnels.serve(
        socket,
        this.replicas,
        (kind, target) =>
          this.#udp.acceptTunnel(kind, target) ?? this.#projects.acceptTunnel(kind, target),
        (id, nodeId) => this.shares.serve(id, nodeId, socket),
      );
      if (!isAllowed) this.#deps.authFailed('tunnel', address);
      return isAllowed;
    }
    if (this.#isTunnelOnly) return false;
    if (socket.alpnProtocol === 'h2') {
      void this.#serveHttp2(socket).catch(() => socket.destroy());
    } else this.#serveHttp1(socket);
    return true;
  }

  #serveHttp1(socket: Socket): void {
    const client = new Http1Connection(this, socket, addressOf(socket));
    this.#clients.set(client, client);
  }

  async #serveHttp2(socket: TLSSocket): Promise<void> {
    const { Http2Connections } = await import('./http2-connections.ts');
    this.#http2 ??= new Http2Connections(this, this.#deps.clock);
    this.#http2.accept(socket, addressOf(socket));
  }

  /** Schedules the next sweep. An idle gateway runs no timer. */
  #sweepLater(): void {
    this.#cancelSweep ??= this.#deps.clock.after(sweepMs, () => {
      this.#cancelSweep = null;
      const now = this.now();
      for (const client of this.#clients.values()) client.check(now);
      this.#open.sweep(this.#deps.clock.wallNow());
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
