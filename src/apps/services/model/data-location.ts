/**
 * Resolves the host paths of a service that has moved with its data. A path means the owner's directory on
 * its home node, and a volume on any other node. The stored spec never changes.
 */

import { isInside } from '../../../domain/nodes/shares.ts';
import type { HostMount, TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';

export interface MovedPath {
  /** The name of the volume. */
  readonly name: string;
  readonly source: string;
  readonly homeId: string;
  /** The volume has the path as its only entry, which is named `file`. */
  readonly isFile: boolean;
  readonly isWritten: boolean;
  /** Set if the path is approved for this project, instead of being shared. */
  readonly project?: string;
  /** See `HostMount`. */
  readonly share?: string;
  /** Identifies the state of the path at the final copy. Absent if the volume may lack some of its writes. */
  readonly fingerprint?: string;
}

export interface DataLocation {
  readonly nodeId: string;
  readonly movedPaths: readonly MovedPath[];
}

export const movedPathFor = (
  source: string,
  movedPaths: readonly MovedPath[],
): MovedPath | undefined => movedPaths.find((it) => isInside(source, it.source));

/** The spec with which a replica runs at the location, and with the service's data volume. */
export function locatedSpec({
  spec: declared,
  location,
  dataVolume,
}: {
  readonly spec: TaskSpec;
  readonly location?: DataLocation | undefined;
  readonly dataVolume?: { readonly name: string };
}): TaskSpec {
  const spec = dataVolume ? { ...declared, data_volume: dataVolume.name } : declared;
  if (location === undefined) return spec;
  const { mounts: _mounts, ...rest } = spec;
  const mounts: HostMount[] = [];
  const volumes = volumesOf(spec);
  for (const mount of hostMountsOf(spec)) {
    const { source, target, writable } = mount;
    const movedPath = movedPathFor(source, location.movedPaths);
    if (movedPath === undefined) {
      mounts.push(mount);
      continue;
    }
    const subpath = movedPath.isFile ? 'file' : source.slice(movedPath.source.length + 1);
    volumes.push({
      name: movedPath.name,
      target,
      no_copy: true,
      ...(!writable && { read_only: true }),
      ...(subpath && { subpath }),
    });
  }
  return {
    ...rest,
    ...(mounts.length > 0 && { mounts }),
    ...(volumes.length > 0 && { volumes }),
    ...(spec.host_access?.node_id && {
      host_access: { ...spec.host_access, node_id: location.nodeId },
    }),
  };
}
