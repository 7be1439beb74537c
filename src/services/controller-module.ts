/** Controller module for services: the reconciler, its endpoints and the routes sent to nodes. */

import type { Gateways } from '../gateway/controller/reports.ts';
import { tunnelRoutes } from '../gateway/model/routes.ts';
import type { ControllerContext, ControllerModule } from '../platform/controller/module.ts';
import type { OutgoingMessage } from '../platform/link/model/messages.ts';
import type { Queue } from '../tasks/controller/queue.ts';
import type { TaskOperations } from '../tasks/controller/tasks.ts';
import { services as serviceEndpoints } from './api.ts';
import { type ImageByDigest, ServiceOperations } from './controller/operations.ts';
import { Services } from './controller/services.ts';
import type { Volumes } from './volumes/controller.ts';

export interface ServicesAdapters {
  readonly imageByDigest: ImageByDigest;
}

interface ServicesDeps {
  readonly volumes: Volumes;
  later(): { readonly queue: Queue; readonly tasks: TaskOperations; readonly gateways: Gateways };
}

export function servicesModule(
  context: ControllerContext & ServicesAdapters,
  { volumes, later }: ServicesDeps,
) {
  const { store, clock, random, imageByDigest } = context;
  const services = new Services({
    store,
    clock,
    random,
    wake: () => later().queue.wake(),
    addressOf: (nodeId) => later().queue.addressOf(nodeId),
    publishRoutes: () => later().queue.links.nodeIds.forEach(sendRoutes),
  });

  function routesFor(nodeId: string): OutgoingMessage[] {
    const { routes } = services;
    if (routes === null) return [];
    const isUntrusted = later().queue.dispatcher.node(nodeId)?.isUntrusted !== false;
    return [
      { message_type: 'service_routes', data: isUntrusted ? tunnelRoutes(routes, nodeId) : routes },
    ];
  }

  function sendRoutes(nodeId: string): void {
    for (const message of routesFor(nodeId)) later().queue.links.get(nodeId)?.send(message);
  }

  const module: ControllerModule = {
    start: () => services.start(),
    addEndpoints(endpoints) {
      const operations = new ServiceOperations({
        ...later(),
        services,
        volumes,
        clock,
        imageByDigest,
      });
      endpoints.add(serviceEndpoints, operations.endpoints);
    },
    onRegister: routesFor,
    onMemberChanged: ({ id }) => sendRoutes(id),
  };
  return { ...module, services };
}
