/** Node module for gossip membership. */

import { throttle } from '../../../lib/throttle.ts';
import { isKeyPinned } from '../../../platform/config/model/config.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import type { LocalBeacon } from '../discovery/node/local-beacon.ts';
import type { ClusterContext } from '../node.ts';
import type { Member } from './model/serf/serf-types.ts';
import { Gossip } from './node/gossip.ts';

/**
 * Minimum interval between two `onMembers` calls. The member list may have thousands of entries,
 * and a malicious member can generate changes without limit.
 */
const membersIntervalMs = 250;

interface GossipModuleDeps {
  /** Called after the members have changed, at most once per `membersIntervalMs`. */
  onMembers(members: () => readonly Member[]): void;
  later(): { readonly beacon: LocalBeacon };
}

export function gossipModule(context: ClusterContext, { onMembers, later }: GossipModuleDeps) {
  const { config, clock } = context;
  const membersChanged = throttle(clock, membersIntervalMs, () =>
    onMembers(() => gossip.members()),
  );
  const gossip: Gossip = new Gossip(context, {
    changed: membersChanged,
    beaconChannelOf: (nodeId) => later().beacon.beaconChannelOf(nodeId),
    extraSeeds: () => later().beacon.gossipAddresses(),
    keysChanged: (keys) => void saveKeys(keys),
  });

  /** Persists the keys for the next start. Never rejects. */
  async function saveKeys([key = '', ...others]: readonly string[]): Promise<void> {
    if (isKeyPinned(config)) return;
    const keys = { gossip_key: key, other_gossip_keys: others };
    await context.changeMembership((current) => ({ ...current, ...keys }));
  }

  /** Installs and persists these keys. The first one becomes the primary key. */
  async function useKeys(keys: readonly string[]): Promise<void> {
    await saveKeys(keys);
    gossip.useKeys(keys);
  }

  let leaving: Promise<void> | undefined;

  /**
   * Starts leaving the gossip pool in the background. Announcing the leave is slow, so
   * this lets it overlap with the rest of the shutdown. `stop` waits for it to finish.
   */
  function beginLeave(): void {
    leaving ??= gossip.stop();
    leaving.catch(() => {});
  }

  const module: NodeModule = {
    start: () => gossip.start(),
    async stop() {
      beginLeave();
      await leaving;
    },
    onConnected: () => gossip.joinIfAloneNow(),
  };
  return { ...module, gossip, useKeys, beginLeave };
}
