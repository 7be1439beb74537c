/** Decides which path of a node a bind mount refers to, and which permission gives access to it. */
import {
  isInside,
  isSystemPath,
  missingShare,
  overlaps,
  type Shares,
} from '../../../domain/nodes/shares.ts';
import { directoryOf, pathWithin, resolvePath } from './loader/paths.ts';
import type { Bind } from './translate/draft.ts';
import { systemPath } from './translate/storage.ts';

/** The node on which its owner runs the deployment. It grants nothing, because any client can claim it. */
export interface Origin {
  readonly node_id: string;
  readonly data_directory: string;
  /** The sources of the bind mounts, with symbolic links resolved. */
  readonly real_paths: Readonly<Record<string, string>>;
}

export interface BindOptions {
  readonly origin?: Origin | undefined;
  /** The directory on the node that stands for the project directory. */
  readonly nodeDirectory?: string | undefined;
  /** Copy relative paths, even if the node could mount them. */
  readonly copies?: boolean | undefined;
  readonly isForImage?: boolean;
}

export interface HostPath {
  readonly source: string;
  readonly permission: 'share' | 'project' | 'privileged';
}

/** Returns the path that has the same position relative to `to` as `path` has relative to `from`. */
function rebased(path: string, from: string, to: string): string {
  const inside = pathWithin(from, path);
  return inside === undefined
    ? rebased(path, directoryOf(from), directoryOf(to))
    : resolvePath(to, inside);
}

/** The path that a bind mount has on the node, before symbolic links are resolved. */
export function nodePathOf({ source, access }: Bind, directory: string, nodeDirectory?: string) {
  return nodeDirectory !== undefined && access === 'either'
    ? rebased(source, directory, resolvePath('/', nodeDirectory))
    : source;
}

/** Returns undefined if the node offers no such path, so that it must be copied or shared first. */
export function hostPathFor(
  bind: Bind,
  { id, shares = {} }: { readonly id: string; readonly shares?: Shares },
  { project, directory }: { readonly project: string; readonly directory: string },
  { origin, nodeDirectory, copies, isForImage }: BindOptions,
): HostPath | undefined {
  if (bind.access === 'copied' || (copies && bind.access === 'either')) return undefined;
  const writable = !bind.isReadOnly;
  const own = origin?.node_id === id ? origin : undefined;
  const path = nodePathOf(bind, directory, nodeDirectory);
  const source = own?.real_paths[path] ?? path;
  const wasConfirmed = missingShare(shares, { source, project }) === undefined;
  const mayConfirm = own !== undefined || nodeDirectory !== undefined || wasConfirmed;
  const isShared = (one: string) =>
    missingShare(shares, { source: one, writable: writable && mayConfirm }) === undefined;
  if (!wasConfirmed && isShared(path) && isShared(source)) {
    // A shared file system is identified by its name, which allows failover.
    const named = Object.entries(shares.named_directories ?? {}).find(([, it]) =>
      isInside(path, it),
    );
    // A container that writes to a share cannot set the setgid bit anywhere, which breaks s6.
    if (isForImage && writable && own && !named && source === path)
      return { source, permission: 'project' };
    return { source: named ? named[0] + path.slice(named[1].length) : path, permission: 'share' };
  }
  if (!mayConfirm) return undefined;
  const isPrivileged =
    systemPath.test(source) ||
    isSystemPath(source, writable) ||
    (own !== undefined && overlaps(source, own.data_directory));
  return { source, permission: isPrivileged ? 'privileged' : 'project' };
}
