/** Timing that gateways and the controller share for services that scale to zero. */

/** The shortest idle timeout. Gateways check for open connections once per second. */
export const idleMsMin = 5000;
export const idleMsMax = 30 * 24 * 3600_000;

/** How often a gateway reports a service that is in continuous use. It delays the eviction of a service. */
export function activityIntervalMs(idleMs: number): number {
  return Math.min(2500, idleMs / 4);
}
