/** Stages a host path for a job that reads it, with no more access than the work that mounts the path. */
import { fstatSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import type { ShareIdentity } from '../../domain/nodes/share-identity.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import type { MountStage } from '../mounts/mount-stage.ts';
import { idMapsOf, isConfined } from '../mounts/share-identity.ts';
import { copyOwner } from './job-sandbox.ts';

/**
 * Returns the staged path. A capability overrides only the permissions of files whose owner is mapped, so the
 * mount maps one user. The job reads the files of other users through the groups of `copyOwner`.
 * @param jobGid The group of a job that runs as the owner of a repository. It gives no access here.
 */
export async function stageForReading(
  stage: MountStage,
  { source, identity }: { readonly source: string; readonly identity?: ShareIdentity },
  fd: number,
  jobGid?: number,
): Promise<string> {
  if (!identity || !isConfined(identity)) return stage.add({ fd, isReadOnly: true });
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
  const isFile = fstatSync(fd).isFile();
  using parent = isFile ? await openSharedPath(dirname(source), { identity }) : undefined;
  const directory = await stage.addThroughFuse(
    { fd: parent?.fd ?? fd, isReadOnly: true },
    { onDisk: identity, shownAs: copyOwner, isConfined: true },
    { hasLocalLocks: true, isUncached: false },
  );
  return isFile ? stage.addBelow(directory, basename(source), true) : directory;
}
