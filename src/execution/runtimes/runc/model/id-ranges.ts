/** The ranges of host ids to which the users of containers are mapped. */

import { containerIdMax } from '../../../images/model/accounts.ts';

export const idsPerContainer = containerIdMax + 1;
/** The host ids from here up to those of attempts are used by neither systemd nor container engines. */
const firstHostId = 0x7000_0000;
export const containerRangeCount = 1845;

/** Returns the host id of root in a range. The number of the range wraps around. */
export function rootIdOfRange(range: number): number {
  return firstHostId + (range % containerRangeCount) * idsPerContainer;
}

/** Returns the id that a host id has in its range. That of a sandbox's attempt counts as `fallback`. */
export function containerIdOf(hostId: number, fallback: number): number {
  if (hostId <= containerIdMax) return hostId;
  const offset = hostId - firstHostId;
  const isInRange = offset >= 0 && offset < containerRangeCount * idsPerContainer;
  return isInRange ? offset % idsPerContainer : fallback;
}
