/** Node module that supervises the gateway process and passes it routes and certificates. */

import { authFailureReporter } from '../accounts/node.ts';
import { version } from '../lib/version.ts';
import { defaultMemoryPort } from '../memory/ports.ts';
import { type Config, textOf } from '../platform/config/model/config.ts';
import type { LinkClient } from '../platform/link/node.ts';
import type { NodeContext, NodeWorkerDeps } from '../platform/node/context.ts';
import type { NodeModule } from '../platform/node/module.ts';
import { NodeGateway, serviceCertificate } from './node.ts';

export function gatewayModule(
  context: NodeContext,
  { gateways, serviceKeys }: NodeWorkerDeps,
  { link }: { readonly link: LinkClient },
) {
  const { config, clock, log, credentials, identity } = context;
  const { text: port } = config['ports.gateway'];
  const gateway = new NodeGateway({
    clock,
    log,
    version,
    credentials,
    processes: gateways,
    nodeId: identity.nodeId,
    listenAddress: {
      host: textOf(config, 'bind'),
      ownPorts: reservedPorts(config),
      port: port === null ? null : Number(port),
    },
    certify: (service) =>
      serviceCertificate(context, serviceKeys, service, async (request) => {
        return (await link.request('certify_service', request)).certificate_pem;
      }),
    authFailed: authFailureReporter(context, 'tunnel', () => link),
    portChanged: () => link.renew(),
  });
  const module: NodeModule = {
    start: () => gateway.start(),
    stop: () => gateway.stop(),
    linkHandlers: {
      service_routes: (routes) => gateway.setRoutes(routes),
      custom_certificates: (certificates) => gateway.setCustomCertificates(certificates),
      async access_log_request({ lines: count, service }) {
        const report = await gateway.report();
        if (report === null) return { connections: 0, services: {}, lines: [] };
        const lines = report.lines.filter((line) => (service ?? line.service) === line.service);
        return { ...report, lines: lines.slice(Math.max(0, lines.length - count)) };
      },
    },
    onCredentialsChanged: () => gateway.credentialsChanged(),
    endWorkloads: () => gateway.end(),
  };
  return { ...module, gateway };
}

/** The ports that Muster itself listens on, now or after its next start. */
function reservedPorts(config: Config): readonly number[] {
  const { text: memory } = config['ports.memory'];
  const always = (['ports.https', 'ports.link', 'ports.gossip'] as const).map((key) =>
    Number(textOf(config, key)),
  );
  return [...always, memory === null ? defaultMemoryPort : Number(memory)];
}
