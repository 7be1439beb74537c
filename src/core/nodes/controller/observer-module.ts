/** Controller module that measures the control links, and collects the nodes' signed states. */
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import { Pings } from './pings.ts';
import { SignedStates, type SignedStatesDeps } from './signed-states.ts';

/** Slightly less than the interval between pings, so that every such ping renews the state. */
const stateAgeMsMax = 25_000;

export function observerModule(
  { clock }: ControllerContext,
  deps: Omit<SignedStatesDeps, 'clock'>,
) {
  const states = new SignedStates({ ...deps, clock });
  const pings = new Pings(deps, clock, (nodeId) => void states.refresh(nodeId, stateAgeMsMax));
  const module: ControllerModule = {
    start: () => pings.start(),
    stop: () => pings.stop(),
    onRegister(nodeId) {
      pings.onRegister(nodeId);
      return [];
    },
  };
  return { ...module, pings, states };
}
