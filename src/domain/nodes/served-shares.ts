/** Decides who may mount a served share. The scheduler, the serving node and its gateway all use this. */
import {
  hostPathOf,
  type MountRequest,
  overlaps,
  type Serving,
  type Shares,
  shareNameOf,
  writableShareOf,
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
  const [serving, path] = [servingOf(shares, mount.source), hostPathOf(shares, mount.source)];
  const name = shareNameOf(mount.source) ?? mount.source;
  if (serving === undefined || path === undefined) return `the share ${name} is not served`;
  if (mount.writable && !(serving.no_locks && writableShareOf(shares, path) !== undefined))
    return `other nodes may not write to the share ${name}: if no program needs file locks in it, share it again with the same flags and --write --no-locks`;
  return userRefusal(shares, path, account);
}
