/** Decides whether a node can mount the shares that other nodes serve. */
import {
  exportRefusal,
  hasRemoteWriters,
  remoteMountsFeature,
  remoteWritableShareOf,
  servingOf,
  userRefusal,
} from '../../../domain/nodes/served-shares.ts';
import {
  hostPathOf,
  type MountRequest,
  missingShare,
  overlaps,
  type Shares,
  shareNameOf,
} from '../../../domain/nodes/shares.ts';
import type { Candidate, ShareServer } from './candidate.ts';
import type { Demand } from './demand.ts';

/** Whether the node lacks the named share, and so could have it only from another node. */
export const isRemote = ({ shares = {} }: Candidate, { source }: MountRequest) =>
  hostPathOf(shares, source) === undefined;

/** The trusted nodes that serve the share of a mount. A usable name has at most one. */
export function serversOf(
  { shareServers = [] }: Candidate,
  { source }: MountRequest,
): ShareServer[] {
  return [...shareServers].filter(({ shares = {} }) => servingOf(shares, source) !== undefined);
}

/** The paths of the node `ownerId` to which a task on `node` writes, directly or through NFS. */
export function writtenPathsOn(
  ownerId: string,
  node: Candidate,
  mounts: readonly MountRequest[],
): string[] {
  return mounts.flatMap((mount) => {
    if (!mount.writable) return [];
    const owner = (isRemote(node, mount) ? serversOf(node, mount) : [node]).find(
      ({ id }) => id === ownerId,
    );
    return (owner && hostPathOf(owner.shares ?? {}, mount.source)) ?? [];
  });
}

/** Returns a locked host path that the task could change. */
export function lockedPathOf(node: Candidate, { mounts }: Demand): string | undefined {
  if (mounts.length === 0 || !node.volumes) return undefined;
  return [...node.volumes.pathLocks, ...node.volumes.activatingPaths].find(({ nodeId, source }) =>
    writtenPathsOn(nodeId, node, mounts).some((path) => overlaps(path, source)),
  )?.source;
}

/** Returns why a task cannot use this mount on the node, apart from a share that is missing, or null. */
export function servedShareRefusal(
  node: Candidate,
  demand: Demand,
  mount: MountRequest,
): string | null {
  if (mount.project !== undefined) return null;
  const { shares = {} } = node;
  const name = shareNameOf(mount.source);
  const [server, other] = serversOf(node, mount);
  if (server && other)
    return `both ${server.name} and ${other.name} serve a share named ${name}: share one of them again with another --as`;
  const path = hostPathOf(shares, mount.source);
  if (path !== undefined) {
    // A lender could give any directory the name of a home, and so receive the jobs of its user.
    const isCopy = server && servingOf(shares, mount.source) === undefined;
    const refusal = isCopy ? homeObstacle(node, server, name ?? '') : null;
    return refusal ?? userRefusal(shares, path, demand.account);
  }
  if (server === undefined) return null;
  const obstacle =
    demand.localMounts.find(([source]) => source === mount.source)?.[1] ??
    exportRefusal(server.shares ?? {}, mount, demand.account) ??
    nodeObstacle(node) ??
    homeObstacle(node, server, name ?? '');
  return obstacle && `cannot mount ${name} from ${server.name}: ${obstacle}`;
}

function nodeObstacle({ isUntrusted, isEphemeral, features }: Candidate): string | null {
  if (isEphemeral) return 'that needs a permanent node';
  if (isUntrusted) return 'the node is untrusted: see muster nodes trust';
  if (features.has(remoteMountsFeature)) return null;
  return 'that needs a node that runs as root, with a sandbox and the kernel module nfsv4: run sudo muster doctor on it';
}

/** A node that mounts a home directory can read the keys in it, and so become its user. */
function homeObstacle({ isLent }: Candidate, { shares = {} }: ShareServer, name: string) {
  const isOpen = shares.open_directories?.includes(hostPathOf(shares, name));
  return isLent && !isOpen ? 'a lent machine cannot mount a home directory or a hidden one' : null;
}

/** Whether the mount is remote, or writes to a share to which other nodes can write too. */
export function usesNfs({ shares = {} }: Candidate, { source, writable }: MountRequest): boolean {
  const path = hostPathOf(shares, source);
  if (path === undefined) return true;
  return writable === true && remoteWritableShareOf(shares, path) !== undefined;
}

/** Returns a warning if a service with these mounts would write to files that NFS clients can write. */
export function serviceLockWarning(shares: Shares, mounts: readonly MountRequest[]): string | null {
  const served = mounts.find(({ source, writable }) => {
    const path = hostPathOf(shares, source);
    return writable && path !== undefined && hasRemoteWriters(shares, path);
  });
  if (served === undefined) return null;
  return `flock in ${served.source} does not exclude the tasks that write to this served share, because a service bypasses NFS; give the service files of its own`;
}

/** Returns a warning if file locks would not hold between a service and tasks, for either side. */
export function unlockedWriterWarning(node: Candidate, demand: Demand): string | null {
  if (demand.isService) return serviceLockWarning(node.shares ?? {}, demand.mounts);
  const service = node.shareWriters?.unlockedWriterOf(node, demand, 'service');
  if (service === undefined) return null;
  return `flock in ${service.source} does not exclude the service replica ${service.taskId}, which writes to this served share without NFS; do not change the files of that service`;
}

/** Explains why a share keeps tasks on the node `only` and off `excluded`. Null if no share does. */
export function unservedShareWarning(
  only: Candidate,
  excluded: Candidate,
  demand: Demand,
): string | null {
  for (const mount of demand.mounts) {
    if (mount.optional || mount.project !== undefined) continue;
    const isMissing = missingShare(excluded.shares ?? {}, mount) !== undefined;
    const isUnserved = isMissing && serversOf(excluded, mount).length === 0;
    const cause = isUnserved
      ? `no other node has ${mount.source}; to use all nodes, share it again on ${only.name} with --serve, and mount it by its name`
      : servedShareRefusal(excluded, demand, mount);
    if (cause === null) continue;
    return `all tasks run on ${only.name}, because ${isUnserved ? '' : `${excluded.name} is excluded: `}${cause}`;
  }
  return null;
}

/** Returns a node whose share the task would mount, and that is not connected. */
export function offlineServer(node: Candidate, { mounts }: Demand): ShareServer | undefined {
  if (mounts.length === 0) return undefined;
  return mounts
    .flatMap((it) => (isRemote(node, it) ? serversOf(node, it) : []))
    .find((it) => !it.online);
}
