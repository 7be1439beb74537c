/** Beacon intervals, and the thresholds after which a node is stale or removed. */

/** How often a node sends beacon messages. */
export interface BeaconTiming {
  /** Average heartbeat interval. It is announced, and receivers derive their timeouts from it. */
  readonly heartbeatMs: number;
  /** Maximum deviation from the average interval. Jitter keeps the nodes from synchronising. */
  readonly heartbeatJitterMs: number;
  /**
   * Average interval between digest rounds. In a digest round, a node requests the current state of
   * some peers by unicast, which also finds peers that multicast does not reach.
   */
  readonly digestMs: number;
  readonly digestJitterMs: number;
}

export type BeaconProfile = 'lan' | 'metered';

/**
 * The intervals of each profile. `lan` uses those of CoreLink, the project whose heartbeat messages
 * beacons extend. `metered` is slower, for metered connections and battery power.
 */
export const beaconTimings: Readonly<Record<BeaconProfile, BeaconTiming>> = {
  lan: { heartbeatMs: 5000, heartbeatJitterMs: 1500, digestMs: 10_000, digestJitterMs: 2000 },
  metered: {
    heartbeatMs: 30_000,
    heartbeatJitterMs: 9000,
    digestMs: 120_000,
    digestJitterMs: 20_000,
  },
};

/** Minimum interval between two heartbeats, even after jitter is applied. */
export const heartbeatFloorMs = 1000;
/**
 * Each node announces its heartbeat interval. A beacon with a value outside this range is rejected.
 */
export const announcedMsMin = 1000;
export const announcedMsMax = 120_000;

export type Presence = 'online' | 'stale' | 'removed';

/**
 * Missed heartbeats after which a node is stale (20 s with the `lan` profile) and removed (60 s).
 */
const staleAfter = 4;
const removedAfter = 12;

/**
 * Returns whether a node is online, stale or removed. The result is computed from the elapsed time,
 * so no timer is needed.
 * @param silentMs Time since the node's last heartbeat.
 * @param heartbeatMs The interval that the node announced.
 */
export function presenceAfter(silentMs: number, heartbeatMs: number): Presence {
  if (silentMs >= removedAfter * heartbeatMs) return 'removed';
  return silentMs >= staleAfter * heartbeatMs ? 'stale' : 'online';
}

/** Adds uniform jitter of up to ±`jitterMs` to an interval, given a random 32-bit integer. */
export function jittered(averageMs: number, jitterMs: number, uint32: number): number {
  return Math.max(heartbeatFloorMs, averageMs + jitterMs * ((2 * uint32) / 0xffff_ffff - 1));
}
