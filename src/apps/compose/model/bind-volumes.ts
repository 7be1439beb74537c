/**
 * Protects bind volumes, which hold the data of a bind mount such as `./data` when the node does not share
 * that directory. Like the directory under Docker, a bind volume outlives its services and its project.
 */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { storageOf } from '../../services/model/storage.ts';
import { storageChangeError } from '../../services/model/storage-changes.ts';
import { pathVolumeName } from '../../services/projects/model/names.ts';
import { directoryOf, shownPath } from './loader/paths.ts';
import type { Completed } from './specs.ts';
import type { Scope } from './translate/draft.ts';

/**
 * Whether a project's volume may be a bind volume. Anonymous volumes have similar names, but are filled
 * from the image. If no service mounts such a volume any more, it counts as a bind volume and is kept.
 */
export function isBindVolume(name: string, specs: readonly TaskSpec[]): boolean {
  const declared = /^(.*-[0-9a-f]{8})(?:\.\d+)?$/.exec(name)?.[1];
  const mounts = specs.flatMap((spec) => volumesOf(spec)).filter((it) => it.name === declared);
  return declared !== undefined && mounts.every((mount) => mount.no_copy);
}

interface Stored {
  /** Returns undefined unless a program has started with the volume. */
  volume(name: string): { readonly isSuperseded?: boolean } | undefined;
  spec(service: string): TaskSpec | undefined;
}

const withAncestors = (path: string): string[] =>
  path === '/' ? [path] : [path, ...withAncestors(directoryOf(path))];

/**
 * Finds the bind mounts that would leave a bind volume, or return to one that they have left. This also
 * works after a service was renamed or the project was removed, when there is no spec to compare with.
 * `superseded` has the new values of `VolumeRecord.isSuperseded`.
 */
export function bindVolumeChanges(
  { project, source }: Scope,
  services: readonly Completed[],
  stored: Stored,
) {
  const used = mountedVolumesOf(...services.map(({ spec }) => spec));
  const superseded = new Map<string, boolean>();
  const conflicts = services.flatMap(({ draft, spec }) => {
    const known = stored.spec(draft.name);
    const before = known && storageOf(known);
    const after = storageOf(spec);
    return draft.binds.flatMap(({ at, source: path, target, access }) => {
      const next = after.get(target);
      if (next === undefined || access === 'copied') return [];
      const shown = shownPath(source.directory, path);
      const left = withAncestors(path)
        .map((one) => pathVolumeName(project.name, shownPath(source.directory, one)))
        .find(
          (name) =>
            !used.includes(name) && stored.volume(name) && !stored.volume(name)?.isSuperseded,
        );
      const isStale = next.volume !== undefined && stored.volume(next.volume)?.isSuperseded;
      if (left === undefined && !isStale) return [];
      if (left !== undefined) superseded.set(left, true);
      if (isStale) superseded.set(next.volume, false);
      if (before?.get(target)?.source === next.source) return [];
      const details =
        left === undefined
          ? `${shown} would return to ${next.source}, which lacks the changes since it was last mounted`
          : `the data of ${shown} is in the volume ${left}, but ${target} would become ${next.source}; --copy keeps the volume`;
      return { at, error: storageChangeError(draft.name, details, left) };
    });
  });
  return { conflicts, superseded };
}
