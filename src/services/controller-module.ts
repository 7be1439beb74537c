/** Controller module for services: the reconciler, its endpoints and the routes sent to nodes. */

import type { Gateways } from '../gateway/controller/reports.ts';
import type { ControllerContext, ControllerModule } from '../platform/controller/module.ts';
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
    publishRoutes: (data) =>
      later().queue.links.broadcast({ message_type: 'service_routes', data }),
  });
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
    onRegister() {
      const { routes } = services;
      return routes === null ? [] : [{ message_type: 'service_routes', data: routes }];
    },
  };
  return { ...module, services };
}
