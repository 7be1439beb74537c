/**
 * Decides as which Unix user and groups work accesses a share. Mounts, NFS exports, backups and restores all
 * apply the result, and the kernel then checks each file.
 */
import { type Static, Type } from '../../lib/schema.ts';
import { hostPathOf, isInside, type Shares, writableShareOf } from './shares.ts';

/** What the controller has found about the owner of the work that uses a host path. Absent: a reader. */
export const ShareUser = Type.Object({
  is_admin: Type.Boolean(),
  /** The directories and names of the shares around the path to which the owner may write. */
  grants: Type.Unsafe<readonly string[]>(Type.Array(Type.String())),
});
export type ShareUser = Static<typeof ShareUser>;

export const ShareIdentity = Type.Object({
  /**
   * - `reader`: the permissions of "others".
   * - `writer`: the user and group of the directory.
   * - `home`: the account whose home the directory is, with all its groups.
   * - `admin`: the account that owns the directory, even root. Containers and copies keep all ids.
   */
  kind: Type.Enum(['reader', 'writer', 'home', 'admin']),
  /** The share at which lookups start. */
  directory: Type.String(),
  /** The `PathFacts.inode` that the share must have, if another account could replace it. */
  inode: Type.Optional(Type.String()),
  uid: Type.Integer(),
  /** The group of new files. */
  gid: Type.Integer(),
  /** The supplementary groups. */
  groups: Type.Unsafe<readonly number[]>(Type.Array(Type.Integer())),
});
export type ShareIdentity = Static<typeof ShareIdentity>;

/** A shared directory, with the entry of its owner in the user database. */
interface OwnedDirectory {
  readonly directory: string;
  readonly uid: number;
  readonly gid: number;
  /** `home` is a real path, and the primary group comes first. */
  readonly account?: { readonly home: string; readonly groups: readonly number[] } | undefined;
}

/** Replaces root's user and group, as `root_squash` does on an NFS server. */
const nobodyId = 65_534;
/** Further groups of an account are omitted. Each takes two lines of a `gid_map`, which holds 4 KiB. */
export const shareGroupsMax = 48;

/**
 * Returns the share whose owner the work acts as, or undefined for a reader. It is the outermost one, because
 * its writers could put the directory of another account in the place of an inner share.
 */
export function grantedShareOf(shares: Shares, path: string, user?: ShareUser): string | undefined {
  const granted = user?.grants.flatMap((name) => hostPathOf(shares, name) ?? []) ?? [];
  const writable = (shares.writable_directories ?? []).filter(
    (share) => user?.is_admin || granted.some((it) => isInside(share, it)),
  );
  return writableShareOf({ ...shares, writable_directories: writable }, path);
}

/** The identity of work in the share from `grantedShareOf`. A lent machine has no admins. */
export function writerIdentityOf(
  shares: Shares,
  { directory, uid, gid, account }: OwnedDirectory,
  { isAdmin, isLent }: { readonly isAdmin: boolean; readonly isLent: boolean },
): ShareIdentity {
  const { home, groups = [] } = account ?? {};
  const withGroups = (kind: ShareIdentity['kind'], primary: number) => {
    const others = groups.filter((it) => it !== primary).slice(0, shareGroupsMax);
    return { kind, directory, uid, gid: primary, groups: others };
  };
  if (isAdmin && !isLent) return withGroups('admin', gid);
  const hasOneUser = shares.served_directories?.[directory]?.users?.length === 1;
  if (hasOneUser && home === directory && uid !== 0 && !isLent)
    return withoutRoot(withGroups('home', groups.includes(gid) ? gid : (groups[0] ?? nobodyId)));
  return withoutRoot({ kind: 'writer', directory, uid, gid, groups: [] });
}

export function withoutRoot({ uid, gid, groups, ...rest }: ShareIdentity): ShareIdentity {
  return { ...rest, uid: uid || nobodyId, gid: gid || nobodyId, groups: groups.filter(Boolean) };
}

/** Whether a directory belongs to root, and gives a `writer` no permission to create files in it. */
export function isWritableOnlyByRoot(stats: { uid: number; gid: number; mode: number }): boolean {
  return stats.uid === 0 && (stats.mode & (stats.gid === 0 ? 0o002 : 0o020)) === 0;
}
