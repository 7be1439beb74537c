import type { Socket } from 'node:net';
import { MachineLoopback } from '../drivers/network/connect-loopback.ts';
import { isPortTaken } from '../drivers/network/free-port.ts';
import { OwnNetworks } from '../drivers/network/network-namespaces.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { version } from '../lib/executable.ts';
import { passPortsOn } from '../lib/net/reuse-port.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { returnIdleMemory } from '../lib/system/current-process.ts';
import { outliveDaemon, readJsonLines, writeJsonLine } from '../lib/system/detached-processes.ts';
import { MdnsResponder } from './mdns-responder.ts';
import type { OwnCertificates } from './model/custom-certificates.ts';
import type { ServiceRoutes } from './model/routes.ts';
import type { FromGateway, GatewayPlace, ServiceCertificate, ToGateway } from './ports.ts';
import { Gateway } from './proxy/gateway.ts';

/** Where people look first, and where they may. */
const plainPort = 80;
const usualPorts = [443, 8443, 0] as const;

/** The gateway of a node, as a process: follows what the daemon says, and goes on without it. */
export async function runGateway(home: string): Promise<void> {
  const clock = createSystemClock();
  returnIdleMemory(clock);
  await outliveDaemon(home, 'gw', clock, new RunningGateway(new OwnNetworks(home)));
  process.exit(0);
}

class RunningGateway {
  readonly #networks: OwnNetworks;
  readonly #ended = Promise.withResolvers<void>();
  readonly #daemons = new Set<Socket>();
  readonly #wanted = new Map<string, PromiseWithResolvers<ServiceCertificate | null>>();
  #gateway: Gateway | null = null;
  #names: MdnsResponder | null = null;
  #place: GatewayPlace | null = null;
  #routes: ServiceRoutes | null = null;
  #own: OwnCertificates = { certificates: [] };
  #isRetired = false;

  constructor(networks: OwnNetworks) {
    this.#networks = networks;
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  heard(daemon: Socket): void {
    this.#daemons.add(daemon);
    daemon.on('error', () => {});
    daemon.once('close', () => {
      this.#daemons.delete(daemon);
      if (this.#daemons.size === 0)
        for (const service of this.#wanted.keys()) this.#certified(service, null);
    });
    readJsonLines<ToGateway>(daemon, (message) => this.#take(message));
    this.#say({
      kind: 'here',
      version,
      place: this.#place,
      port: this.#gateway?.port ?? 0,
      isRetired: this.#isRetired,
      published: this.#gateway?.publishedPorts ?? [],
      routes: this.#routes,
      own: this.#own,
    });
  }

  #say(message: FromGateway): void {
    for (const daemon of this.#daemons) writeJsonLine(daemon, message);
  }

  #take(message: ToGateway): void {
    switch (message.kind) {
      case 'listen':
        void this.#listen(message);
        break;
      case 'credentials':
        this.#gateway?.useCredentials(message.credentials);
        break;
      case 'routes':
        this.#follow(message.routes);
        break;
      case 'own_certificates':
        this.#own = message.own;
        this.#gateway?.show(message.own);
        break;
      case 'certificate':
        this.#certified(message.service, message.certificate);
        break;
      case 'report':
        if (this.#gateway) this.#say({ kind: 'report', report: this.#gateway.report() });
        break;
      case 'retire':
        this.#isRetired = true;
        this.#names?.stop();
        void this.#gateway?.retire(message.isReplaced).then(() => this.#ended.resolve());
        break;
      case 'end':
        this.#gateway?.close();
        this.#ended.resolve();
        break;
    }
  }

  /** Never rejects. */
  async #listen(message: ToGateway & { readonly kind: 'listen' }): Promise<void> {
    const { nodeId, place, takesOver, credentials, routes } = message;
    const gateway = new Gateway({
      clock: createSystemClock(),
      nodeId,
      credentials,
      loopback: new MachineLoopback(this.#networks),
      networks: this.#networks,
      isPortTaken,
      passPortsOn: (servers) => passPortsOn(createSystemClock(), servers),
      certificateFor: (service) => this.#certificateFor(service),
      publishFailed: (port, problem) => this.#say({ kind: 'port_taken', port, problem }),
    });
    this.#routes = routes;
    gateway.follow(routes);
    try {
      await listenAt(gateway, message);
    } catch (error) {
      const { message: problem, details = '' } = toMusterError(error);
      this.#say({ kind: 'failed', problem, details });
      this.#ended.resolve();
      return;
    }
    if (place.port === null) await listenPlainly(gateway, place.host, takesOver !== null);
    this.#gateway = gateway;
    this.#place = place;
    this.#names = new MdnsResponder({
      clock: createSystemClock(),
      bind: place.host,
      random: Math.random,
      isService: (name) => gateway.replicas.has(name),
    });
    await this.#names.start();
    this.#say({ kind: 'listening', port: gateway.port });
  }

  #follow(routes: ServiceRoutes): void {
    this.#routes = routes;
    this.#gateway?.follow(routes);
    this.#names?.probe([...new Set(routes.services.map(({ name }) => name))]);
  }

  #certificateFor(service: string): Promise<ServiceCertificate | null> {
    if (this.#daemons.size === 0) return Promise.resolve(null);
    const wanted = Promise.withResolvers<ServiceCertificate | null>();
    this.#wanted.set(service, wanted);
    this.#say({ kind: 'certificate_wanted', service });
    return wanted.promise;
  }

  #certified(service: string, certificate: ServiceCertificate | null): void {
    this.#wanted.get(service)?.resolve(certificate);
    this.#wanted.delete(service);
  }
}

/** Who types only a name comes without TLS. Never rejects: the port may be somebody else's. */
async function listenPlainly(gateway: Gateway, host: string, isShared: boolean): Promise<void> {
  if (!isShared && (await isPortTaken(host, plainPort))) return;
  await gateway.listenPlain(host, plainPort).catch(() => {});
}

/** Rejects with UNAVAILABLE when the port cannot be had. */
async function listenAt(
  gateway: Gateway,
  { place, takesOver, published }: ToGateway & { readonly kind: 'listen' },
): Promise<void> {
  const { host, port, ownPorts } = place;
  const beside = { ownPorts, published };
  if (takesOver !== null) return await gateway.listen(host, takesOver, beside);
  for (const candidate of port === null ? usualPorts : [port]) {
    // Listening together is for two gateways of one node only.
    const isTaken = candidate !== 0 && (await isPortTaken(host, candidate));
    try {
      if (!isTaken) return await gateway.listen(host, candidate, beside);
    } catch (error) {
      if (port !== null) throw error;
    }
  }
  throw new MusterError('UNAVAILABLE', `port ${port} is taken`, { details: `at ${host}` });
}
