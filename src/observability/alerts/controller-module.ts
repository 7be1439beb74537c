/** Controller module for alerts. */

import type { Certificates } from '../../gateway/controller/certificates.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import { type Services, serviceCounts } from '../../services/controller/services.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { Events } from '../events/controller.ts';
import { alerts as alertEndpoints } from './api.ts';
import { Alerts, alertOperations } from './controller/alerts.ts';
import type { AlertChannel } from './ports.ts';

export interface AlertsAdapters {
  readonly alertChannels: readonly AlertChannel[];
}

interface AlertsModuleDeps {
  readonly events: Events;
  readonly queue: Queue;
  readonly services: Services;
  readonly certificates: Certificates;
}

export function alertsModule(
  context: ControllerContext & AlertsAdapters,
  { events, queue, services, certificates }: AlertsModuleDeps,
) {
  const { store, clock, random, log, cluster, alertChannels, consoleOrigin } = context;
  const alerts = new Alerts({
    store,
    clock,
    random,
    log,
    channels: alertChannels,
    cluster: { id: cluster.id, name: cluster.name },
    nodes: () => queue.nodes(),
    services: () => serviceCounts(services, queue.dispatcher, clock.wallNow()),
    certificates: () => certificates.expiries,
    publishEvents: (all) => events.record(all),
    consoleOrigin,
  });
  const module: ControllerModule = {
    start: () => alerts.start(),
    stop: () => alerts.stop(),
    addEndpoints: (endpoints) => endpoints.add(alertEndpoints, alertOperations({ alerts, queue })),
  };
  return { ...module, alerts };
}
