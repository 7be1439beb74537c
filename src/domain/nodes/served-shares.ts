/** Decides who may mount a served share. The scheduler and the serving node both use this. */
import {
  hostPathOf,
  isInside,
  type MountRequest,
  overlaps,
  type Serving,
  type Shares,
  shareNameOf,
} from './shares.ts';

/** The feature of a node that can mount the shares of other nodes. */
export const remoteMountsFeature = 'remote_mounts';

export function servesShares({ served_directories: served = {} }: Shares): boolean {
  return Object.keys(served).length > 0;
}

/** Returns undefined unless the source names a share that the node serves. */
export function servingOf(shares: Shares, source: string): Serving | undefined {
  const name = shareNameOf(source);
  const path = name === undefined ? undefined : hostPathOf(shares, name);
  return path === undefined ? undefined : shares.served_directories?.[path];
}

/** What other nodes may do in a shared directory. */
export function remoteAccessOf(shares: Shares, directory: string): 'no' | 'read' | 'write' {
  const serving = shares.served_directories?.[directory];
  if (serving === undefined || serving.obstacle?.writes_only === false) return 'no';
  return !serving.obstacle && shares.writable_directories?.includes(directory) ? 'write' : 'read';
}

/** Returns the innermost directory around a host path to which other nodes can write. */
export function remoteWritableShareOf(shares: Shares, path: string): string | undefined {
  return Object.keys(shares.served_directories ?? {})
    .filter((it) => isInside(path, it) && remoteAccessOf(shares, it) === 'write')
    .toSorted((a, b) => b.length - a.length)[0];
}

/** Whether other nodes can write to any part of a host path. */
export function hasRemoteWriters(shares: Shares, path: string): boolean {
  return Object.keys(shares.served_directories ?? {}).some(
    (it) => overlaps(path, it) && remoteAccessOf(shares, it) === 'write',
  );
}

/**
 * Returns why `--user` denies an account a host path, or null. Parent directories count too.
 * @param account An owner's name, a slash and the time of its creation.
 */
export function userRefusal(shares: Shares, path: string, account: string): string | null {
  for (const [directory, { users }] of Object.entries(shares.served_directories ?? {})) {
    if (!users || !overlaps(path, directory)) continue;
    if (!users.some((user) => account.startsWith(`${user}/`)))
      return `only ${users.join(', ')} may mount ${directory}: sign in with muster login, or share it again with another --user`;
  }
  return null;
}

/** Returns why the node with these shares denies a mount from another node, or null. */
export function exportRefusal(shares: Shares, mount: MountRequest, account: string): string | null {
  const serving = servingOf(shares, mount.source);
  const path = hostPathOf(shares, mount.source);
  const name = shareNameOf(mount.source) ?? mount.source;
  if (serving === undefined || path === undefined) return `the share ${name} is not served`;
  const { obstacle } = serving;
  if (obstacle && (mount.writable || !obstacle.writes_only)) return obstacle.reason;
  if (mount.writable && remoteAccessOf(shares, hostPathOf(shares, name) ?? '') !== 'write')
    return `the share ${name} is read-only: share it again with the same flags and --write`;
  return userRefusal(shares, path, account);
}
