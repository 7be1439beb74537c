/** Entry point of the gateway process, the reverse proxy in front of services. */

import type { Socket } from 'node:net';
import { MachineLoopback } from '../../execution/network/connect-loopback.ts';
import { isPortTaken } from '../../execution/network/free-port.ts';
import { openNetworkAccess } from '../../execution/network/network-access.ts';
import type { NetworkAccess } from '../../execution/network/network-namespaces.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { addressGroup } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import { restrictServerSyscalls } from '../../lib/linux/restrict-syscalls.ts';
import { handOverPorts } from '../../lib/net/reuse-port.ts';
import { SourceRates } from '../../lib/rate-limit.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { returnIdleMemory, watchMemoryLimit } from '../../lib/system/current-process.ts';
import {
  readJsonLines,
  serveDaemonConnections,
  writeJsonLine,
} from '../../lib/system/detached-processes.ts';
import { RestartFile } from '../../lib/system/restart-file.ts';
import { serverMemoryBytesMax } from '../../lib/system/server-process.ts';
import { version } from '../../lib/version.ts';
import { MdnsResponder } from './mdns-responder.ts';
import type { CustomCertificates } from './model/custom-certificates.ts';
import type { ServiceRoutes } from './model/routes.ts';
import { webPorts } from './model/web-ports.ts';
import type {
  FromGateway,
  GatewayListenAddress,
  RelayRoute,
  ServiceCertificate,
  ToGateway,
} from './ports.ts';
import { Gateway } from './proxy/gateway.ts';

/** HTTPS ports to try, in order, if none is configured. 0 selects any free port. */
const defaultPorts = [443, 8443, 0] as const;
const statusDelayMs = 20;

/**
 * Runs the gateway. It takes its configuration from the daemon and keeps serving while the daemon
 * is down.
 */
export async function main([home = '']: readonly string[]): Promise<void> {
  restrictServerSyscalls();
  const clock = createSystemClock();
  returnIdleMemory(clock);
  watchMemoryLimit(
    clock,
    () => serverMemoryBytesMax(0),
    () => process.exit(1),
  );
  const restartFile = new RestartFile<SavedGateway>(home, 'gw', process.env);
  const gateway = new RunningGateway(openNetworkAccess(home, 'gateway'), restartFile);
  if (!(await restartFile.recover((saved) => gateway.restore(saved)))) process.exit(1);
  await serveDaemonConnections(home, 'gw', clock, gateway);
  await restartFile.remove();
  process.exit(0);
}

type Listen = ToGateway & { readonly kind: 'listen' };

/** What a gateway needs in order to replace a crashed one without a daemon. */
interface SavedGateway {
  readonly listen: Listen;
  readonly own: CustomCertificates;
  readonly relay?: RelayRoute | undefined;
  readonly certificates: readonly (readonly [service: string, ServiceCertificate])[];
}

/** Omits a proxy whose URL has a password, which must not reach the disk. The next daemon sends it again. */
function withoutProxyLogin(relay: RelayRoute): RelayRoute {
  const { proxy, ...leader } = relay.leader;
  return proxy?.url.includes('@') ? { ...relay, leader } : relay;
}

class RunningGateway {
  readonly #networks: NetworkAccess;
  readonly #ended = Promise.withResolvers<void>();
  readonly #daemons = new Set<Socket>();
  readonly #pendingCertificates = new Map<
    string,
    PromiseWithResolvers<ServiceCertificate | null>
  >();
  #gateway: Gateway | null = null;
  #mdns: MdnsResponder | null = null;
  #listenAddress: GatewayListenAddress | null = null;
  #routes: ServiceRoutes | null = null;
  #customCertificates: CustomCertificates = { certificates: [] };
  #isRetired = false;
  #isStatusDue = false;
  #relay: RelayRoute | undefined;

  readonly #restartFile: RestartFile<SavedGateway>;
  /** The `listen` message, with the latest credentials. */
  #settings: Listen | null = null;
  /** The latest certificate of each service, for use while the daemon is down. */
  #certificates = new Map<string, ServiceCertificate>();

  constructor(networks: NetworkAccess, restartFile: RestartFile<SavedGateway>) {
    this.#networks = networks;
    this.#restartFile = restartFile;
  }

  /** Serves with the configuration of a crashed gateway. Returns false if that fails. */
  async restore({ listen, own, relay, certificates }: SavedGateway): Promise<boolean> {
    this.#relay = relay;
    this.#certificates = new Map(certificates);
    await this.#listen(listen);
    this.#handleMessage({ kind: 'own_certificates', own });
    this.#updateRoutes(listen.routes);
    return this.#gateway !== null;
  }

  #save(): void {
    const routes = this.#routes;
    if (this.#gateway === null || this.#settings === null || routes === null) return;
    const names = new Set(routes.services.map(({ name }) => name));
    this.#certificates = new Map([...this.#certificates].filter(([name]) => names.has(name)));
    this.#restartFile.save({
      listen: { ...this.#settings, routes, takesOver: this.#gateway.port, published: [] },
      relay: this.#relay && withoutProxyLogin(this.#relay),
      own: this.#customCertificates,
      certificates: [...this.#certificates],
    });
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  onConnection(daemon: Socket): void {
    this.#daemons.add(daemon);
    daemon.on('error', () => {});
    daemon.once('close', () => {
      this.#daemons.delete(daemon);
      if (this.#daemons.size === 0)
        for (const service of this.#pendingCertificates.keys())
          this.#resolveCertificate(service, null);
    });
    readJsonLines<ToGateway>(daemon, (message) => this.#handleMessage(message));
    this.#send({
      kind: 'here',
      version,
      place: this.#listenAddress,
      port: this.#gateway?.port ?? 0,
      isRetired: this.#isRetired,
      published: this.#gateway?.publishedPorts ?? [],
      routes: this.#routes,
      own: this.#customCertificates,
    });
    this.#sendStatusSoon();
  }

  /** Combines the changes to a range of ports into few messages. */
  #sendStatusSoon(): void {
    if (this.#isStatusDue) return;
    this.#isStatusDue = true;
    setTimeout(() => {
      this.#isStatusDue = false;
      if (this.#gateway) this.#send({ kind: 'status', status: this.#gateway.status });
    }, statusDelayMs);
  }

  #send(message: FromGateway): void {
    for (const daemon of this.#daemons) writeJsonLine(daemon, message);
  }

  #handleMessage(message: ToGateway): void {
    switch (message.kind) {
      case 'listen':
        void this.#listen(message);
        break;
      case 'credentials':
        this.#gateway?.useCredentials(message.credentials);
        this.#settings &&= { ...this.#settings, credentials: message.credentials };
        break;
      case 'access':
        this.#gateway?.accessControl.setTable(message.access);
        this.#settings &&= { ...this.#settings, access: message.access };
        break;
      case 'routes':
        this.#updateRoutes(message.routes);
        break;
      case 'rules':
        return this.#gateway?.setRules(message.routes);
      case 'own_certificates':
        this.#customCertificates = message.own;
        this.#gateway?.setCustomCertificates(message.own);
        break;
      case 'certificate':
        if (message.certificate) this.#certificates.set(message.service, message.certificate);
        this.#resolveCertificate(message.service, message.certificate);
        break;
      case 'relay':
        this.#relay = message.relay;
        break;
      case 'share_exports':
        return this.#gateway?.shares.keepExports(message.ids);
      case 'retry_ports':
        return this.#gateway?.retryPorts(message.ports, message.liftsGuard);
      case 'ping':
        this.#send({ kind: 'pong' });
        break;
      case 'report':
        if (this.#gateway) this.#send({ kind: 'report', report: this.#gateway.report() });
        break;
      case 'retire':
        this.#isRetired = true;
        void this.#restartFile.remove();
        this.#mdns?.stop();
        void this.#gateway?.retire(message.isReplaced).then(() => this.#ended.resolve());
        break;
      case 'end':
        this.#gateway?.close();
        this.#ended.resolve();
        break;
    }
    if (message.kind !== 'report') this.#save();
  }

  /**
   * Starts the proxy and the mDNS responder, and reports the result to the daemon. Never rejects.
   */
  async #listen(message: Listen): Promise<void> {
    this.#settings = message;
    const { nodeId, place, credentials, routes } = message;
    const clock = createSystemClock();
    // Limit the reports, so that a flood of invalid keys does not become a flood of messages to the daemon.
    const authFailures = new SourceRates(1, 4, limits.loggedAddressesMax);
    const gateway = new Gateway({
      clock,
      nodeId,
      credentials,
      loopback: new MachineLoopback(this.#networks, { isForRemoteClients: true }),
      networks: this.#networks,
      isPortTaken,
      relay: () => this.#relay,
      handOverPorts: (servers) =>
        // Only report the failure. The gateway retires regardless, which resets just the
        // connections that it has not accepted yet.
        handOverPorts(clock, servers).catch((error: unknown) =>
          this.#send({ kind: 'handover_failed', problem: String(error) }),
        ),
      certificateFor: (service) => this.#certificateFor(service),
      authFailed: (listener, address) => {
        if (authFailures.take(clock.now(), addressGroup(address)))
          this.#send({ kind: 'auth_failed', listener, address });
      },
      serviceUsed: (service) => this.#send({ kind: 'service_used', service }),
      publishFailed: (port, problem) => this.#send({ kind: 'port_taken', port, problem }),
      statusChanged: () => this.#sendStatusSoon(),
    });
    this.#routes = routes;
    gateway.accessControl.setTable(message.access);
    gateway.setRoutes(routes);
    try {
      await listenHttps(gateway, message);
    } catch (error) {
      const { message: problem, details = '' } = toMusterError(error);
      this.#send({ kind: 'failed', problem, details });
      this.#ended.resolve();
      return;
    }
    void gateway.shares.listen();
    if (!routes.is_tunnel_only) await this.#startMdns(gateway, place);
    this.#gateway = gateway;
    this.#listenAddress = place;
    this.#save();
    this.#send({ kind: 'listening', port: gateway.port });
    this.#sendStatusSoon();
  }

  /** Only a trusted node responds to mDNS queries. Never rejects. */
  async #startMdns(gateway: Gateway, place: GatewayListenAddress): Promise<void> {
    this.#mdns = new MdnsResponder({
      clock: createSystemClock(),
      bind: place.host,
      random: Math.random,
      isPublished: (name) => gateway.replicas.has(name),
      // Clients cache the address, and a node without the role stops serving when its replica moves.
      isFallback: () => this.#routes?.gateway_only !== undefined,
    });
    await this.#mdns.start();
  }

  #updateRoutes(routes: ServiceRoutes): void {
    const wasTunnelOnly = this.#routes?.is_tunnel_only === true;
    this.#routes = routes;
    this.#gateway?.setRoutes(routes);
    if (routes.is_tunnel_only) {
      this.#mdns?.stop();
      this.#mdns = null;
    } else if (wasTunnelOnly && this.#gateway !== null && this.#listenAddress !== null) {
      void listenHttp(this.#gateway, this.#listenAddress);
      void this.#startMdns(this.#gateway, this.#listenAddress);
    }
    this.#mdns?.probe([...new Set(routes.services.map(({ name }) => name))]);
  }

  #certificateFor(service: string): Promise<ServiceCertificate | null> {
    if (this.#daemons.size === 0) return Promise.resolve(this.#certificates.get(service) ?? null);
    const pending = Promise.withResolvers<ServiceCertificate | null>();
    this.#pendingCertificates.set(service, pending);
    this.#send({ kind: 'certificate_wanted', service });
    return pending.promise;
  }

  #resolveCertificate(service: string, certificate: ServiceCertificate | null): void {
    this.#pendingCertificates.get(service)?.resolve(certificate);
    this.#pendingCertificates.delete(service);
  }
}

/**
 * Listens on port 80, which browsers use when a URL has no scheme. Never rejects, because another
 * process may own the port.
 */
async function listenHttp(gateway: Gateway, place: GatewayListenAddress): Promise<void> {
  if (await mayListenHttp(place, false))
    await gateway.listenPlain(place.host, webPorts.http).catch(() => {});
}

/** @param isShared Whether this gateway replaces one that still listens. */
async function mayListenHttp({ host, port }: GatewayListenAddress, isShared: boolean) {
  return port === null && (isShared || !(await isPortTaken(host, webPorts.http)));
}

/** Listens on the HTTPS port. Rejects with UNAVAILABLE if the port is in use. */
async function listenHttps(
  gateway: Gateway,
  { place, takesOver, published, routes }: Listen,
): Promise<void> {
  const { host, port, ownPorts, consolePort = 0, virtualIp, trustedProxies } = place;
  const hasHttp = !routes.is_tunnel_only && (await mayListenHttp(place, takesOver !== null));
  const otherPorts = { ownPorts, published, consolePort, hasHttp, virtualIp, trustedProxies };
  if (takesOver !== null) return await gateway.listen(host, takesOver, otherPorts);
  for (const candidate of port === null ? defaultPorts : [port]) {
    // Test the port first, because listening with SO_REUSEPORT would succeed despite a conflict.
    // Only an old and a new gateway of one node may share a port.
    const isTaken = candidate !== 0 && (await isPortTaken(host, candidate));
    try {
      if (!isTaken) return await gateway.listen(host, candidate, otherPorts);
    } catch (error) {
      if (port !== null) throw error;
    }
  }
  throw new MusterError('UNAVAILABLE', `port ${port} is already in use`, { details: `at ${host}` });
}
