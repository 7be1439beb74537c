/**
 * Restores a project's directory in place where no rename leads into it: on NFS, FUSE and FAT, or around
 * another mount. restic writes to the directory itself, with the rights of the project's containers.
 */
import { MusterError } from '../../lib/errors.ts';
import { assertReplaceable, type Context, createPath, withMounted } from './activation.ts';
import { copyStep } from './copy-directory.ts';
import { runSandboxed } from './job-sandbox.ts';
import type { PathTarget } from './model/jobs.ts';
import { workspacePrefix } from './model/patterns.ts';
import { entriesOf } from './renames.ts';
import { deleteOthers } from './tree-search.ts';
import { allowsDirectRestore, openHostDirectory, statOf } from './workspaces.ts';

const notInPlace = ({ source }: PathTarget, details: string) =>
  new MusterError('CONFLICT', `${source} cannot be restored in place`, { details });

/** Runs `work` with the options that mount the directory for writing at `top`. */
export function withDirectAccess(
  target: PathTarget,
  top: string,
  context: Context,
  work: (mounts: readonly string[]) => Promise<void>,
): Promise<void> {
  if (target.is_file || !allowsDirectRestore(target))
    throw notInPlace(target, 'it is not a directory that an admin has approved for a project');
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

/** Deletes the files that the restore replaces, or creates the missing directory. */
export async function clearDirectory(target: PathTarget, context: Context): Promise<void> {
  const { source, identity, kept = [], subpaths = [''] } = target;
  assertReplaceable(target, context);
  if (identity && !statOf(source)) await createPath(target, identity);
  if (target.in_place !== 'delete') return;
  const patterns = [...kept, `**/${workspacePrefix}*`];
  await withDirectAccess(target, '/source', context, async (mounts) => {
    for (const path of subpaths)
      await deleteOthers({ mounts, patterns }, context.streams.signal, path);
  });
  await flushAllDisks(context);
}

/** syncfs(2) reaches neither the disks of a pool nor inner mounts. */
export function flushAllDisks({ streams: { signal } }: Context): Promise<void> {
  return runSandboxed({ command: ['sync'], mounts: [] }, { signal });
}
