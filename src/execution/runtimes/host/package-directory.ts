/**
 * Provides packages without a mount. An environment contains its own absolute path, so a confined
 * installation works in the directory that its cached tree will have, and tasks use the tree there. The rest
 * of Muster names only `packagesMountPoint`, which this file replaces with that directory.
 */

import { join, posix } from 'node:path';
import { packagesMountPoint } from '../../../domain/tasks/packages.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { accountPathOf } from '../../mounts/work-overlay.ts';
import type { Launch } from '../../ports.ts';

/**
 * Runs an installation in the directory $1, and returns the result to the working directory, from which it is
 * saved. Dependency files name local wheels by their absolute paths.
 */
const installScript = `set -e
root=$1; shift
find . -type f \\( -name '*.txt' -o -name '*.in' -o -name '*.toml' -o -name '*.lock' -o -name '*.y*ml' \\) \\
  -exec sed -i 's|${packagesMountPoint}|'"$root"'|g' {} +
find . -mindepth 1 -maxdepth 1 -exec mv {} "$root" \\;
(cd "$root" && HOME=$TMPDIR exec "$@")
find "$root" -mindepth 1 -maxdepth 1 -exec mv {} . \\;`;

const treePathOf = ({ account, packageTree }: Launch) =>
  packageTree && `${accountPathOf(account)}/trees/${packageTree}`;

/** The directory that replaces `packagesMountPoint`, or undefined if the launch has no packages. */
export function packageDirectoryOf(attemptsDirectory: string, launch: Launch): string | undefined {
  const tree = treePathOf(launch);
  if (tree) return join(attemptsDirectory, tree, 'files');
  // The solver saves nothing.
  return launch.installsPackages ? join(launch.directory, 'tmp', 'packages') : undefined;
}

/**
 * Returns the launch with `directory` in place of the mount point, and creates it for an installation.
 * @throws UNSATISFIABLE if the path cannot be used in the first line of a script
 */
export async function withPackageDirectory(launch: Launch, directory: string): Promise<Launch> {
  if (!/^[\p{L}\p{N}_./+@-]+$/u.test(directory))
    throw new MusterError('UNSATISFIABLE', 'packages need a sandbox on this node', {
      details: 'the path of its data directory has a space or another special character',
      suggestion: 'run on the node: sudo muster setup',
    });
  const moved = (text: string) => text.replaceAll(packagesMountPoint, directory);
  const env = Object.fromEntries(Object.entries(launch.env).map(([k, text]) => [k, moved(text)]));
  if (!launch.installsPackages) return { ...launch, env };
  (await Directory.create(directory, 0o755))[Symbol.dispose]();
  const command = ['sh', '-c', installScript, 'sh', directory, ...launch.command.map(moved)];
  return { ...launch, env, command };
}

/** The unfinished tree of an installation, relative to the attempts directory. */
export function unfinishedTreeOf(launch: Launch): string | undefined {
  return launch.installsPackages ? treePathOf(launch) : undefined;
}

/** Frees the tree's name, so that the finished environment can take it. */
export async function removeUnfinishedTree(attemptsDirectory: string, tree: string): Promise<void> {
  using trees = Directory.find(join(attemptsDirectory, posix.dirname(tree)));
  await trees?.removeTree(posix.basename(tree));
}
