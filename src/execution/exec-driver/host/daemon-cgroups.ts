/** Finds the cgroup hierarchy in which the daemon may create groups for attempts. */
import { readFile } from 'node:fs/promises';
import { findCgroupsV1 } from '../../../lib/linux/cgroup-v1.ts';
import { findCgroupsV2 } from '../../../lib/linux/cgroup-v2.ts';
import type { Cgroups } from '../../../lib/linux/cgroups.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { directoryDigest } from './uid-range.ts';

/**
 * Returns the cgroups of the daemon with this attempts directory, or undefined if it cannot create
 * any.
 */
export function findDaemonCgroups(
  attemptsDirectory: string,
  clock: Clock,
): Promise<Cgroups | undefined> {
  return findCgroups(`muster-${directoryDigest(attemptsDirectory).toString('hex', 0, 6)}`, clock);
}

/**
 * Finds the cgroups that this daemon may create: v2 if it has the required controllers, otherwise
 * v1, otherwise undefined. The self-test checks that they work.
 *
 * @param name The name of this daemon's cgroup, which must be unique on the machine.
 */
export async function findCgroups(name: string, clock: Clock): Promise<Cgroups | undefined> {
  const [mounts, membership] = await Promise.all([
    readFile('/proc/self/mounts', 'utf8').catch(() => ''),
    readFile('/proc/self/cgroup', 'utf8').catch(() => ''),
  ]);
  return (
    findCgroupsV2(mounts, membership, name, clock) ??
    (await findCgroupsV1(mounts, membership, name, clock))
  );
}
