/** Node module that supervises the gateway process and passes it routes and certificates. */

import { authFailureReporter } from '../../cluster/accounts/node.ts';
import { servingPort } from '../../core/worker/node/hooks/host-ports.ts';
import type { Worker } from '../../core/worker/node/worker.ts';
import type { ClusterAccess, SetProjectRoutes } from '../../execution/ports.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { Endpoint } from '../../lib/ports/network.ts';
import { version } from '../../lib/version.ts';
import { type Config, listOf, textOf } from '../../platform/config/model/config.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { ControllerTarget } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { defaultMemoryPort } from '../memory/ports.ts';
import type { ServiceRoute } from './model/routes.ts';
import { controllerAbsentMs } from './model/sleeping.ts';
import { CertificatePrefetch } from './node/certificate-prefetch.ts';
import { watchVirtualIp } from './node/virtual-ip.ts';
import { NodeGateway, serviceCertificate } from './node.ts';
import type {
  ConsoleRedirect,
  GatewayProcesses,
  GatewayStore,
  OfferVirtualIp,
  ServiceKeys,
  SetPublishedPorts,
} from './ports.ts';

export interface GatewayNodeAdapters {
  readonly gateways: GatewayProcesses;
  readonly serviceKeys: ServiceKeys;
  readonly gatewayStore: GatewayStore;
  /** Absent if the redirect is turned off. */
  readonly consoleRedirect?: ConsoleRedirect | undefined;
  readonly offerVirtualIp: OfferVirtualIp;
  readonly setPublishedPorts: SetPublishedPorts;
  /** Absent on Windows and macOS. */
  readonly setProjectRoutes?: SetProjectRoutes;
  /** Connects the leader's relay to the local gateway. */
  acceptRelay(leader: ControllerTarget, relayId: string, gateway: Endpoint): Promise<void>;
  /** True on Windows and macOS, where a worker has no gateway. */
  readonly isPortable?: boolean;
}

interface GatewayModuleDeps {
  readonly link: LinkClient;
  readonly worker: Worker;
  /** The API server of the connected controller, or null while the link is down. */
  apiTarget(this: void): ControllerTarget | null;
  isOutbound(this: void): boolean;
}

export function gatewayModule(
  context: NodeContext,
  {
    gateways,
    serviceKeys,
    gatewayStore,
    consoleRedirect,
    setProjectRoutes,
    acceptRelay,
    offerVirtualIp,
    setPublishedPorts,
    isPortable,
  }: GatewayNodeAdapters,
  { link, worker, apiTarget, isOutbound }: GatewayModuleDeps,
) {
  const { config, clock, log, credentials, identity } = context;
  const { text: port } = config['ports.gateway'];
  const prefetch = new CertificatePrefetch({
    clock,
    log,
    services: () => gateway.publicServices,
    isConnected: () => link.isConnected,
    obtain: (service) =>
      serviceCertificate(context, serviceKeys, service, async (request) => {
        return (await link.request('certify_service', request)).certificate_pem;
      }),
  });
  const authFailures = {
    tunnel: authFailureReporter(context, 'tunnel', () => link),
    gateway: authFailureReporter(context, 'gateway', () => link),
  };
  let lastPorts = '';
  /** Never rejects. */
  async function updateFirewall(routes: readonly ServiceRoute[]): Promise<void> {
    const portsOf = (wanted: string) =>
      routes.flatMap((route) =>
        (route.protocol ?? 'tcp') === wanted ? (route.port ?? route.direct_port ?? []) : [],
      );
    const ports = { tcp: portsOf('tcp'), udp: portsOf('udp') };
    if (JSON.stringify(ports) === lastPorts) return;
    lastPorts = JSON.stringify(ports);
    await setPublishedPorts(ports).catch((error: unknown) => {
      lastPorts = '';
      log.warn('failed to update the firewall', { problem: String(error) });
    });
  }
  const gateway: NodeGateway = new NodeGateway({
    store: gatewayStore,
    consoleRedirect,
    servingPort: (...replica) => servingPort(worker, ...replica),
    clock,
    log,
    version,
    credentials: () => credentials('gateway'),
    processes: gateways,
    nodeId: identity.nodeId,
    listenAddress: {
      host: textOf(config, 'bind'),
      virtualIp: config['gateway.virtual_ip'].text ?? undefined,
      trustedProxies: listOf(config, 'gateway.trusted_proxies'),
      ownPorts: reservedPorts(config),
      consolePort: Number(textOf(config, 'ports.https')),
      port: port === null ? null : Number(port),
    },
    certify: (service) => prefetch.get(service),
    authFailed: (listener, address) => authFailures[listener](address),
    serviceUsed(name) {
      if (gateway.isAlone) worker.wake(name);
      else link.send({ message_type: 'service_used', data: { name } });
    },
    idleChanged: (services) => worker.setIdleServices(services),
    servicesChanged: (routes) => void updateFirewall(routes),
    projectsChanged: (routes) =>
      void setProjectRoutes?.({ nodeId: identity.nodeId, routes }).catch((error: unknown) => {
        log.warn('failed to update the project networks', { problem: String(error) });
      }),
    portChanged: () => link.renew(),
    statusChanged: sendStatus,
  });
  function sendStatus(): void {
    if (!isPortable) link.send({ message_type: 'gateway_status', data: gateway.status });
  }
  function updateRelay(): void {
    const leader = apiTarget();
    if (leader && !isPortable) gateway.setRelay({ leader, isOutbound: isOutbound() });
  }

  let cancelAbsence: (() => void) | undefined;
  function onDisconnected(): void {
    cancelAbsence ??= clock.after(controllerAbsentMs, () => gateway.setAlone(true));
  }

  let virtualIp: ReturnType<typeof watchVirtualIp>;
  const module: NodeModule = {
    async start() {
      if (isPortable) return;
      await gateway.start();
      onDisconnected();
      virtualIp = watchVirtualIp(context, gateway, offerVirtualIp, () => link.renew());
    },
    async stop() {
      cancelAbsence?.();
      // The link may close later, which must not start the timer again.
      cancelAbsence = () => {};
      await virtualIp?.stop();
      gateway.stop();
    },
    linkHandlers: {
      service_routes(routes) {
        if (isPortable) return;
        gateway.setRoutes(routes);
        void prefetch.run();
      },
      relay_request({ relay_id: relayId }) {
        const leader = apiTarget();
        if (leader === null || gateway.port === 0) return;
        const local = { host: context.localAddresses.self, port: gateway.port };
        acceptRelay(leader, relayId, local).catch((error: unknown) =>
          log.warn('failed to accept a relayed tunnel', { problem: toMusterError(error).message }),
        );
      },
      retry_ports: ({ ports, lifts_guard: liftsGuard }) => gateway.retryPorts(ports, liftsGuard),
      custom_certificates: (certificates) => gateway.setCustomCertificates(certificates),
      gateway_credentials: (table) => gateway.setAccessTable(table),
      async access_log_request({ lines: count, service }) {
        const report = await gateway.report();
        if (report === null) return { connections: 0, services: {}, lines: [] };
        const lines = report.lines.filter((line) => (service ?? line.service) === line.service);
        return { ...report, lines: lines.slice(Math.max(0, lines.length - count)) };
      },
    },
    onDisconnected,
    onConnected() {
      cancelAbsence?.();
      cancelAbsence = undefined;
      gateway.setAlone(false);
      sendStatus();
      updateRelay();
      prefetch.invalidate();
    },
    onHeartbeat() {
      updateRelay();
      void prefetch.run();
    },
    onCredentialsChanged() {
      gateway.credentialsChanged();
      prefetch.invalidate();
    },
    async endWorkloads() {
      gateway.end();
      await updateFirewall([]);
    },
  };
  async function clusterAccess(): Promise<ClusterAccess> {
    const serviceHosts = (await gateway.knownRoutes())?.hosts;
    return { caPem: credentials().caPem, ...(serviceHosts && { serviceHosts }) };
  }
  return { ...module, gateway, clusterAccess };
}

/** The ports that Muster itself listens on, now or after its next start. */
function reservedPorts(config: Config): readonly number[] {
  const { text: memory } = config['ports.memory'];
  const always = (['ports.https', 'ports.link', 'ports.gossip'] as const).map((key) =>
    Number(textOf(config, key)),
  );
  const { text: hypercore } = config['ports.hypercore'];
  return [
    ...always,
    ...(hypercore === null ? [] : [Number(hypercore)]),
    memory === null ? defaultMemoryPort : Number(memory),
  ];
}
