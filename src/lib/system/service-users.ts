/**
 * The unprivileged users of a node that was started as root. They need no entry in /etc/passwd. Each
 * user has a group with the same number.
 */
import { stat } from 'node:fs/promises';
import { subprocesses, type UnprivilegedSubprocess } from '../subprocess-table.ts';

/**
 * The first of the ids. The range 65520–65533 is left unused by systemd and Debian, and it is
 * mapped even in containers that have only 65,536 ids.
 */
const firstUid = 65_520;

export const serviceUids = {
  /** API server, controller, gossip and worker. Owns the node's keys and the store. */
  daemon: firstUid,
  gateway: firstUid + 1,
  /** The memory servers. Owns the files of persistent regions. */
  memory: firstUid + 2,
  /** Confined processes, which handle files that tasks and images control. */
  files: firstUid + 3,
  /** Clients of image registries. */
  registry: firstUid + 4,
  /** slirp4netns, which gives attempts outbound access. */
  egress: firstUid + 5,
  /** The output copier, which writes the logs of attempts. */
  output: firstUid + 6,
  /** keepalived, which moves the virtual IP. */
  vrrp: firstUid + 7,
  /** The share helper, and the NFS clients of a read-only share. */
  shares: firstUid + 8,
} as const;

/** Returns the uid of the user that is declared for a subprocess. */
export function subprocessUid(name: UnprivilegedSubprocess): number {
  return serviceUids[subprocesses[name].user];
}

/** Whether this is a data directory that root shares with the daemon, which can create entries in it. */
export async function isDivided(directory: string): Promise<boolean> {
  const found = await stat(directory).catch(() => undefined);
  return found?.uid === 0 && found.gid === serviceUids.daemon && (found.mode & 0o020) !== 0;
}
