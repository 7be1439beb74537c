/** Adds a directory to a node's shares, or removes it. */

import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { type LendingChange, type ShareRequest } from '../../../../domain/nodes/lending-change.ts';
import { type PathFacts, type Shares } from '../../../../domain/nodes/shares.ts';
import { MusterError } from '../../../../lib/errors.ts';

interface Directories {
  shareable(path: string, isWritable: boolean, owner?: string): Promise<string>;
  inspect(path: string): Promise<PathFacts>;
}

/** Hidden directories, and the usual places of homes, whose accounts may not be in /etc/passwd. */
const personalPath = /\/\.|\/(homes?\d*|users)(\/[^/]+)?$/i;

/** Validates only the added directory, because another one may be temporarily unavailable. */
export async function withShareChange<Rules extends Shares>(
  rules: Rules,
  { share, unshare }: LendingChange,
  directories: Directories,
): Promise<Rules> {
  const rest = unshare === undefined ? rules : { ...rules, ...changedShares(rules, unshare) };
  if (share === undefined) return rest;
  if (share.users && !share.serve)
    throw new MusterError('INVALID_ARGUMENT', '--user requires --serve', {
      suggestion: 'add it, or use: muster shares grant',
    });
  const path = await directories.shareable(share.path, share.write === true, share.chown);
  const {
    needs_bindfs: needsBindfs,
    is_home: isHome,
    serving: facts,
    inode,
  } = await directories.inspect(path);
  const isOpen = !isHome && !personalPath.test(path);
  const shares = changedShares(rest, path, { ...share, needsBindfs, isOpen, facts, inode });
  const { sharedDirectoriesMax: max } = clusterLimits;
  if ((shares.directories?.length ?? 0) <= max) return { ...rest, ...shares };
  throw new MusterError('INVALID_ARGUMENT', `a node can share at most ${max} directories`, {
    suggestion: 'share a common parent, or run: muster shares remove DIRECTORY',
  });
}

/**
 * Returns the shares after a real path has been shared with exactly these settings.
 * @param settings Undefined removes the share.
 */
function changedShares(
  before: Shares,
  path: string,
  settings?: Omit<ShareRequest, 'path'> & {
    readonly needsBindfs: boolean;
    readonly isOpen: boolean;
    readonly facts: PathFacts['serving'];
    readonly inode: string | undefined;
  },
): Shares {
  const {
    write: isWritable = false,
    no_locks: noLocks,
    name,
    serve,
    users,
    needsBindfs,
  } = settings ?? {};
  const { obstacle, ...otherFacts } = settings?.facts ?? {};
  // Through NFS, writers need no bindfs, and their locks hold.
  const isSingle = needsBindfs && !(serve && !obstacle);
  const writers = isWritable && (noLocks ? 'concurrent' : isSingle && 'single');
  const serving = serve
    ? {
        ...otherFacts,
        ...(obstacle && (isWritable || !obstacle.writes_only) && { obstacle }),
        ...(users && { users }),
      }
    : undefined;
  const { [path]: _serving, ...served } = before.served_directories ?? {};
  const { [path]: _inode, ...inodes } = before.directory_inodes ?? {};
  const inode = isWritable ? settings?.inode : undefined;
  const listWith = (paths: readonly string[] = [], isListed = false) =>
    [...paths.filter((other) => other !== path), ...(isListed ? [path] : [])].toSorted();
  const named = Object.entries(before.named_directories ?? {}).filter(
    ([, other]) => other !== path,
  );
  return {
    directories: listWith(before.directories, settings !== undefined),
    writable_directories: listWith(before.writable_directories, isWritable),
    open_directories: listWith(before.open_directories, settings?.isOpen),
    ...((writers === 'single' || before.single_writer_directories) && {
      single_writer_directories: listWith(before.single_writer_directories, writers === 'single'),
    }),
    ...((writers === 'concurrent' || before.no_locks_directories) && {
      no_locks_directories: listWith(before.no_locks_directories, writers === 'concurrent'),
    }),
    ...((serving ?? before.served_directories) && {
      served_directories: { ...served, ...(serving && { [path]: serving }) },
    }),
    ...((inode ?? before.directory_inodes) && {
      directory_inodes: { ...inodes, ...(inode && { [path]: inode }) },
    }),
    named_directories: {
      ...Object.fromEntries(named),
      ...(name !== undefined && { [name]: path }),
    },
  };
}
