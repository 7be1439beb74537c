/** Controller module for policies. */

import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { policies as policyEndpoints } from './api.ts';
import { Policies, type PoliciesDeps } from './controller.ts';

export function policyModule(
  { store, clock, log }: ControllerContext,
  { queue, pings, userNameOf }: Pick<PoliciesDeps, 'queue' | 'pings' | 'userNameOf'>,
) {
  const policies = new Policies({ store, clock, log, queue, pings, userNameOf });
  const module: ControllerModule = {
    start: () => policies.start(),
    addEndpoints: (endpoints) => endpoints.add(policyEndpoints, policies.endpoints),
  };
  return { ...module, policies };
}
