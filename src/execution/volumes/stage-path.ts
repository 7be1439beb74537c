/** Stages a host path for a job, with no more access than the work that mounts the path. */
import { fstatSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import type { ShareIdentity } from '../../domain/nodes/share-identity.ts';
import { isInside } from '../../domain/nodes/shares.ts';
import { mountOf, readMounts } from '../../lib/linux/mount-table.ts';
import { pick } from '../../lib/pick.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import type { MountStage, StagedSource, Translation } from '../mounts/mount-stage.ts';
import { idMapsOf, isConfined } from '../mounts/share-identity.ts';
import { copyOwner } from './job-sandbox.ts';

interface HostPath {
  readonly source: string;
  readonly identity?: ShareIdentity;
  readonly project?: string;
}

/**
 * Returns the staged path. A capability overrides only the permissions of files whose owner is mapped, so the
 * mount maps one user. The job reads the files of other users through the groups of `copyOwner`.
 * @param jobGid The group of a job that runs as the owner of a repository. It gives no access here.
 */
export async function stageForReading(
  stage: MountStage,
  path: HostPath,
  fd: number,
  jobGid?: number,
): Promise<string> {
  const { identity } = path;
  if (!identity || !isConfined(identity))
    return await stageUnmapped(stage, path, { fd, isReadOnly: true });
  const hasOtherGroup =
    jobGid !== undefined && ![identity.gid, ...identity.groups].includes(jobGid);
  const { gids } = hasOtherGroup
    ? idMapsOf(
        { ...identity, groups: [jobGid, ...identity.groups] },
        { ...copyOwner, groups: [copyOwner.gid - 1, ...copyOwner.groups] },
      )
    : idMapsOf(identity, copyOwner);
  const uids = [[identity.uid, copyOwner.uid, 1]] as const;
  const mapped = await stage.addMapped({ fd, isReadOnly: true }, { uids, gids });
  if (mapped !== undefined) return mapped;
  stage.openTo(copyOwner.gid);
  const translation = { onDisk: identity, shownAs: copyOwner, isConfined: true };
  return await throughBindfs(stage, path, { fd, isReadOnly: true }, translation);
}

/**
 * Stages a path with its own owners. A FUSE file system ignores the capabilities of a job, and mergerfs then
 * shows a private directory as empty. An admin's job therefore uses bindfs, as that admin's containers do.
 * A file server ignores them too, but a job in a share acts as its owner, whom the server knows.
 */
export async function stageUnmapped(
  stage: MountStage,
  path: HostPath,
  opened: StagedSource,
): Promise<string> {
  const { source, identity, project } = path;
  const mounts = readMounts();
  const used = [mountOf(mounts, source), ...mounts.filter((it) => isInside(it.mountPoint, source))];
  const has = (types: RegExp) => used.some((it) => types.test(it?.type ?? ''));
  const needsBindfs = has(/^fuse(\.|$)/) || (project !== undefined && has(/^nfs4?$/));
  if (!needsBindfs || (identity && isConfined(identity))) return stage.add(opened);
  return await throughBindfs(stage, path, opened, { offset: 0 });
}

async function throughBindfs(
  stage: MountStage,
  path: HostPath,
  { fd, isReadOnly }: StagedSource,
  translation: Translation,
): Promise<string> {
  const isFile = fstatSync(fd).isFile();
  using parent = isFile
    ? await openSharedPath(dirname(path.source), pick(path, ['identity']))
    : undefined;
  const directory = await stage.addThroughFuse({ fd: parent?.fd ?? fd, isReadOnly }, translation, {
    hasLocalLocks: true,
    isUncached: false,
  });
  return isFile ? stage.addBelow(directory, basename(path.source), isReadOnly) : directory;
}
