/**
 * Restores a project's directory in place where no rename leads into it: on NFS, FUSE and FAT. restic writes
 * to the directory itself, with the rights of the project's containers.
 *
 * Its directories outlast the fetch, because mergerfs puts a file only on a disk that has its directory. They
 * get a time as a mark, and those whose time restic does not replace are not in the snapshot.
 */
import { errorText, MusterError } from '../../lib/errors.ts';
import { assertReplaceable, type Context, createPath, withMounted } from './activation.ts';
import { copyStep } from './copy-directory.ts';
import { runSandboxed } from './job-sandbox.ts';
import type { PathTarget } from './model/jobs.ts';
import { workspacePrefix } from './model/patterns.ts';
import { reports } from './model/restic-output.ts';
import { entriesOf } from './renames.ts';
import { changeOthers } from './tree-search.ts';
import { allowsDirectRestore, openHostDirectory, statOf } from './workspaces.ts';

/** An arbitrary Unix time that FAT can store. */
const markSeconds = 333_333_332;
const deleteFiles = '! -type d -delete';
const markDirectories = `-type d -exec touch -cd @${markSeconds} {} +`;
/** Deleting changes the time of the parent, so find(1) first lists them all. Others lead to kept files. */
const deleteMarked = `-type d -newermt @${markSeconds - 1} ! -newermt @${markSeconds} -fprint0 /tmp/marked
  exec xargs -0ra /tmp/marked sh -c 'touch -c "$@" && rmdir --ignore-fail-on-non-empty "$@"' sh`;
/** restic 0.14 does not replace those that an interrupted fetch has left. */
const deleteLinksAndPipes = '-type l,p -delete';

const notInPlace = ({ source }: PathTarget, details: string) =>
  new MusterError('CONFLICT', `${source} cannot be restored in place`, { details });

/** Runs `work` with the options that mount the directory for writing at `top`. */
function withDirectAccess(
  target: PathTarget,
  top: string,
  context: Context,
  work: (mounts: readonly string[]) => Promise<void>,
): Promise<void> {
  if (target.is_file || !allowsDirectRestore(target))
    throw notInPlace(target, 'it contains another mount, or is no directory of a project');
  return withMounted(target, top, context, work, false);
}

/** Rejects if the restore would fail halfway, or overwrite files whose loss is not confirmed. */
export async function assertClearable(target: PathTarget, context: Context): Promise<void> {
  assertReplaceable(target, context);
  if (!statOf(target.source)) return;
  using present = openHostDirectory(target.source);
  if (target.in_place === 'wait' && entriesOf(present).length > 0)
    throw notInPlace(target, 'it is no longer empty; repeat the restore');
  await withDirectAccess(target, '/target', context, (mounts) =>
    runSandboxed(
      { ...copyStep('try-clear', [], mounts, target.kept), setsOwners: true },
      { signal: context.streams.signal },
    ),
  );
}

/** Applies expressions of find(1), in turn, to the files that the restore replaces. */
function change(
  target: PathTarget,
  context: Context,
  ...actions: readonly string[]
): Promise<void> {
  const { kept = [], subpaths = [''] } = target;
  const patterns = [...kept, `**/${workspacePrefix}*`];
  return withDirectAccess(target, '/source', context, async (mounts) => {
    for (const action of actions)
      for (const path of subpaths)
        await changeOthers({ mounts, patterns }, action, context.streams.signal, path);
  });
}

/** Deletes the files that the restore replaces, or creates the missing directory. */
export async function clearDirectory(target: PathTarget, context: Context): Promise<void> {
  assertReplaceable(target, context);
  if (target.identity && !statOf(target.source)) await createPath(target, target.identity);
  if (target.in_place !== 'delete') return;
  await change(target, context, deleteFiles, markDirectories);
  await flushAllDisks(context);
}

/** Lets `write` fill the directory, which its options mount at `top`. Can be repeated. */
export async function fillDirectory(
  target: PathTarget,
  top: string,
  context: Context,
  write: (mounts: readonly string[]) => Promise<void>,
): Promise<void> {
  await change(target, context, deleteLinksAndPipes);
  await withDirectAccess(target, top, context, write).catch(async (error: unknown) => {
    // A directory has the name of a saved file or link. Without it, the next try succeeds.
    if (reports('blockedByDirectory', errorText(error)))
      await change(target, context, deleteMarked);
    throw error;
  });
  await change(target, context, deleteMarked);
  await flushAllDisks(context);
}

/** syncfs(2) does not reach the disks of a pool. */
function flushAllDisks({ streams: { signal } }: Context): Promise<void> {
  return runSandboxed({ command: ['sync'], mounts: [] }, { signal });
}
