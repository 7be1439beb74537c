/** Controller module for the cluster event log. */

import { toHex } from '../../lib/bytes.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Authoriser } from '../access/controller.ts';
import { events as eventEndpoints } from './api.ts';
import { EventOperations, Events } from './controller.ts';

export function eventsModule(
  { random }: ControllerContext,
  { later }: { later(this: void): { readonly access: Authoriser } },
) {
  // The daemon's boot id is not unique enough, because one daemon can become the leader repeatedly.
  const events = new Events(toHex(random.bytes(4)));
  const operations = new EventOperations(events, (caller, work) =>
    later().access.mayRead(caller, work),
  );
  const module: ControllerModule = {
    addEndpoints: (endpoints) => endpoints.add(eventEndpoints, operations.endpoints),
  };
  return { ...module, events, operations };
}
