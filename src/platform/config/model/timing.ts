/** Derives the timing of a node's liveness mechanisms from its settings. */

import { type BeaconTiming, beaconTimings } from '../../../domain/cluster/beacon-timing.ts';
import { type Profile, profiles } from '../../../domain/cluster/gossip-profile.ts';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import { type Config, textOf } from './config.ts';

/** The timing of a node's three liveness mechanisms: the control link, gossip and beacons. */
interface NodeTiming {
  /** The heartbeat interval of the control link. */
  readonly heartbeatMs: number;
  readonly gossip: Profile;
  readonly beacons: BeaconTiming;
}

/** Nodes on battery or on a metered connection send heartbeats less often. */
const meteredHeartbeatMs = 60_000;

/** `profile` sets all timings. `gossip.profile` and `beacon.profile` override their own part. */
export function timingOf(config: Config): NodeTiming {
  const isMetered = textOf(config, 'profile') === 'metered';
  const gossip = config['gossip.profile'].text ?? (isMetered ? 'calm' : 'lan');
  const beacons = config['beacon.profile'].text ?? (isMetered ? 'metered' : 'lan');
  const named = gossip === 'wan' || gossip === 'local' || gossip === 'calm' ? gossip : 'lan';
  return {
    heartbeatMs: isMetered ? meteredHeartbeatMs : defaultTiming.heartbeatMs,
    // Only the node itself can reclaim its name after being declared dead, so let it rejoin from a
    // new address without a waiting period.
    gossip: { ...profiles[named], deadNodeReclaimMs: 1 },
    beacons: beaconTimings[beacons === 'metered' ? 'metered' : 'lan'],
  };
}
