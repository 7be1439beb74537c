/** Controller module for policies. */

import { Pings } from '../cluster/nodes/controller/pings.ts';
import type { ControllerContext, ControllerModule } from '../platform/controller/module.ts';
import { policies as policyEndpoints } from './api.ts';
import { Policies, type PoliciesDeps } from './controller/policies.ts';

export function policyModule(
  { store, clock, log }: ControllerContext,
  { queue, userNameOf }: Pick<PoliciesDeps, 'queue' | 'userNameOf'>,
) {
  const pings = new Pings(queue, clock);
  const policies = new Policies({ store, clock, log, queue, pings, userNameOf });
  const module: ControllerModule = {
    start: () => policies.start(),
    stop: () => pings.setEnabled(false),
    addEndpoints: (endpoints) => endpoints.add(policyEndpoints, policies.endpoints),
    onRegister(nodeId) {
      pings.onRegister(nodeId);
      return [];
    },
  };
  return { ...module, policies };
}
