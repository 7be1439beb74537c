/** Decides what becomes of each part of a copy when its application moves to the node of that copy. */
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import {
  type DataLocation,
  type MovedPath,
  movedPathFor,
} from '../../services/model/data-location.ts';
import { pathVolumeName } from '../../services/projects/model/names.ts';
import type { Application } from './application.ts';
import type { Copy } from './replication.ts';

export interface RelocationFacts {
  readonly application: Application;
  readonly copy: Pick<Copy, 'volumes' | 'paths'>;
  readonly fromId: string;
  readonly toId: string;
  /** By part, the state of each host path at the final copy. */
  readonly fingerprints: ReadonlyMap<string, string>;
  /** Whether a new volume cannot have this name. */
  isTaken(this: void, name: string): boolean;
}

export interface RelocationPlan {
  /** The volumes that keep their names. */
  readonly volumes: readonly string[];
  /** The host paths that leave their home, with their parts in the copy. */
  readonly leaving: readonly { readonly part: string; readonly movedPath: MovedPath }[];
  /** The moved paths whose files return to their paths. */
  readonly returning: readonly MovedPath[];
  /** By volume, the writable mounts inside a read-only one. Only they may change the owner's directory. */
  readonly subpaths: ReadonlyMap<string, readonly string[]>;
  readonly location: DataLocation;
}

export function planDataMove({
  application,
  copy,
  fromId,
  toId,
  fingerprints,
  isTaken,
}: RelocationFacts): RelocationPlan {
  const { services, volumes, paths } = application;
  const known = services.flatMap(({ location }) => location?.movedPaths ?? []);
  const writes = services.flatMap(({ spec }) =>
    hostMountsOf(spec).filter(({ writable }) => writable),
  );
  const present = volumes
    .flatMap((name) => known.find((it) => it.name === name) ?? [])
    .map((movedPath) => ({
      ...movedPath,
      // A deployment may have made the mount writable since the path left its home.
      isWritten:
        movedPath.isWritten || writes.some(({ source }) => movedPathFor(source, [movedPath])),
    }));
  const returning = present.filter(({ homeId }) => homeId === toId);
  const subpaths = new Map<string, readonly string[]>();
  for (const movedPath of returning) {
    const inside = writes.flatMap(({ source }) =>
      movedPathFor(source, [movedPath]) ? source.slice(movedPath.source.length + 1) : [],
    );
    if (inside.length > 0 && !inside.includes('')) subpaths.set(movedPath.name, inside);
  }
  const leaving = paths.flatMap(({ source, project, share, writable = false }) => {
    const copied = copy.paths.find((it) => it.source === source);
    if (copied === undefined) return [];
    const { name: part, isFile } = copied;
    let name = part;
    for (let count = 2; isTaken(name); count++) name = pathVolumeName(part, String(count));
    const fingerprint = fingerprints.get(part);
    return {
      part,
      movedPath: {
        name,
        source,
        homeId: fromId,
        isFile,
        isWritten: writable,
        ...(project && { project }),
        ...(share && { share }),
        ...(fingerprint && { fingerprint }),
      },
    };
  });
  return {
    volumes: volumes.filter((name) => !returning.some((it) => it.name === name)),
    leaving,
    returning,
    subpaths,
    location: {
      nodeId: toId,
      movedPaths: [
        ...present.filter((it) => !returning.includes(it)),
        ...leaving.map((it) => it.movedPath),
      ],
    },
  };
}
