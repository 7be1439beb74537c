/**
 * The daemon's side of the gateway: starts, configures, upgrades and stops the gateway process, and
 * obtains certificates for services.
 */

import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import {
  certificatesOf,
  chainOf,
  validityOf,
} from '../../cluster/membership/identity/node/membership.ts';
import { isValidAt, renewalDue } from '../../domain/cluster/certificates.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import type { ProjectRoute } from '../../domain/runtimes/project-network.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import { type AccessTable, emptyAccessTable } from './model/access.ts';
import type { GatewayReport } from './model/access-log.ts';
import type { CustomCertificates } from './model/custom-certificates.ts';
import {
  mergeRoutes,
  type PublishedPort,
  type ServiceRoutes,
  type ServingPort,
  withLocalReplicas,
} from './model/routes.ts';
import { sleepersOf, withoutController, withoutSleepers } from './model/sleeping.ts';
import { emptyStatus, type GatewayStatus } from './model/status.ts';
import type {
  ConsoleRedirect,
  FromGateway,
  GatewayConfig,
  GatewayListenAddress,
  GatewayListener,
  GatewayProcess,
  GatewayProcesses,
  GatewayStore,
  RelayRoute,
  ServiceCertificate,
  ServiceKeys,
} from './ports.ts';

/** Delay between attempts to start the gateway. */
const retryMs = 5000;
/** Timeout for a statistics report from the gateway. */
const reportTimeoutMs = 1000;
/** Timeout for the gateway's startup messages, so that a hung gateway does not block the node. */
const responseTimeoutMs = 10_000;

export interface NodeGatewayDeps {
  readonly processes: GatewayProcesses;
  readonly store: GatewayStore;
  readonly servingPort: ServingPort;
  readonly clock: Clock;
  readonly log: Log;
  readonly nodeId: string;
  readonly version: string;
  readonly listenAddress: GatewayListenAddress;
  readonly consoleRedirect?: ConsoleRedirect | undefined;
  credentials(): TlsCredentials;
  /** Returns the certificate for a service. Rejects if none is available at the moment. */
  certify(service: string): Promise<ServiceCertificate>;
  /** Called with the project routes of each new table. */
  projectsChanged?(routes: readonly ProjectRoute[]): void;
  /** Called with the public routes of each new table. */
  servicesChanged?(routes: ServiceRoutes['services']): void;
  /** Called with the services of each new table that scale to zero, and the tasks that may wake them. */
  idleChanged?(taskIds: ReadonlyMap<string, readonly string[]>): void;
  /** Called when `status` may have changed. */
  statusChanged?(): void;
  /** Called when the gateway listens on a different port than before. */
  portChanged(): void;
  /** Called when the gateway rejects a credential from this address. */
  authFailed(listener: GatewayListener, address: string): void;
  /** Called at intervals while a service that scales to zero is in use. */
  serviceUsed(service: string): void;
}

type Hello = Extract<FromGateway, { kind: 'here' }>;

/**
 * Manages this node's gateway process, which outlives the daemon. The process starts when the
 * cluster has its first service. A new version takes over its port without dropping connections.
 */
export class NodeGateway {
  readonly #deps: NodeGatewayDeps;
  /** The table as the controller sent it. See `#currentRoutes`. */
  #routes: ServiceRoutes | null = null;
  #customCertificates: CustomCertificates | null = null;
  #access = emptyAccessTable;
  #relay: RelayRoute | null = null;
  #current: GatewayProcess | null = null;
  /** All connected gateway processes, including those that are draining. */
  readonly #all = new Set<GatewayProcess>();
  readonly #statuses = new WeakMap<GatewayProcess, GatewayStatus>();
  #port = 0;
  #isStopped = false;
  #isAlone = false;
  #carriesShares = false;
  #cancelRetry: () => void = () => {};
  #onPong: () => void = () => {};
  #reports: ((report: GatewayReport) => void)[] = [];
  /** Serialises operations on the gateway process. */
  #work: Promise<void> = Promise.resolve();
  /** The configuration on disk. */
  readonly #saved: Record<keyof GatewayConfig, unknown> = {
    routes: { services: [] },
    certificates: { certificates: [] },
    access: emptyAccessTable,
  };
  /** Serialises writes to the store. They are separate from `#work`, so that a slow disk delays no route. */
  #saving: Promise<void> = Promise.resolve();

  /** The virtual IP and its state on this node, for display. */
  virtualIp: string | undefined;

  constructor(deps: NodeGatewayDeps) {
    this.#deps = deps;
  }

  /** Whether the node has the gateway role, and so serves every service. */
  get hasRole(): boolean {
    return !this.#routes?.is_tunnel_only && !this.#routes?.gateway_only;
  }

  /** Whether the controller regards the node as untrusted. */
  get isTunnelOnly(): boolean {
    return this.#routes?.is_tunnel_only === true;
  }

  get isAlone(): boolean {
    return this.#isAlone;
  }

  /** The gateway's HTTPS port, or 0 if there is no gateway. */
  get port(): number {
    return this.#port;
  }

  get status(): GatewayStatus {
    return (this.#current && this.#statuses.get(this.#current)) ?? emptyStatus;
  }

  #setCurrent(gateway: GatewayProcess | null): void {
    this.#current = gateway;
    this.#deps.statusChanged?.();
  }

  retryPorts(ports: readonly PublishedPort[], liftsGuard: boolean): void {
    void this.#enqueue(async () => this.#current?.send({ kind: 'retry_ports', ports, liftsGuard }));
  }

  /**
   * Adopts the gateway processes of a previous daemon and replaces an outdated one. If there is none,
   * starts one with the saved configuration. Never rejects.
   */
  async start(): Promise<void> {
    await this.#enqueue(async () => {
      this.#routes = await this.#deps.store.read('routes');
      this.#customCertificates = await this.#deps.store.read('certificates');
      this.#access = (await this.#deps.store.read('access')) ?? this.#access;
      this.#saved.access = this.#access;
      this.#saved.routes = this.#routes ?? this.#saved.routes;
      this.#saved.certificates = this.#customCertificates ?? this.#saved.certificates;
      for (const gateway of await this.#deps.processes.find()) {
        const hello = await this.#attach(gateway);
        // Retire an unresponsive gateway, so that it releases the port if it recovers.
        if (hello === null) gateway.send({ kind: 'retire', isReplaced: false });
        gateway.send({ kind: 'credentials', credentials: this.#deps.credentials() });
        if (hello === null || hello.isRetired) continue;
        this.#routes ??= hello.routes;
        this.#customCertificates ??= hello.own;
        if (this.#current === null && hello.port > 0) {
          this.#port = hello.port;
          this.#setCurrent(gateway);
        } else gateway.send({ kind: 'retire', isReplaced: true });
        if (this.#current === gateway && !this.#isUpToDate(hello))
          await this.#replace(gateway, hello);
      }
    });
    this.#applyRoutes();
  }

  /** The latest table. After a reboot, replicas start before the saved one has been loaded. */
  async knownRoutes(): Promise<ServiceRoutes | null> {
    return this.#routes ?? (await this.#deps.store.read('routes').catch(() => null));
  }

  /** The names of the services for which the gateway terminates TLS. */
  get publicServices(): readonly string[] {
    return (
      this.#routes?.services.flatMap(({ name, port }) => (port === undefined ? [name] : [])) ?? []
    );
  }

  /** Resolves when all queued operations have finished. */
  async idle(): Promise<void> {
    await Promise.all([this.#work, this.#saving]);
  }

  /** Disconnects from the gateway, which keeps serving with its last configuration. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelRetry();
    this.#deps.consoleRedirect?.close();
    for (const gateway of this.#all) gateway.release();
  }

  /**
   * Terminates the gateway and its connections. Used when the node leaves the cluster or stops all
   * work.
   */
  end(): void {
    this.#isStopped = true;
    for (const gateway of this.#all) gateway.end({ kind: 'end' });
  }

  /** Updates the routes, and starts or retires the gateway as needed. */
  setRoutes(received: ServiceRoutes): void {
    const routes = mergeRoutes(this.#routes, received);
    this.#routes = routes;
    if (routes.is_tunnel_only || routes.gateway_only) {
      this.setCustomCertificates({ certificates: [] });
      this.setAccessTable(emptyAccessTable);
    }
    this.#save('routes', () => this.#routes);
    this.#applyRoutes();
  }

  /** Updates the routes after a local replica has become ready or unready. */
  servingChanged(): void {
    if (this.#routes === null) return;
    void this.#enqueue(async () =>
      this.#current?.send({ kind: 'routes', routes: this.#currentRoutes() }),
    );
  }

  /** Sets whether the node has been without a controller for so long that it wakes services itself. */
  setAlone(isAlone: boolean): void {
    if (isAlone === this.#isAlone) return;
    this.#isAlone = isAlone;
    this.servingChanged();
  }

  #applyRoutes(): void {
    if (this.#routes === null) return;
    const taskIds = [...sleepersOf(this.#routes)].map(
      ([name, replicas]) => [name, replicas.map(({ id }) => id.replace(/\/.*/, ''))] as const,
    );
    this.#deps.idleChanged?.(new Map(taskIds));
    if (!this.#isStopped) this.#deps.servicesChanged?.(this.#routes.services);
    this.#deps.projectsChanged?.(this.#routes.projects ?? []);
    void this.#enqueue(async () => {
      const routes = this.#currentRoutes();
      for (const gateway of this.#all)
        gateway.send({ kind: gateway === this.#current ? 'routes' : 'rules', routes });
      const isUnused =
        routes.services.length === 0 && !routes.links?.length && !routes.projects?.length;
      if (isUnused && !this.#carriesShares) return await this.#retire(routes);
      this.#deps.consoleRedirect?.close();
      if (this.#current === null) await this.#launch(null);
    });
  }

  /** The controller's table, corrected for the current state of the local replicas. */
  #currentRoutes(): ServiceRoutes {
    const { nodeId, servingPort } = this.#deps;
    const table = this.#routes ?? { services: [] };
    const routes = this.#isAlone ? withoutController(table, nodeId) : withoutSleepers(table);
    return withLocalReplicas(routes, nodeId, servingPort);
  }

  /** Writes the latest value of a part of the configuration, unless it is already on disk. */
  #save<Part extends keyof GatewayConfig>(
    part: Part,
    latest: () => GatewayConfig[Part] | null,
  ): void {
    const write = async () => {
      const value = latest();
      if (value === null || isDeepStrictEqual(value, this.#saved[part])) return;
      await this.#deps.store.write(part, value);
      this.#saved[part] = value;
    };
    this.#saving = this.#saving.then(write).catch((error: unknown) => {
      const { message: problem, details } = toMusterError(error);
      this.#deps.log.warn('failed to save the gateway configuration', { part, problem, details });
    });
  }

  /** Sets the certificates that users uploaded for their own domains. */
  setCustomCertificates(own: CustomCertificates): void {
    this.#customCertificates = own;
    this.#save('certificates', () => this.#customCertificates);
    void this.#enqueue(async () => this.#current?.send({ kind: 'own_certificates', own }));
  }

  setAccessTable(access: AccessTable): void {
    this.#access = access;
    this.#save('access', () => this.#access);
    void this.#enqueue(async () => {
      // Include draining gateways, whose open connections can still send requests.
      for (const gateway of this.#all) gateway.send({ kind: 'access', access });
    });
  }

  /** Keeps a gateway running from now on, even without services. Resolves when it has been started. */
  async carryShares(): Promise<void> {
    this.#carriesShares = true;
    await this.#enqueue(async () => {
      if (this.#current !== null) return;
      this.#deps.consoleRedirect?.close();
      await this.#launch(null);
    });
  }

  /** Disconnects the clients of all other exports. */
  keepExports(ids: readonly string[]): void {
    // Include draining gateways, which keep their tunnels.
    for (const gateway of this.#all) gateway.send({ kind: 'share_exports', ids });
  }

  setRelay(relay: RelayRoute): void {
    if (isDeepStrictEqual(relay, this.#relay)) return;
    this.#relay = relay;
    for (const gateway of this.#all) gateway.send({ kind: 'relay', relay });
  }

  credentialsChanged(): void {
    const credentials = this.#deps.credentials();
    this.#deps.consoleRedirect?.credentialsChanged();
    // Include draining gateways: they may still have a connection from a node that was removed.
    for (const gateway of this.#all) gateway.send({ kind: 'credentials', credentials });
  }

  /**
   * Returns the gateway's statistics, or null if there is no gateway or it does not respond in
   * time.
   */
  async report(): Promise<GatewayReport | null> {
    if (this.#current === null) return null;
    const { promise, resolve } = Promise.withResolvers<GatewayReport | null>();
    const cancel = this.#deps.clock.after(reportTimeoutMs, () => resolve(null));
    this.#reports.push(resolve);
    this.#current.send({ kind: 'report' });
    const report = await promise;
    cancel();
    return report;
  }

  /** Whether the gateway responds in time. One call may be in progress. */
  async ping(): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#onPong = () => resolve(true);
    this.#current?.send({ kind: 'ping' });
    return await promise.finally(this.#deps.clock.after(reportTimeoutMs, () => resolve(false)));
  }

  #isUpToDate({ version, place }: Hello): boolean {
    const { version: ownVersion, listenAddress: own } = this.#deps;
    const isSamePlace =
      place?.host === own.host && place.port === own.port && place.virtualIp === own.virtualIp;
    return (
      version === ownVersion &&
      isSamePlace &&
      place.consolePort === own.consolePort &&
      isDeepStrictEqual(place.trustedProxies, own.trustedProxies)
    );
  }

  /** Drains the gateway, so that a cluster without services spends no resources on it. */
  async #retire({ is_tunnel_only: isUntrusted }: ServiceRoutes): Promise<void> {
    this.#port = 0;
    await this.#releasePorts();
    if (isUntrusted || this.#isStopped) this.#deps.consoleRedirect?.close();
    else await this.#deps.consoleRedirect?.open();
  }

  async #replace(old: GatewayProcess, hello: Hello): Promise<void> {
    const { host, port: configuredPort } = this.#deps.listenAddress;
    const isSameAddress = hello.place?.host === host && hello.place.port === configuredPort;
    await this.#launch(isSameAddress ? hello : null);
    if (this.#current !== old) old.send({ kind: 'retire', isReplaced: true });
  }

  /** Makes the current gateway close its listeners and drain. */
  async #releasePorts(): Promise<void> {
    this.#current?.send({ kind: 'retire', isReplaced: false });
    // Messages are handled in order, so the listeners are closed when the report arrives.
    const reported = this.report();
    this.#setCurrent(null);
    await reported;
  }

  /**
   * Starts a gateway process, and retries later on failure.
   * @param old The gateway whose ports the new one takes over, if any.
   */
  async #launch(old: Hello | null): Promise<void> {
    if (this.#isStopped) return;
    const { processes, clock, log, nodeId, listenAddress: place, credentials } = this.#deps;
    try {
      const gateway = await processes.start();
      if (this.#endIfStopped(gateway)) return;
      const { promise, resolve, reject } = Promise.withResolvers<number>();
      // The process may exit before the promise is awaited.
      promise.catch(() => gateway.end({ kind: 'end' }));
      await this.#attach(gateway, (message) => {
        if (message.kind === 'listening') resolve(message.port);
        if (message.kind === 'failed') reject(new Error(`${message.problem} ${message.details}`));
      });
      if (this.#relay !== null) gateway.send({ kind: 'relay', relay: this.#relay });
      const routes = this.#currentRoutes();
      gateway.send({
        kind: 'listen',
        nodeId,
        place,
        takesOver: old?.port ?? null,
        published: old?.published ?? [],
        credentials: credentials(),
        routes,
        access: this.#access,
      });
      const cancel = clock.after(responseTimeoutMs, () =>
        reject(new Error('the gateway process did not respond')),
      );
      const port = await promise.finally(cancel);
      this.#setCurrent(gateway);
      if (this.#customCertificates !== null)
        gateway.send({ kind: 'own_certificates', own: this.#customCertificates });
      log.info('gateway listening', { port });
      if (port === this.#port) return;
      this.#port = port;
      this.#deps.portChanged();
    } catch (error) {
      log.warn('gateway failed to start; will retry', {
        problem: toMusterError(error).message,
      });
      this.#retryLater();
    }
  }

  /**
   * Terminates a process that started after shutdown began, and returns whether it did. Neither
   * `end` nor the next daemon would find that process.
   */
  #endIfStopped(gateway: GatewayProcess): boolean {
    if (this.#isStopped) gateway.end({ kind: 'end' });
    return this.#isStopped;
  }

  #retryLater(): void {
    this.#cancelRetry();
    this.#cancelRetry = this.#deps.clock.after(retryMs, () => {
      if (!this.#isStopped) this.#applyRoutes();
    });
  }

  /**
   * Subscribes to the process's messages. Resolves with its hello message, or null on exit or
   * timeout.
   */
  async #attach(
    gateway: GatewayProcess,
    onMessage: (message: FromGateway) => void = () => {},
  ): Promise<Hello | null> {
    const { promise, resolve } = Promise.withResolvers<Hello | null>();
    this.#all.add(gateway);
    gateway.listen(
      (message) => {
        if (message.kind === 'here') resolve(message);
        else if (message.kind === 'pong') this.#onPong();
        else if (message.kind === 'uncaught_error') {
          this.#deps.log.error('uncaught exception in the gateway process', {
            error: message.error,
          });
        } else if (message.kind === 'port_taken') {
          const { port, problem } = message;
          this.#deps.log.warn('cannot listen on published port', { port, problem });
        } else if (message.kind === 'status') {
          this.#statuses.set(gateway, message.status);
          if (this.#current === gateway) this.#deps.statusChanged?.();
        } else if (message.kind === 'auth_failed') {
          this.#deps.authFailed(message.listener, message.address);
        } else if (message.kind === 'service_used') {
          this.#deps.serviceUsed(message.service);
        } else if (message.kind === 'handover_failed') {
          const { problem } = message;
          this.#deps.log.warn('gateway port handover failed; connections may be reset', {
            problem,
          });
        } else if (message.kind === 'certificate_wanted')
          void this.#certify(gateway, message.service);
        else if (message.kind === 'report') {
          for (const deliver of this.#reports.splice(0)) deliver(message.report);
        }
        onMessage(message);
      },
      () => {
        this.#all.delete(gateway);
        resolve(null);
        onMessage({ kind: 'failed', problem: 'the gateway process exited', details: '' });
        if (this.#current !== gateway || this.#isStopped) return;
        this.#deps.log.warn('gateway process exited; restarting it');
        this.#setCurrent(null);
        this.#applyRoutes();
      },
    );
    const cancel = this.#deps.clock.after(responseTimeoutMs, () => resolve(null));
    return await promise.finally(cancel);
  }

  /** Sends the gateway a service's certificate, or null on failure. Never rejects. */
  async #certify(gateway: GatewayProcess, service: string): Promise<void> {
    try {
      const certificate = await this.#deps.certify(service);
      gateway.send({ kind: 'certificate', service, certificate });
    } catch (error) {
      const { message: problem, details } = toMusterError(error);
      this.#deps.log.warn('failed to obtain service certificate', { service, problem, details });
      gateway.send({ kind: 'certificate', service, certificate: null });
    }
  }

  /** Runs `work` after all earlier operations. Logs errors and never rejects. */
  #enqueue(work: () => Promise<void>): Promise<void> {
    this.#work = this.#work.then(work).catch((error: unknown) => {
      const { message: problem, details } = toMusterError(error);
      this.#deps.log.warn('failed to update gateway', { problem, details });
    });
    return this.#work;
  }
}

/**
 * Returns the stored certificate of a service if it is still usable. Otherwise generates a new key
 * and requests a certificate for it. If that fails, the stored one is used until it expires.
 * @param certify Sends a signing request to the controller and resolves with the certificate as
 *   PEM.
 */
export async function serviceCertificate(
  context: NodeContext,
  keyStore: ServiceKeys,
  service: string,
  certify: (request: { name: string; csr_pem: string }) => Promise<string>,
): Promise<ServiceCertificate> {
  const text = await keyStore.read(service);
  const [keyPem = '', pem = ''] = text?.split(/(?<=-----END PRIVATE KEY-----\n)/) ?? [];
  const nowMs = context.clock.wallNow();
  const validity = isOfCurrentCa(context, pem) ? validityOf(pem) : null;
  if (validity && !renewalDue(validity, nowMs)) return withChain(context, keyPem, pem);
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const newKeyPem = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  try {
    const request = await context.makeRequest(newKeyPem);
    const newPem = await certify({ name: service, csr_pem: request.pem });
    await keyStore.write(service, newKeyPem + newPem);
    return withChain(context, newKeyPem, newPem);
  } catch (error) {
    if (validity && isValidAt(validity, nowMs)) return withChain(context, keyPem, pem);
    throw error;
  }
}

function isOfCurrentCa({ membership }: NodeContext, pem: string): boolean {
  const { ca_pem: caPem } = membership();
  if (pem === '') return false;
  return new X509Certificate(pem).verify(new X509Certificate(caPem).publicKey);
}

/**
 * Adds the same CA chain to a service's certificate as the node's own certificate has, so that
 * clients which trust only a previous CA also accept it.
 */
function withChain({ membership }: NodeContext, keyPem: string, pem: string): ServiceCertificate {
  const { named, certificatePem } = chainOf(certificatesOf(pem), membership());
  return { keyPem, certificatePem: named?.certificatePem ?? certificatePem };
}
