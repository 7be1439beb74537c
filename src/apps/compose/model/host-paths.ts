/** Decides which path of a node a bind mount refers to, and which permission gives access to it. */
import {
  isInside,
  isSystemPath,
  missingShare,
  type PathFacts,
  type Shares,
} from '../../../domain/nodes/shares.ts';
import type { MovedPath } from '../../services/model/data-location.ts';
import { mayMount, type ProjectHost } from '../../services/projects/model/project.ts';
import { directoryOf, pathWithin, resolvePath } from './loader/paths.ts';
import type { Bind } from './translate/draft.ts';
import { systemPath } from './translate/storage.ts';

/** A managed node whose paths an admin's deployment may use. */
export interface Host {
  /** The node's report on the project directory and on the sources of the bind mounts. */
  readonly facts: ReadonlyMap<string, PathFacts>;
  /** Whether the client runs on this node. */
  readonly isOrigin: boolean;
  readonly stored: ProjectHost | undefined;
}

export interface BindOptions {
  readonly host?: Host | undefined;
  /** The service may run on several nodes, so an absolute path alone must not tie it to this one. */
  readonly maySpread?: boolean;
  /** The directory on the node that stands for the project directory. */
  readonly nodeDirectory?: string | undefined;
  /** Copy relative paths, even if the node could mount them. */
  readonly copies?: boolean | undefined;
  readonly isForImage?: boolean;
}

export interface HostPath {
  readonly source: string;
  readonly permission: 'share' | 'project' | 'privileged';
  /** See `HostMount`. */
  readonly share?: string | undefined;
  /** Set while the project is away from the node of the path. */
  readonly movedPath?: MovedPath;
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
  shares: Shares,
  directory: string,
  options: BindOptions,
): HostPath | undefined {
  const { host, maySpread, nodeDirectory, copies } = options;
  if (bind.access === 'copied' || (copies && bind.access === 'either')) return undefined;
  const writable = !bind.isReadOnly;
  const path = nodePathOf(bind, directory, nodeDirectory);
  const facts = host?.facts.get(path);
  const source = facts?.real ?? path;
  const wasUsed =
    mayMount(host?.stored, { source }) ||
    host?.stored?.links[path] !== undefined ||
    mayMount(host?.stored, { source: path });
  const isNodePath =
    host !== undefined && (host.isOrigin || (bind.access === 'shared' && !maySpread));
  const mayUse = isNodePath || nodeDirectory !== undefined || wasUsed;
  const isShared = (one: string) =>
    missingShare(shares, { source: one, writable: writable && mayUse }) === undefined;
  if (!wasUsed && isShared(path) && isShared(source))
    return sharedPathFor({ path, source, writable }, shares, options);
  if (!mayUse) return undefined;
  const isPrivileged =
    systemPath.test(source) || isSystemPath(source, writable) || facts?.is_node_data;
  return { source, permission: isPrivileged ? 'privileged' : 'project' };
}

/** For a `path` in a share. `source` is that path without symbolic links. */
function sharedPathFor(
  { path, source, writable }: { path: string; source: string; writable: boolean },
  shares: Shares,
  { host, maySpread, isForImage }: BindOptions,
): HostPath {
  // A shared file system is identified by its name, which allows failover.
  const named = Object.entries(shares.named_directories ?? {}).find(([, it]) => isInside(path, it));
  const serving = named && !maySpread ? shares.served_directories?.[named[1]] : undefined;
  if (host?.isOrigin && source === path) {
    // A container that writes to a share cannot set the setgid bit anywhere, which breaks s6.
    if (isForImage && writable && !named) return { source, permission: 'project' };
    // Serving a home to its user's jobs changes nothing for the projects in it.
    if (serving?.users?.length === 1) return { source, permission: 'project' };
  }
  // Backups and copies omit a source with a name, but a served share is on this node's disk.
  if (named && serving && writable) return { source: path, permission: 'share', share: named[0] };
  return { source: named ? named[0] + path.slice(named[1].length) : path, permission: 'share' };
}
