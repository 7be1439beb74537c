/** Node module that tracks which controller is the leader. */
import type { MusterError } from '../../lib/errors.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import type { ControllerAddress } from '../enrolment/model/join-messages.ts';
import type { Gossip } from '../gossip/node/gossip.ts';
import { announcedLeader } from './model/leader-tag.ts';
import type { ControllerRequirements } from './model/link-messages.ts';
import { noLeaderError } from './model/no-leader.ts';

interface LeaderDeps {
  readonly gossip: Gossip;
  /** The candidate addresses of all controllers. */
  controllers(): readonly ControllerAddress[];
  /** Null if this node has no control link. */
  link(): { readonly link: LinkClient; connectedTo(): string | null } | null;
  /** Resolves with the addresses that this node would have as a controller. */
  checkController(requirements: ControllerRequirements): Promise<ControllerAddress>;
}

export function leaderModule({ membership, identity }: NodeContext, deps: LeaderDeps) {
  const { gossip, controllers, link } = deps;
  const hasSeveral = () => membership().controllers.length > 1;
  let announced: ReturnType<typeof announcedLeader> = null;

  /** Connects to a newly announced leader, without waiting for the old link to time out. */
  function onMembersChanged(): void {
    const previous = announced;
    announced = announcedLeader(gossip.members(), membership());
    if (announced === null || announced.tag === previous?.tag) return;
    if (announced.nodeId !== link()?.connectedTo()) link()?.link.findLeader();
  }

  /** The candidate addresses of the leader. Empty while it is unknown. */
  function leaderAddresses(): readonly ControllerAddress[] {
    if (!hasSeveral()) return controllers();
    const leaderId = link()?.connectedTo() ?? announced?.nodeId;
    return controllers().filter(({ node_id: id }) => id === leaderId);
  }

  function noLeader(): MusterError {
    const unreachable = membership().controllers.filter(
      ({ node_id: id }) => id !== identity.nodeId && gossip.findControllerAddress(id) === undefined,
    );
    return noLeaderError(unreachable.map(({ name, node_id: id }) => name ?? id));
  }

  const module: NodeModule = { linkHandlers: { controller_check: deps.checkController } };
  return { ...module, onMembersChanged, leaderAddresses, hasSeveral, noLeader };
}
