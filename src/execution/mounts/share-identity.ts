/** Looks up the identity of work in a share, and applies it to subprocesses and to ID-mapped mounts. */
import { type BigIntStats, fstatSync } from 'node:fs';
import { dirname, relative } from 'node:path';
import {
  grantedShareOf,
  isWritableOnlyByRoot,
  type ShareIdentity,
  type ShareUser,
  writerIdentityOf,
} from '../../domain/nodes/share-identity.ts';
import { innermostShareOf, type Shares } from '../../domain/nodes/shares.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { type Credentials, setprivTo } from '../../lib/linux/credentials.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { descriptor, type IdMaps, type IdRange } from '../../lib/linux/mount-api.ts';
import { ProgramError, runProgram } from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { rootIdOfRange } from '../runtimes/runc/model/id-ranges.ts';
import { run } from './mount-stage.ts';

const stickyBit = 0o1000;

/** @param path A real path in one of the shares. */
export async function identityIn(
  shares: Shares,
  path: string,
  user: ShareUser | undefined,
  isLent: boolean,
): Promise<ShareIdentity> {
  const directory = grantedShareOf(shares, path, user);
  if (directory === undefined) return readerOf(innermostShareOf(shares, path) ?? path);
  using opened = openWithoutLinks(directory);
  const { uid, gid } = fstatSync(opened.fd);
  const account = uid === 0 ? undefined : await accountOf(uid);
  // The home may be on an unresponsive file server, so it is resolved only where it matters.
  if (account && shares.served_directories?.[directory]?.users)
    account.home = await runProgram('readlink', ['-fn', '--', account.home], { cwd: '/' }).catch(
      () => '',
    );
  const owned = { directory, uid, gid, account };
  const identity = writerIdentityOf(shares, owned, { isAdmin: user?.is_admin ?? false, isLent });
  const inode = shares.directory_inodes?.[directory];
  if (!inode || !isConfined(identity) || !othersCanReplace(directory, uid)) return identity;
  assertSameShare({ directory, inode }, opened.fd);
  return { ...identity, inode };
}

/** See `PathFacts.inode`. */
export function inodeAt(path: string): string {
  using opened = openWithoutLinks(path);
  return inodeText(fstatSync(opened.fd, { bigint: true }));
}

/** Includes the time of creation, because file systems reuse inode numbers. */
const inodeText = ({ ino, birthtimeNs }: BigIntStats) => `${ino}-${birthtimeNs}`;

/** Whether an account other than root and the owner can rename the directory or one above it. */
function othersCanReplace(directory: string, ownerUid: number): boolean {
  if (dirname(directory) === '/') return false;
  const { uid, mode } = statOf(dirname(directory));
  const isOpen = (mode & 0o022) !== 0 && (mode & stickyBit) === 0;
  return isOpen || ![0, ownerUid].includes(uid) || othersCanReplace(dirname(directory), ownerUid);
}

/** Throws if the open share is a substitute, whose owner's private files the work could then read. */
export function assertSameShare(
  { directory, inode }: Pick<ShareIdentity, 'directory' | 'inode'>,
  fd: number,
): void {
  if (inode === undefined || inode === inodeText(fstatSync(fd, { bigint: true }))) return;
  throw new MusterError('PERMISSION_DENIED', `${directory} has been replaced since it was shared`, {
    details: 'if the new directory is the right one, an admin can repeat its muster shares create',
  });
}

export function readerOf(directory: string): ShareIdentity {
  const id = serviceUids.shares;
  return { kind: 'reader', directory, uid: id, gid: id, groups: [] };
}

/** The identity in a directory that an admin has approved, instead of sharing it. */
export function adminOf(directory: string): ShareIdentity {
  const { uid, gid } = statOf(directory);
  return { kind: 'admin', directory, uid, gid, groups: [] };
}

/** Whether the work gets only the permissions of the identity. Without root, all work has the node's user. */
export function isConfined({ kind }: ShareIdentity): boolean {
  return kind !== 'admin' && process.getuid?.() === 0;
}

/** Gives a directory of root, but not its files, to `USER[:GROUP]`. The default group is that of the user. */
export async function takeFromRoot(directory: string, owner: string): Promise<void> {
  using opened = openWithoutLinks(directory);
  if (fstatSync(opened.fd).uid !== 0) return;
  const ids = owner.includes(':') ? owner : `${owner}:`;
  const problem = await run(['chown', '--', ids, '/proc/self/fd/3'], opened.fd);
  if (problem === undefined) return;
  throw new MusterError('INVALID_ARGUMENT', `cannot give ${directory} to ${owner}`, {
    details: `${problem}; name a Unix account of that node, or UID:GID`,
  });
}

function openWithoutLinks(path: string) {
  using root = Directory.open('/');
  return descriptor(root.openPath(path.slice(1)));
}

function statOf(path: string) {
  using opened = openWithoutLinks(path);
  return fstatSync(opened.fd);
}

/** Undefined if the uid has no account. */
async function accountOf(uid: number) {
  const script = 'entry=$(getent passwd "$0") && id -G -- "${entry%%:*}" && echo "$entry"';
  try {
    const output = await runProgram('sh', ['-c', script, String(uid)], { cwd: '/' });
    const [groups = '', entry = ''] = output.split('\n');
    const home = entry.split(':')[5] || '/nonexistent';
    return { home, groups: [...new Set(groups.split(' ').map(Number))] };
  } catch (error) {
    if (error instanceof ProgramError && error.failure === 'failed') return undefined;
    throw error;
  }
}

/**
 * Rejects unless the identity can reach an open file, or enter an open directory, from the top of its share.
 * A mount would otherwise skip the permissions of the directories in between.
 */
export async function assertReachable(identity: ShareIdentity, path: string, fd: number) {
  if (!isConfined(identity)) return;
  const { kind, directory, uid, gid } = identity;
  using share = openWithoutLinks(directory);
  assertSameShare(identity, share.fd);
  const inside = `${relative(directory, path)}${fstatSync(fd).isDirectory() ? '/.' : ''}`;
  const isSame = ['test', `/proc/self/fd/3/${inside}`, '-ef', '/proc/self/fd/4'];
  if ((await run([...setprivTo(identity), '--', ...isSame], share.fd, fd)) === undefined) return;
  throw new MusterError('PERMISSION_DENIED', `file permissions deny access to ${path}`, {
    details:
      kind === 'reader'
        ? `without a write grant, work has the permissions of "others" in ${directory}; run chmod o+rx on the directories of the path, or get a grant with --write`
        : `this work accesses ${directory} as uid ${uid} and gid ${gid}; give them access to the directories of the path`,
  });
}

/** Throws if a writable mount of the open path would be useless or unauthorised. */
export function assertMayWrite(identity: ShareIdentity, path: string, fd: number): void {
  if (!isConfined(identity)) return;
  const { kind, directory } = identity;
  const refusal = (details: string) =>
    new MusterError('PERMISSION_DENIED', `this work cannot write to ${path}`, { details });
  if (kind === 'reader')
    throw refusal('its owner needs a grant with --write on a share that has --write');
  if ([statOf(directory), fstatSync(fd)].every(isWritableOnlyByRoot))
    throw refusal(
      `the share belongs to root, and only an admin's work on a managed node acts as root; on its node, run: chown USER: ${shellWords([directory])}`,
    );
}

/**
 * Shows the identity's user and groups as those of a process, in order. Other owners keep their ids, which
 * no attempt can assume. They must be mapped, because Linux rejects every write to a file without an owner.
 */
export function idMapsOf(identity: Credentials, shownAs: Credentials): IdMaps {
  return {
    uids: swapped([identity.uid], [shownAs.uid]),
    gids: swapped([identity.gid, ...identity.groups], [shownAs.gid, ...shownAs.groups]),
  };
}

function swapped(onDisk: readonly number[], shownAs: readonly number[]): readonly IdRange[] {
  const end = rootIdOfRange(0);
  const gaps = [...onDisk, ...shownAs].filter((id) => id < end).toSorted((a, b) => a - b);
  const unchanged = [...gaps, end].flatMap((gap, at): IdRange[] => {
    const first = (gaps[at - 1] ?? -1) + 1;
    return gap > first ? [[first, first, gap - first]] : [];
  });
  const changed = onDisk.flatMap((id, at): IdRange[] =>
    shownAs[at] === undefined ? [] : [[id, shownAs[at], 1]],
  );
  return [...changed, ...unchanged];
}
