/** Takes over the attempt directories that an earlier daemon has left. */

import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { readUptimeMs } from '../../lib/system/clock.ts';
import type { AttemptKey, DriverEvents } from '../ports.ts';
import { Attempt, attemptName, type FoundAttempt } from './attempt.ts';
import type { AttemptEndingDeps } from './end-attempt.ts';
import type { ExecHost } from './host/host-types.ts';
import { launchRecordFile } from './launch/launch-record.ts';
import { closeDirectory } from './launch/prepare-directory.ts';
import { removeSecrets } from './launch/secret-files.ts';
import { groupSince } from './shared-sandbox.ts';

interface AdoptionDeps extends Pick<AttemptEndingDeps, 'host' | 'pool' | 'volumes' | 'clock'> {
  readonly events: DriverEvents;
}

/**
 * Cleans up the directory of an attempt that no runner has claimed, so that it can be launched. Also kills
 * its processes, because it may have started anyway: an unsandboxed command can truncate the journal.
 */
export async function clearUnknown(
  { host, pool, volumes }: AdoptionDeps,
  directory: string,
  secretsDirectory: string | undefined,
): Promise<void> {
  await removeSecrets(secretsDirectory);
  await volumes.close([], directory);
  const uid = uidOfDirectory(host, directory);
  if (uid !== undefined) {
    await pool.clean(uid);
    await closeDirectory(directory);
  }
  using attempt = Directory.find(directory);
  await attempt?.removeTreeSafely(launchRecordFile);
}

/** Reserves the resources of an attempt that a runner has claimed, and restores its state. */
export function adoptFound(
  { host, pool, volumes, clock, events }: AdoptionDeps,
  key: AttemptKey,
  directory: string,
  found: FoundAttempt,
): Attempt {
  const { record, entry } = found;
  const { usageBefore } = record.sharedSandbox ?? {};
  const uid = uidOfDirectory(host, directory);
  if (uid !== undefined) pool.reserve(uid);
  if (record.cpuIds) host.cpuPins.keep(attemptName(key), record.cpuIds);
  volumes.adopt(Object.values(record.volumes ?? {}), attemptName(key), record.writable);
  if (record.isService) volumes.mounted.adopt(directory);
  volumes.layers.adopt(record.layer, attemptName(key));
  // The cgroup of a shared sandbox belongs to its latest item.
  const recorded = record.sharedSandbox && entry?.hasSuccessor ? undefined : record.group;
  const group = recorded && host.cgroups?.open(recorded.name, uid);
  const launched = Promise.withResolvers<void>();
  launched.resolve();
  return new Attempt({
    key,
    directory,
    events,
    record,
    slot: uid,
    uid,
    runner: undefined,
    adoptedFrom: record.runner,
    group: group && groupSince(group, usageBefore),
    freezer: recorded?.freezer,
    stdin: undefined,
    launched,
    startedAt: record.launchedAt,
    startedMs: clock.now() - ageMs(host, clock, found),
  });
}

/**
 * Computes the age from the system uptime. Falls back to the wall clock for an attempt from an
 * earlier boot.
 */
function ageMs(host: ExecHost, clock: Clock, { record }: FoundAttempt): number {
  const uptimeMs = readUptimeMs();
  const isOfThisBoot = record.runner.bootId === host.bootId;
  if (isOfThisBoot && uptimeMs !== undefined && record.uptimeMs !== undefined) {
    return Math.max(0, uptimeMs - record.uptimeMs);
  }
  return Math.max(0, clock.wallNow() - record.launchedAt);
}

/**
 * Returns the uid that has access to this attempt directory. Undefined if attempts share a uid, or if
 * that access has been revoked.
 */
function uidOfDirectory(host: ExecHost, directory: string): number | undefined {
  using attempt = Directory.find(directory);
  const gid = attempt?.stat()?.gid;
  return gid !== undefined && host.uids?.has(gid) ? gid : undefined;
}
