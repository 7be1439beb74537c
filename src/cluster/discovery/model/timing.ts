/** How often a node speaks. */
export interface BeaconTiming {
  /** Average time between two heartbeats; the announcement says it, and listeners count in it. */
  readonly heartbeatMs: number;
  /** Each pause differs from the average by up to this, or the LAN would speak in chorus. */
  readonly heartbeatJitterMs: number;
  /** Average time between two questions to a peer. */
  readonly digestMs: number;
  readonly digestJitterMs: number;
}

export type BeaconProfile = 'lan' | 'metered';

/** CoreLink's times, and slow ones for what costs money or battery. */
export const beaconTimings: Readonly<Record<BeaconProfile, BeaconTiming>> = {
  lan: { heartbeatMs: 5000, heartbeatJitterMs: 1500, digestMs: 10_000, digestJitterMs: 2000 },
  metered: {
    heartbeatMs: 30_000,
    heartbeatJitterMs: 9000,
    digestMs: 120_000,
    digestJitterMs: 20_000,
  },
};

/** No pause is shorter, whatever the jitter. */
export const heartbeatFloorMs = 1000;
/** Intervals that a node may announce. */
export const announcedMsMin = 1000;
export const announcedMsMax = 120_000;

export type Presence = 'online' | 'stale' | 'removed';

/** Heartbeats that may be missing before a node is stale (20 s of the usual ones), and removed (60 s). */
const staleAfter = 4;
const removedAfter = 12;

/**
 * Is it there? Computed when somebody asks, so that no timer decides.
 * @param silentMs since its last heartbeat
 * @param heartbeatMs the interval it announced
 */
export function presenceAfter(silentMs: number, heartbeatMs: number): Presence {
  if (silentMs >= removedAfter * heartbeatMs) return 'removed';
  return silentMs >= staleAfter * heartbeatMs ? 'stale' : 'online';
}

/** The average, more or less. */
export function jittered(averageMs: number, jitterMs: number, uint32: number): number {
  return Math.max(heartbeatFloorMs, averageMs + jitterMs * ((2 * uint32) / 0xffff_ffff - 1));
}
