/** Controller module for gateways: service certificates, custom certificates and access logs. */

import type { Enrolment } from '../cluster/enrolment/controller/enrolment.ts';
import type { SecretBox } from '../cluster/identity/ports.ts';
import type { ClusterCa } from '../cluster/pki/controller.ts';
import type { LanProbe } from '../lib/ports/network.ts';
import type { ControllerContext, ControllerModule } from '../platform/controller/module.ts';
import type { Services } from '../services/controller/services.ts';
import type { Queue } from '../tasks/controller/queue.ts';
import { certificates as certificateEndpoints } from './api.ts';
import { Certificates } from './controller/certificates.ts';
import { Gateways } from './controller/reports.ts';
import { ServiceCertificates } from './controller/service-certificates.ts';

export interface GatewayAdapters {
  readonly secretBox: SecretBox;
  readonly lanProbe: LanProbe;
}

interface GatewayModuleDeps {
  readonly ca: ClusterCa;
  readonly enrolment: Enrolment;
  readonly queue: Queue;
  readonly services: Services;
}

export function gatewayModule(
  context: ControllerContext & GatewayAdapters,
  { ca, enrolment, queue, services }: GatewayModuleDeps,
) {
  const { store, clock, secretBox, lanProbe } = context;
  const { links } = queue;
  const isService = (name: string) => services.find(name) !== undefined;
  const certificates = new Certificates({
    store,
    clock,
    secretBox,
    broadcast: (data) => links.broadcast({ message_type: 'custom_certificates', data }),
  });
  const serviceCertificates = new ServiceCertificates({
    clock,
    lanProbe,
    authority: ca,
    nodes: () => enrolment.listNodes().filter(({ state }) => state === 'active'),
    isService,
  });
  const nameOf = (nodeId: string) => queue.nodes().find(({ id }) => id === nodeId)?.name;
  const gateways = new Gateways({ links, clock, nameOf, isService });
  const module: ControllerModule = {
    start: () => certificates.start(),
    addEndpoints: (endpoints) => endpoints.add(certificateEndpoints, certificates.endpoints),
    linkHandlers: { certify_service: (request) => serviceCertificates.certify(request) },
    onRegister: () => [{ message_type: 'custom_certificates', data: certificates.forGateways }],
    // A node that has become trusted needs the certificates. The link withholds them from the others.
    onMemberChanged: ({ id }) =>
      links.get(id)?.send({ message_type: 'custom_certificates', data: certificates.forGateways }),
  };
  return { ...module, certificates, gateways };
}
