/** Controller module for gateways: certificates, host names, access control and access logs. */

import type { Identities } from '../../cluster/accounts/controller/identities.ts';
import type { Keys } from '../../cluster/accounts/controller/keys.ts';
import type { Sessions } from '../../cluster/accounts/controller/sessions.ts';
import type { Enrolment } from '../../cluster/membership/enrolment/controller/enrolment.ts';
import type { SecretBox } from '../../cluster/membership/identity/ports.ts';
import type { ClusterCa } from '../../cluster/membership/pki/controller.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import { isGateway } from '../../domain/nodes/node-record.ts';
import { toHex } from '../../lib/bytes.ts';
import { MusterError } from '../../lib/errors.ts';
import type { LanProbe } from '../../lib/ports/network.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import { certificates as certificateEndpoints } from './api.ts';
import { ServiceAccess } from './controller/access.ts';
import { AcmeCertificates } from './controller/acme-certificates.ts';
import { Certificates } from './controller/certificates.ts';
import { ServiceHosts } from './controller/hosts.ts';
import { Gateways } from './controller/reports.ts';
import { ServiceCertificates } from './controller/service-certificates.ts';
import { GatewayStatuses } from './controller/statuses.ts';
import { modelEndpointName } from './model/model-routing.ts';
import type { GatewaySettings } from './model/settings.ts';
import type { AcmeIssuer, Relay, RelayDeps } from './ports.ts';

export interface GatewayAdapters {
  readonly secretBox: SecretBox;
  readonly lanProbe: LanProbe;
  createRelay(deps: RelayDeps): Relay;
  /** Null if ACME is turned off. */
  readonly acmeIssuer: AcmeIssuer | null;
  /** The `gateway.domain` setting. */
  readonly baseDomain: string | null;
}

interface GatewayModuleDeps {
  readonly ca: ClusterCa;
  readonly enrolment: Enrolment;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly services: {
    /** The services that have a public port. */
    readonly routed: readonly ({ readonly id: string; readonly name: string } & GatewaySettings)[];
    /** Whether gateways serve the model endpoint. */
    readonly hasModels: boolean;
    find(name: string): object | undefined;
  };
  readonly accounts: {
    readonly keys: Keys;
    readonly sessions: Sessions;
    readonly identities: Identities;
  };
}

export function gatewayModule(
  context: ControllerContext & GatewayAdapters,
  { ca, enrolment, nodeDirectory, links, services, accounts }: GatewayModuleDeps,
) {
  const { store, clock, log, secretBox, lanProbe, baseDomain, consoleOrigin } = context;
  const modelEndpoint = () =>
    services.hasModels ? [{ name: modelEndpointName, domains: [] }] : [];
  const isService = (name: string) =>
    services.find(name) !== undefined || (name === modelEndpointName && services.hasModels);
  const requiresSignIn = (name: string) =>
    (name === modelEndpointName && services.hasModels) ||
    services.routed.some((one) => one.name === name && one.auth !== null);
  const gatewayPorts = () =>
    nodeDirectory
      .records()
      .filter(isGateway)
      .flatMap(({ id }) => nodeDirectory.live(id)?.registration?.gateway_port ?? []);
  const certificates = new Certificates({
    store,
    clock,
    secretBox,
    onChange() {
      links.broadcast(certificatesMessage());
      acme.refresh();
    },
  });
  const hosts = new ServiceHosts({
    baseDomain,
    consoleOrigin,
    gatewayPorts,
    gatewayAddresses: () =>
      nodeDirectory
        .records()
        .filter((node) => isGateway(node) && nodeDirectory.live(node.id)?.registration)
        .flatMap(({ id }) => nodeDirectory.addressOf(id) ?? []),
    services: () => [...services.routed, ...modelEndpoint()],
    lanDomain: () => lanProbe.domain(),
    hasCustomCertificate: (host) => certificates.covers(host),
  });
  const acme = new AcmeCertificates({
    store,
    clock,
    log,
    secretBox,
    issuer: context.acmeIssuer,
    domains: () => hosts.uncertifiedNames(),
    hasGateway: () => gatewayPorts().length > 0,
    onChange: () => links.broadcast(certificatesMessage()),
  });
  const access = new ServiceAccess({
    ...accounts,
    clock,
    log,
    secretBox,
    consoleOrigin,
    services: () =>
      services.routed.flatMap(({ id, name, auth }) => (auth ? { id, name, rule: auth } : [])),
    serviceAt: (host) => hosts.serviceAt(host),
    broadcast: (data) => links.broadcast({ message_type: 'gateway_credentials', data }),
  });
  const serviceCertificates = new ServiceCertificates({
    clock,
    lanProbe,
    authority: ca,
    nodes: () => enrolment.listNodes().filter(({ state }) => state === 'active'),
    isService,
  });
  const nameOf = (nodeId: string) => nodeDirectory.list().find(({ id }) => id === nodeId)?.name;
  /** A node reports the port of its gateway only while it runs one. */
  const gatewayLinks = {
    request: links.request.bind(links),
    get nodeIds() {
      return links.nodeIds.filter(
        (id) => nodeDirectory.live(id)?.registration?.gateway_port !== undefined,
      );
    },
  };
  const gateways = new Gateways({ links: gatewayLinks, clock, nameOf, isService });
  const statuses = new GatewayStatuses(links);

  const relay = context.createRelay({
    authenticateNode(certificate) {
      try {
        // A gateway initiates a relayed tunnel, and the daemon of the other node accepts it.
        return enrolment.authenticateNode(certificate, ['gateway', 'daemon']);
      } catch {
        return undefined;
      }
    },
    newId: () => toHex(context.random.bytes(16)),
    request(nodeId, relayId) {
      const link = links.get(nodeId);
      link?.send({ message_type: 'relay_request', data: { relay_id: relayId } });
      return link !== undefined;
    },
  });

  /** Gateways use the first certificate that covers a host, so uploaded ones come first. */
  function certificatesMessage(): OutgoingMessage {
    const obtained = acme.forGateways;
    const all = [...certificates.forGateways.certificates, ...obtained.certificates];
    return { message_type: 'custom_certificates', data: { ...obtained, certificates: all } };
  }

  /** The messages that only gateways receive. The link withholds them from the others. */
  const secrets = (): readonly OutgoingMessage[] => [
    certificatesMessage(),
    { message_type: 'gateway_credentials', data: access.currentTable() },
  ];

  const module: ControllerModule = {
    async start() {
      await certificates.start();
      await acme.start();
      access.start();
    },
    async stop() {
      relay.close();
      await access.stop();
      await acme.stop();
    },
    addEndpoints: (endpoints) => endpoints.add(certificateEndpoints, certificates.endpoints),
    linkHandlers: {
      gateway_status: (status, nodeId) => statuses.set(nodeId, status),
      async certify_service(request, nodeId) {
        if (enrolment.node(nodeId)?.isEphemeral)
          throw new MusterError('PERMISSION_DENIED', 'an ephemeral worker cannot be a gateway');
        const node = enrolment.node(nodeId);
        if (requiresSignIn(request.name) && !(node && isGateway(node))) {
          throw new MusterError('PERMISSION_DENIED', `only a gateway may serve ${request.name}`, {
            suggestion: `an admin can run: muster nodes gateway ${node?.name ?? 'NODE'} on`,
          });
        }
        return await serviceCertificates.certify(request);
      },
    },
    onRegister: secrets,
    // Resend the secrets when a member changes, because the node may have become a gateway.
    onNodeChanged({ id, state }) {
      if (state === 'removed') relay.close(id);
      for (const message of secrets()) links.get(id)?.send(message);
    },
  };
  return {
    ...module,
    relay,
    gateways,
    statuses,
    access,
    acme,
    hosts,
    certificateExpiries: () => [...certificates.expiries, ...acme.expiries],
    onServicesChanged() {
      access.refresh();
      acme.refresh();
    },
  };
}
