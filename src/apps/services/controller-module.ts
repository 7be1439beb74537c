/** Controller module for services: the reconciler, its endpoints and the routes sent to nodes. */

import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { Queue } from '../../core/tasks/controller/queue.ts';
import type { CopyOfService } from '../../core/tasks/schedules/model.ts';
import { isGateway } from '../../domain/nodes/node-record.ts';
import { derivedSpec } from '../../domain/tasks/admitted-spec.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { OutgoingMessage } from '../../platform/link/model/messages.ts';
import { isBelowOwnerQuota } from '../../platform/store/controller/collection.ts';
import { gatewayRoutes, tunnelRoutes, workerRoutes } from '../gateway/model/node-routes.ts';
import type { ServiceRoutes } from '../gateway/model/routes.ts';
import { replicaAccessOn } from '../gateway/model/tunnel-access.ts';
import { isWebPort } from '../gateway/model/web-ports.ts';
import { services as serviceEndpoints } from './api.ts';
import { ServiceOperations } from './controller/operations.ts';
import type { ImageByDigest, ServiceOperationsDeps } from './controller/operations-deps.ts';
import { Services } from './controller/services.ts';
import type { ServiceSecrets, ServiceVolumes } from './controller/storage.ts';
import { imageUpdates as imageEndpoints } from './image-updates/api.ts';
import { ImageUpdates } from './image-updates/controller.ts';
import { scheduledSpec } from './projects/model/one-off.ts';

export interface ServicesAdapters {
  readonly imageByDigest: ImageByDigest;
}

interface ServicesDeps {
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly volumes: ServiceVolumes;
  onRoutesChanged(this: void): void;
  later(): {
    readonly queue: Queue;
    readonly secrets: ServiceSecrets;
  } & Pick<
    ServiceOperationsDeps,
    | 'access'
    | 'admission'
    | 'granted'
    | 'blobAccess'
    | 'imageRelay'
    | 'arrays'
    | 'schedules'
    | 'identities'
    | 'gateways'
    | 'gatewayStatuses'
    | 'hosts'
    | 'acme'
    | 'isVolumeEmpty'
    | 'holdOn'
    | 'isOnlyUser'
    | 'clearDiscarded'
    | 'updates'
  >;
}

export function servicesModule(
  context: ControllerContext & ServicesAdapters,
  { nodeDirectory, links, volumes, onRoutesChanged, later }: ServicesDeps,
) {
  const { store, clock, random, imageByDigest } = context;
  const services = new Services({
    store,
    clock,
    random,
    wake: () => later().queue.wake(),
    addressOf: (nodeId) => nodeDirectory.addressOf(nodeId),
    mayCreateVolumes: (owner) => isBelowOwnerQuota(volumes.all, owner, taskLimits.volumesMax),
    replicaRule: (service, all) => volumes.replicaRule(service, all),
    publishKept() {
      for (const nodeId of links.nodeIds)
        for (const message of keptFor(nodeId)) links.get(nodeId)?.send(message);
    },
    publishRoutes(nodeIds) {
      (nodeIds ?? links.nodeIds).forEach(sendRoutes);
      if (nodeIds === undefined) onRoutesChanged();
    },
  });

  /** The ids of the nodes with the gateway role, or null if they must be looked up again. */
  let cachedGateways: string[] | null = null;
  const gateways = () =>
    (cachedGateways ??= nodeDirectory
      .records()
      .flatMap((node) => (isGateway(node) ? node.id : [])));

  /** The part of the table that a node may have. */
  function visibleRoutes(routes: ServiceRoutes, nodeId: string): ServiceRoutes {
    const node = nodeDirectory.live(nodeId);
    if (node === undefined || node.isUntrusted || node.isEphemeral)
      return tunnelRoutes(routes, nodeId);
    const runs = (name: string) => services.replicaNodes.get(name)?.has(nodeId) === true;
    const partOf = gateways().includes(nodeId) ? gatewayRoutes : workerRoutes;
    return partOf(routes, { id: nodeId, runs });
  }

  /** The address of the gateway that a node's workloads use: its own, or else a connected one. */
  function gatewayAddressFor(nodeId: string): string | undefined {
    const rank = (id: string) => (id === nodeId ? 0 : links.get(id) ? 1 : 2);
    return gateways()
      .toSorted((a, b) => rank(a) - rank(b))
      .flatMap((id) => nodeDirectory.addressOf(id) ?? [])
      .find((address) => /^[\da-f.:]+$/i.test(address));
  }

  function routesFor(nodeId: string): OutgoingMessage[] {
    const { routes, placedLinks } = services;
    if (routes === null) return [];
    const visible = visibleRoutes(routes, nodeId);
    const address = !visible.is_tunnel_only && gatewayAddressFor(nodeId);
    const direct = address ? later().hosts.dnsNames() : [];
    const data = {
      ...visible,
      ...(address && { hosts: { address, names: later().hosts.workloadNames() } }),
      ...(direct.length > 0 && { direct_hosts: direct }),
      ...(visible.services.some(isWebPort) && { reserved_hosts: later().hosts.reservedNames() }),
      tunnel_access: {
        gateways: gateways(),
        replicas: replicaAccessOn(nodeId, routes, placedLinks.all),
      },
    };
    return [{ message_type: 'service_routes', data }];
  }

  function keptFor(nodeId: string): OutgoingMessage[] {
    const kept = services.keptOn(nodeId);
    if (kept === undefined) return [];
    const known = services.knownOn(nodeDirectory.live(nodeId) ?? { isUntrusted: true }) ?? [];
    const messages: OutgoingMessage[] = [
      { message_type: 'known_services', data: { services: known } },
      { message_type: 'kept_containers', data: { ids: kept.containers, services: kept.services } },
      { message_type: 'kept_images', data: { images: kept.images } },
    ];
    return messages.filter(({ message_type: type }) => links.maySend(nodeId, type));
  }

  function sendRoutes(nodeId: string): void {
    for (const message of routesFor(nodeId)) links.get(nodeId)?.send(message);
  }

  const imageUpdates = new ImageUpdates({
    store,
    clock,
    services,
    imageByDigest,
    openSecret: (name) => later().secrets.open(name),
    mayManage: (caller, service) => later().access.may(caller, 'service.manage', service),
    onError: (error) =>
      context.log.warn('the check for image updates failed', { problem: String(error) }),
  });

  let created: ServiceOperations | undefined;
  /** Available once all modules have been constructed. */
  const operations = (): ServiceOperations =>
    (created ??= new ServiceOperations({
      ...later(),
      nodeDirectory,
      links,
      services,
      volumes,
      clock,
      imageByDigest,
      openSecret: (name) => later().secrets.open(name),
      digestOf: (text) => later().secrets.digestOf(text),
      stableName: context.stableName,
    }));

  const module: ControllerModule = {
    async start() {
      await services.start();
      await imageUpdates.start();
    },
    stop: () => imageUpdates.stop(),
    addEndpoints(endpoints) {
      endpoints.add(imageEndpoints, imageUpdates.endpoints);
      endpoints.add(serviceEndpoints, operations().endpoints);
    },
    linkHandlers: { service_used: ({ name }) => services.markUsed(name) },
    onRegister: (nodeId) => [...routesFor(nodeId), ...keptFor(nodeId)],
    onNodeChanged(node) {
      const hasRole = node.state === 'active' && isGateway(node);
      if (cachedGateways === null || cachedGateways.includes(node.id) === hasRole)
        return sendRoutes(node.id);
      cachedGateways = null;
      links.nodeIds.forEach(sendRoutes);
    },
  };

  const copyFor: CopyOfService = ({ id, ownerId, spec }) => {
    const service = services.all.find(({ name }) => name === spec.copy_of);
    if (!service || service.ownerId !== ownerId || service.isStopped) return undefined;
    if (volumes.replicaRule(service, services.all) === 'held') return 'held';
    const project = service.member?.isColocated && services.findProject(service.project?.name);
    const nodeId = (project ? project.nodeId : null) ?? service.dataNode?.nodeId;
    // Both specs were admitted for this owner, who may run any command in the service.
    return derivedSpec(spec, scheduledSpec(service, nodeId, spec, id));
  };
  const diagnoses = () => services.all.map((service) => operations().views.diagnose(service));
  return { ...module, services, operations, copyFor, diagnoses };
}
