/** Controller module for the cluster event log. */
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import { events as eventEndpoints } from './api.ts';
import { EventOperations, Events } from './controller.ts';

export function eventsModule({ boot }: ControllerContext) {
  const events = new Events(boot);
  const operations = new EventOperations(events);
  const module: ControllerModule = {
    addEndpoints: (endpoints) => endpoints.add(eventEndpoints, operations.endpoints),
  };
  return { ...module, events, operations };
}
