/**
 * The driver's part of a sandbox that the items of a job array share: its directories and its cgroup.
 *
 * A mount follows its directory when that is renamed. The two directories that the sandbox has mounted at
 * /work and /tmp therefore move into the directory of an item that has one, and otherwise stay in the
 * sandbox's. An overlay cannot be emptied, so an item with cached trees gets a new one, which reaches /work
 * by mount propagation. Everything else treats a running item like any other attempt.
 */

import { dirname, join } from 'node:path';
import type { AttemptGroup, GroupUsage } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { ProcessIdentity } from '../../lib/system/process-table.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { mountWork } from '../mounts/work-overlay.ts';
import type { Launch } from '../ports.ts';
import type { ExecHost } from './host/host-types.ts';
import { statIfAsNew } from './items/small-trees.ts';
import { removeSecrets } from './launch/secret-files.ts';
import type { Runner } from './runner/runner.ts';
import { homeOf } from './runner/runner-homes.ts';

const mounted = ['work', 'tmp'] as const;
/** Collects an item's files while the mounted directory is being emptied, and then replaces it. */
const stagingOf = (name: string) => `${name}.moved`;
/** With more entries than this in one of the two directories, a new sandbox is cheaper than moving them. */
const entriesMax = 128;

/** The directory of a runner's sandbox. It has the layout of an attempt directory. */
export function sandboxDirectoryOf(
  { attemptsDirectory }: ExecHost,
  runner: ProcessIdentity,
): string {
  return join(attemptsDirectory, homeOf(runner), 'sandbox');
}

/** Replaces the directory of the runner's previous sandbox, and returns its path. */
export async function resetSandboxDirectory(host: ExecHost, { identity }: Runner): Promise<string> {
  const path = sandboxDirectoryOf(host, identity);
  using home = Directory.open(dirname(path));
  await home.removeTreeSafely('sandbox');
  await home.makeDirectory('sandbox', 0o700);
  // Clear the inherited setgid bit.
  await home.chmod('sandbox', 0o700);
  await home.makeDirectory('sandbox/work', 0o700);
  return path;
}

/** Identifies the stage of the items' overlays. The sandbox's directory identifies that of its mounts. */
export const overlayStageOf = (sandboxDirectory: string) => dirname(sandboxDirectory);

/** Removes what a sandbox has outside its directory. Idempotent. */
export async function releaseSandbox(directory: string, secretsDirectory: string | undefined) {
  MountStage.remove(directory);
  MountStage.remove(overlayStageOf(directory));
  await removeSecrets(secretsDirectory);
}

async function moveEntries(from: Directory, to: Directory): Promise<void> {
  for (const name of from.listBytes()) await from.rename(name, name, to);
}

/** Whether the entries of a directory can be moved cheaply, and the directory is as a new one would be. */
function isReusable(attempt: Directory, name: string): boolean {
  if (!attempt.stat(name)?.isDirectory()) return false;
  using directory = attempt.openDirectory(name);
  if (!statIfAsNew(directory, name)) return false;
  const entries = directory.listBytes();
  // Without root, moving a directory requires write permission on it.
  const isMovable = (entry: Buffer) => {
    const stats = directory.stat(entry);
    return stats !== undefined && (!stats.isDirectory() || (stats.mode & 0o200) !== 0);
  };
  return entries.length <= entriesMax && entries.every(isMovable);
}

/** Whether `lendDirectories` can take the attempt's inputs. */
export function hasMovableInputs({ directory, trees }: Launch): boolean {
  using attempt = Directory.open(directory);
  return trees !== undefined || isReusable(attempt, 'work');
}

/** Moves the sandbox's directories into the directory of an item, with the item's inputs in them. */
export async function lendDirectories(host: ExecHost, runner: Runner, launch: Launch) {
  const path = sandboxDirectoryOf(host, runner.identity);
  using home = Directory.open(path);
  using attempt = Directory.open(launch.directory);
  await home.rename('tmp', 'tmp', attempt);
  if (launch.trees) {
    await mountWork(host.attemptsDirectory, launch, runner.uid ?? 0);
    using overlay = attempt.openDirectory('work');
    return MountStage.propagate(overlayStageOf(path), overlay.fd);
  }
  using inputs = attempt.openDirectory('work');
  using work = home.openDirectory('work');
  await moveEntries(inputs, work);
  await attempt.rename('work', stagingOf('work'));
  await home.rename('work', 'work', attempt);
}

/**
 * Takes the sandbox's directories back from an item that has no process left. The item's files stay at their
 * paths. Resolves with false if the sandbox cannot be used again. After a rejection, call `finishMoves`.
 */
export async function reclaimDirectories(
  host: ExecHost,
  runner: Runner,
  directory: string,
  hasTrees = false,
) {
  using home = Directory.open(sandboxDirectoryOf(host, runner.identity));
  using attempt = Directory.open(directory);
  const lent = hasTrees ? ['tmp'] : mounted;
  if (!lent.every((name) => isReusable(attempt, name))) return false;
  for (const name of lent) {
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
    name: group.name,
    freezer: group.freezer,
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
