/** Node module that tracks which controller is the leader, and follows a node that was promoted. */

import type { Gossip } from '../../cluster/membership/gossip/node/gossip.ts';
import {
  type ControllerSet,
  controllerSetOf,
  isNewer,
  withControllerSet,
} from '../../domain/cluster/controller-set.ts';
import type { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import type { MusterError } from '../../lib/errors.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { isPostgresUrl } from '../../platform/store/model.ts';
import { announcedLeader, newerLeaders } from './model/leader-tag.ts';
import type { ControllerRequirements } from './model/link-messages.ts';
import { noLeaderError } from './model/no-leader.ts';

/**
 * The delay between checks of a claimed leader. It limits the connections that a false claim in gossip
 * can cause.
 */
const claimRetryMs = 2000;
const idleMs = 3_600_000;

interface LeaderDeps {
  readonly gossip: Gossip;
  /** The candidate addresses of all controllers. */
  controllers(): readonly ControllerAddress[];
  /** Null if this node has no control link. */
  link(): { readonly link: LinkClient; connectedTo(): string | null } | null;
  /** Resolves with the addresses that this node would have as a controller. */
  checkController(requirements: ControllerRequirements): Promise<ControllerAddress>;
  /** Requests a node's controller set. Resolves with null unless the CA key has signed it. */
  fetchProvedSet(claimant: ControllerAddress): Promise<ControllerSet | null>;
  onControllersChanged(): void;
}

export function leaderModule(context: NodeContext, deps: LeaderDeps) {
  const { membership, identity, clock, random, log } = context;
  const { gossip, controllers, link } = deps;
  const hasSeveral = () => membership().controllers.length > 1;
  let announced: ReturnType<typeof announcedLeader> = null;
  let claimCheck: Repeater | null = null;
  let hasClaims = false;

  /** Adopts the controller set of a node outside the current set, if that node can prove it. */
  async function checkClaims(): Promise<number> {
    const knownSet = () => controllerSetOf(membership());
    const claimants = newerLeaders(gossip.members(), knownSet());
    hasClaims = claimants.length > 0;
    if (!hasClaims) return idleMs;
    // Check a random claimant, so that a node with a false claim cannot keep the real leader from being
    // checked.
    const address = gossip.findControllerAddress(
      claimants[random.uint32() % claimants.length] ?? '',
    );
    const set = address && (await deps.fetchProvedSet(address));
    if (claimCheck === null || !set || !isNewer(set, knownSet())) return claimRetryMs;
    await context.changeMembership((current) => withControllerSet(current, set));
    const names = set.controllers.map(({ name, node_id: id }) => name ?? id);
    log.warn('switching to the new controllers of the cluster', { controllers: names });
    deps.onControllersChanged();
    link()?.link.findLeader();
    return claimRetryMs;
  }

  /** Connects to a newly announced leader, without waiting for the old link to time out. */
  function onMembersChanged(): void {
    if (!hasClaims) claimCheck?.wake();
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
    return noLeaderError(
      unreachable.map(({ name, node_id: id }) => name ?? id),
      isPostgresUrl(context.config.store.text ?? ''),
    );
  }

  const module: NodeModule = {
    start() {
      claimCheck = repeat(clock, checkClaims, () => claimRetryMs);
    },
    // A request in progress is not awaited, because the other node may delay it for seconds.
    stop() {
      void claimCheck?.stop();
      claimCheck = null;
    },
    linkHandlers: { controller_check: deps.checkController },
  };
  return { ...module, onMembersChanged, leaderAddresses, hasSeveral, noLeader };
}
