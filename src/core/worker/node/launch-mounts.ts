/** Translates the `volumes`, `mounts` and `files` of a spec into the fields of a launch. */

import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { uploadsDirectory } from '../../../domain/tasks/mount-points.ts';
import type { TreeEntry } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import type { Launch, MountOptions } from '../../../execution/ports.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { isUnreachableError } from './waiting.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** The volumes of the spec. A seed is needed only until an attempt has started with the volume. */
function volumesWithSeeds({ spec, existingVolumes = [] }: Assignment) {
  return volumesOf(spec).map(({ seed = [], ...mount }, index) => ({
    ...mount,
    seed: existingVolumes.includes(mount.name) ? [] : seed,
    seedAttributes: existingVolumes.includes(mount.name) ? undefined : mount.seed_attributes,
    seedDirectory: `seed-${index}`,
  }));
}

/** The mounted files and the seeds, as inputs in `uploadsDirectory`. */
export function uploadsOf(assignment: Assignment): readonly TreeEntry[] {
  const files = (assignment.spec.files ?? []).map(({ sha256, size_bytes, mode = 0o444 }, index) => {
    return { path: `${uploadsDirectory}/file-${index}`, sha256, size_bytes, mode };
  });
  const seeds = volumesWithSeeds(assignment).flatMap(({ seed, seedDirectory }) =>
    seed.map((file) => ({ ...file, path: `${uploadsDirectory}/${seedDirectory}/${file.path}` })),
  );
  return [...files, ...seeds];
}

/** An outage must not count, because an attempt that needs the share would fail instead of waiting. */
const isGone = (error: MusterError) =>
  !isUnreachableError(error) || error.reason?.code === 'path_missing';

export type LaunchMounts = Pick<Launch, 'volumes' | 'mounts' | 'mountOptions' | 'files'>;

/** Resolves shared directories at launch time, so that the node owner's current settings apply. */
export async function mountsOf(
  { sharedDirectory }: Pick<WorkerDeps, 'sharedDirectory'>,
  assignment: Assignment,
  isolationLevel: IsolationLevel,
): Promise<LaunchMounts> {
  const { existing = [], users, unlocked, omitted, refusal } = assignment.hostPaths ?? {};
  if (refusal !== undefined) throw new MusterError('PERMISSION_DENIED', refusal);
  const volumes: Record<string, string> = {};
  const mounts: Record<string, string> = {};
  const mountOptions: Record<string, MountOptions> = {};
  for (const mount of volumesWithSeeds(assignment)) {
    volumes[mount.target] = mount.name;
    mountOptions[mount.target] = {
      ...(mount.read_only && { readOnly: true }),
      ...(mount.no_copy && { noCopy: true }),
      ...(mount.subpath !== undefined && { subpath: mount.subpath }),
      ...(mount.seed.length > 0 && { seed: mount.seedDirectory }),
      ...(mount.seedAttributes && { seedAttributes: mount.seedAttributes }),
    };
  }
  for (const mount of hostMountsOf(assignment.spec)) {
    const { target, source, writable = false, create = false, optional, project } = mount;
    if (omitted?.includes(target)) continue;
    const { isEngine = false } = runtimeFor(isolationLevel);
    const user = users?.[target];
    const options = {
      writable,
      create: create && !existing.includes(source),
      ...(project && { project }),
      ...(user && { user }),
    };
    const found = await sharedDirectory({ source, ...options }, isEngine, assignment).catch(
      (error: unknown) => {
        if (optional && isGone(toMusterError(error))) return null;
        throw error;
      },
    );
    if (found === null) continue;
    const { path, ...share } = found;
    mounts[target] = path;
    mountOptions[target] = {
      ...options,
      ...share,
      ...(optional && share.remote && { remote: { ...share.remote, isOptional: true } }),
      ...(project && unlocked && { unlocked }),
    };
  }
  const files = assignment.spec.files?.map(({ target }) => target) ?? [];
  return {
    ...(Object.keys(volumes).length > 0 && { volumes }),
    ...(Object.keys(mounts).length > 0 && { mounts }),
    ...(Object.keys(mountOptions).length > 0 && { mountOptions }),
    ...(files.length > 0 && { files }),
  };
}
