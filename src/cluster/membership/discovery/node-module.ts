/** Node module that announces this node on the LAN and locates controllers. */

import type { ControllerAddress } from '../../../domain/cluster/join-messages.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import type { Gossip } from '../gossip/node/gossip.ts';
import type { ClonedControllerGuard } from '../identity/node/cloned-controller.ts';
import { controllerCandidates } from '../identity/node/membership.ts';
import type { ClusterContext } from '../node.ts';
import type { MeasuredMachine } from './model/descriptor.ts';
import { LocalBeacon } from './node/local-beacon.ts';

interface DiscoveryDeps {
  readonly gossip: Gossip;
  measured(): MeasuredMachine | null;
  /** Called when the set of members whose beacons arrive has changed. */
  onBeacons(nodeIds: ReadonlySet<string>): void;
  later(): { readonly cloneGuard: ClonedControllerGuard };
}

export function discoveryModule(
  context: ClusterContext,
  { gossip, measured, onBeacons, later }: DiscoveryDeps,
) {
  const { membership } = context;
  const beacon = new LocalBeacon(context, {
    members() {
      const { name: localName } = membership().node;
      const others = gossip.members().filter(({ name }) => name !== localName);
      return others.map(({ address }) => address);
    },
    measured,
    onNeighboursChanged: onBeacons,
    onOwnIdentitySeen: (server) => void later().cloneGuard.checkForClone(server),
  });

  /**
   * Finds a controller's current address. Prefers gossip, which actively probes its members, and
   * falls back to beacons, which can still arrive after gossip has lost the node.
   */
  function locate(nodeId: string): ControllerAddress | undefined {
    return gossip.findControllerAddress(nodeId) ?? beacon.findControllerAddress(nodeId);
  }

  const module: NodeModule = { start: () => beacon.start(), stop: () => beacon.stop() };
  return {
    ...module,
    beacon,
    /** The current addresses of the controllers, most likely first. */
    controllers: () => controllerCandidates(membership().controllers, locate),
    isControllerVisible: () =>
      membership().controllers.some(({ node_id: id }) => locate(id) !== undefined),
  };
}
