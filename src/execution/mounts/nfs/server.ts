/**
 * Controls one instance of the kernel's NFS server, which has a network namespace with only loopback. Each
 * export connects from an address of its own, by which the kernel decides what that client may do.
 */
import { fstatSync } from 'node:fs';
import { type ShareIdentity, withoutRoot } from '../../../domain/nodes/share-identity.ts';
import type { Directory } from '../../../lib/linux/directory.ts';
import { mountOf, readMounts } from '../../../lib/linux/mount-table.ts';
import type { ProcessIdentity } from '../../../lib/system/process-table.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import { socketFrom, within } from '../../network/namespace-sockets.ts';
import { nfsLeaseMs, stagesDirectory } from '../model.ts';
import serverScript from './server.sh' with { type: 'text' };
import { startScript } from './start-script.ts';
import { isWholeFileSystem } from './support.ts';

const port = 2050;
/** The expiry of entries in the kernel's caches. Older kernels parse it as a 32-bit number. */
const never = 2 ** 31 - 1;
/** From linux/nfsd/export.h. */
const NFSEXP = { INSECURE_PORT: 0x2, ROOTSQUASH: 0x4, NOSUBTREECHECK: 0x400, FSID: 0x2000 };

/** Makes umount(8) fail on the host. It would otherwise succeed while the server still writes to the disk. */
const holdDirectory = ['sh', '-c', 'exec "$@" 3<.', 'sh'];

/** What a server exports, and as which user. Exports with equal terms share a server. */
export interface ServerTerms {
  /** Distinguishes the directory from a replacement, the mount point of a missing disk, or a new owner's. */
  readonly inode: string;
  readonly uid: number;
  /** The first is the group of new files. */
  readonly groups: readonly number[];
}

/** See `ServerTerms.inode`. */
export function inodeOf(directory: Directory): string {
  const { uid, gid, ino } = fstatSync(directory.fd);
  const { source, mountPoint } = mountOf(readMounts(), directory.realPath()) ?? {};
  return [source, mountPoint, ino, uid, gid].join();
}

/** A client never gets root's user or group. */
export function termsOf(directory: Directory, identity: ShareIdentity): ServerTerms {
  const { uid, gid, groups } = withoutRoot(identity);
  return { inode: inodeOf(directory), uid, groups: [gid, ...groups] };
}

/** @param table The server stops unless this JSON file contains its identity within a minute. */
export function startServer(
  directory: Directory,
  { uid, groups }: ServerTerms,
  table: string,
): Promise<ProcessIdentity> {
  const path = directory.realPath();
  // Without the check, a client can forge the handle of any file in the file system.
  const check = isWholeFileSystem(path, mountOf(readMounts(), path)) ? NFSEXP.NOSUBTREECHECK : 0;
  return startScript(
    `cannot start the NFS server for ${path}`,
    [
      ...holdDirectory,
      'unshare',
      '--net',
      '--mount',
      '--propagation=slave',
      'sh',
      '-c',
      serverScript,
      'muster-nfsd',
    ],
    {
      table,
      stage: stagesDirectory,
      flags: String(NFSEXP.FSID | NFSEXP.INSECURE_PORT | NFSEXP.ROOTSQUASH | check),
      uid: String(uid),
      gid: String(groups[0]),
      groups: [groups.length, ...groups].join(' '),
      lease: String(nfsLeaseMs / 1000),
      never: String(never),
      port: String(port),
    },
    `/proc/${process.pid}/fd/${directory.fd}`,
  );
}

async function runInside({ pid }: ProcessIdentity, script: string): Promise<void> {
  const args = [`--target=${pid}`, '--net', '--mount', 'sh', '-ec', script];
  await runProgram('nsenter', args, { cwd: '/' });
}

const setDomain = (address: string, expiry: number | string, domain = '') =>
  `echo "nfsd ${address} ${expiry} ${domain}" >/proc/net/rpc/auth.unix.ip/channel`;

export function admitClient(server: ProcessIdentity, address: string, isWritable: boolean) {
  return runInside(server, setDomain(address, never, isWritable ? 'writers' : 'readers'));
}

/** Resolves when the client's calls in progress have ended, and its locks and delegations are released. */
export function expelClient(server: ProcessIdentity, address: string): Promise<void> {
  // The kernel rejects an address without a domain or an entry, also on open connections.
  const script = `${setDomain(address, '$(($(date +%s) + 3600))')}
    for client in ${stagesDirectory}/nfsd/clients/*; do
      grep -qs '^address: "${address}:' "$client/info" || continue
      echo expire >"$client/ctl" || [ ! -e "$client" ]
    done`;
  return runInside(server, script);
}

/** Returns a connection from a client's address, or undefined if the server has stopped. */
export function connectAs({ pid, startTicks }: ProcessIdentity, address: string) {
  return within(pid, startTicks, () => socketFrom(address, '127.0.0.1', port, 'tcp'));
}
