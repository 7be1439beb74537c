/**
 * The driver's part of a sandbox that the items of a job array share: its directories and its cgroup.
 *
 * A mount follows its directory when that is renamed. The two directories that the sandbox has mounted at
 * /work and /tmp therefore move into the directory of each item, and wait in the runner's directory in
 * between. Everything else treats a running item like any other attempt.
 */

import { join } from 'node:path';
import type { AttemptGroup, GroupUsage } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { ExecHost } from './host-types.ts';
import type { Runner } from './runner.ts';
import { homeOf } from './runner-homes.ts';

const mounted = ['work', 'tmp'] as const;
/** Collects an item's files while the mounted directory is being emptied, and then replaces it. */
const stagingOf = (name: string) => `${name}.moved`;
/** With more entries than this in one of the two directories, a new sandbox is cheaper than moving them. */
const entriesMax = 128;
/** A larger directory is not even listed. Most file systems never shrink one. */
const directoryBytesMax = 16 << 10;

function openHome({ attemptsDirectory }: ExecHost, { identity }: Runner): Directory {
  return Directory.open(join(attemptsDirectory, homeOf(identity)));
}

async function moveEntries(from: Directory, to: Directory): Promise<void> {
  for (const name of from.listBytes()) await from.rename(name, name, to);
}

/** Whether the entries of a directory can be moved cheaply, and the directory is as a new one would be. */
function isReusable(attempt: Directory, name: string): boolean {
  const found = attempt.stat(name);
  if (!found?.isDirectory() || (found.mode & 0o7777) !== 0o700) return false;
  if (found.size > directoryBytesMax) return false;
  using directory = attempt.openDirectory(name);
  const entries = directory.listBytes();
  // Without root, moving a directory requires write permission on it.
  const isMovable = (entry: Buffer) => {
    const stats = directory.stat(entry);
    return stats !== undefined && (!stats.isDirectory() || (stats.mode & 0o200) !== 0);
  };
  return entries.length <= entriesMax && entries.every(isMovable);
}

/** Whether `lendDirectories` can take the attempt's inputs. */
export function hasMovableInputs(directory: string): boolean {
  using attempt = Directory.open(directory);
  return isReusable(attempt, 'work');
}

/** Moves the sandbox's directories into the directory of an item, with the item's inputs in them. */
export async function lendDirectories(host: ExecHost, runner: Runner, directory: string) {
  using home = openHome(host, runner);
  using attempt = Directory.open(directory);
  using inputs = attempt.openDirectory('work');
  using work = home.openDirectory('work');
  await moveEntries(inputs, work);
  await attempt.rename('work', stagingOf('work'));
  for (const name of mounted) await home.rename(name, name, attempt);
}

/**
 * Takes the sandbox's directories back from an item that has no process left. The item's files stay at their
 * paths. Resolves with false if the sandbox cannot be used again. After a rejection, call `finishMoves`.
 */
export async function reclaimDirectories(host: ExecHost, runner: Runner, directory: string) {
  using home = openHome(host, runner);
  using attempt = Directory.open(directory);
  if (!mounted.every((name) => isReusable(attempt, name))) return false;
  for (const name of mounted) {
    if (name === 'tmp' && attempt.listBytes(name).length === 0) {
      await attempt.rename(name, name, home);
      continue;
    }
    const staging = stagingOf(name);
    if (!attempt.stat(staging)) {
      await attempt.makeDirectory(staging, 0o700);
      // Clear the setgid bit that the directory has inherited.
      await attempt.chmod(staging, 0o700);
      if (runner.uid !== undefined) await attempt.chown(staging, runner.uid, runner.uid);
    }
    using from = attempt.openDirectory(name);
    using to = attempt.openDirectory(staging);
    await moveEntries(from, to);
    await attempt.rename(name, name, home);
    await attempt.rename(staging, name);
  }
  return true;
}

/** Puts an item's files at their paths if `reclaimDirectories` has not run to its end. */
export async function finishMoves(directory: string): Promise<void> {
  using attempt = Directory.open(directory);
  for (const name of mounted) {
    const staging = stagingOf(name);
    if (!attempt.stat(staging)) continue;
    using to = attempt.openDirectory(staging);
    if (!attempt.stat(name)) await attempt.rename(staging, name);
    else {
      using from = attempt.openDirectory(name);
      await moveEntries(to, from);
      await attempt.remove(staging);
    }
  }
}

/**
 * Returns a view of a sandbox's cgroup that counts only what has happened since `before`. The kernel's peak
 * cannot be reset, so it is reported only if the current item has raised it.
 */
export function groupSince(group: AttemptGroup, before: GroupUsage | undefined): AttemptGroup {
  if (!before) return group;
  return {
    joinFiles: group.joinFiles,
    kill: () => group.kill(),
    remove: () => group.remove(),
    usage() {
      const { cpuMs, memoryPeakBytes = 0, oomKills, forksRefused, ...current } = group.usage();
      return {
        ...current,
        ...(cpuMs !== undefined && { cpuMs: cpuMs - (before.cpuMs ?? 0) }),
        ...(memoryPeakBytes > (before.memoryPeakBytes ?? 0) && { memoryPeakBytes }),
        oomKills: Math.max(0, oomKills - before.oomKills),
        forksRefused: Math.max(0, forksRefused - before.forksRefused),
      };
    },
  };
}
