import { MusterError } from './errors.ts';

/** Linux has room for 107 bytes and a NUL in the address of a socket (unix(7)). */
const socketPathBytesMax = 107;

/**
 * The folder that holds all state of this node: `MUSTER_HOME`, else /var/lib/muster for root, else
 * `$XDG_DATA_HOME/muster` or ~/.local/share/muster. A relative `MUSTER_HOME` stays relative: callers
 * resolve it against the working directory. Throws INVALID_CONFIG when there is no home folder, or it
 * can hold no files.
 * @param uid the caller's user id; undefined where the system has none
 */
export function musterHome(
  env: Readonly<Record<string, string | undefined>>,
  uid: number | undefined,
): string {
  if (env['MUSTER_HOME']) return checked(env['MUSTER_HOME']);
  if (uid === 0) return rootHome;
  // The XDG specification: a relative path is invalid and ignored.
  if (env['XDG_DATA_HOME']?.startsWith('/')) return `${env['XDG_DATA_HOME']}/muster`;
  if (env['HOME']) return `${env['HOME']}/.local/share/muster`;
  throw new MusterError('INVALID_CONFIG', 'there is no place for the state of this node', {
    details: 'neither MUSTER_HOME nor HOME is set',
    suggestion: 'set MUSTER_HOME to a folder',
  });
}

/** Node would try for ever to make a folder below /proc. */
function checked(home: string): string {
  if (!/^\/+proc(\/|$)/.test(home)) return home;
  throw new MusterError('INVALID_CONFIG', 'MUSTER_HOME is no place for files', {
    details: `${home} is below /proc, where the kernel shows its processes`,
    suggestion: 'set MUSTER_HOME to a folder on a disk',
  });
}

/** What makes the node with this folder a member of a cluster; a start that failed leaves none. */
export const membershipPath = (home: string) => `${home}/identity/membership.json`;

/** Of the node that root runs. */
export const rootHome = '/var/lib/muster';

/** Where members of a group use the node that root runs. */
export const groupSocketPath = '/run/muster.sock';

/** The socket of the node with this folder. Throws INVALID_CONFIG when no socket can have such a path. */
export function nodeSocketPath(home: string): string {
  const path = `${home}/muster.sock`;
  const { length } = new TextEncoder().encode(path);
  if (length <= socketPathBytesMax) return path;
  throw new MusterError('INVALID_CONFIG', 'the path of MUSTER_HOME is too long', {
    details: `the path of its socket has ${length} bytes; at most ${socketPathBytesMax} are possible`,
    suggestion: 'choose a folder with a shorter path, or a symbolic link to it',
  });
}
