/** Locates a node's data directory (MUSTER_HOME) and the well-known paths in it. */

import { MusterError } from './errors.ts';
import { isWindows } from './operating-system.ts';

/** Linux allows 107 bytes plus a NUL in a Unix socket path (unix(7)). */
const socketPathBytesMax = 107;

/**
 * Returns the directory that holds all of this node's state: `MUSTER_HOME` if set, /var/lib/muster
 * for root, %LOCALAPPDATA%\muster on Windows, otherwise `$XDG_DATA_HOME/muster` or
 * ~/.local/share/muster. A relative `MUSTER_HOME` is returned unchanged, and callers resolve it
 * against the working directory.
 * @param uid The caller's user ID, or undefined on systems without one.
 * @throws INVALID_CONFIG if no directory can be determined or it cannot hold files.
 */
export function musterHome(
  env: Readonly<Record<string, string | undefined>>,
  uid: number | undefined,
): string {
  if (env['MUSTER_HOME']) return checked(env['MUSTER_HOME']);
  if (uid === 0) return rootHome;
  // Only Windows has no user IDs.
  if (uid === undefined && env['LOCALAPPDATA']) return `${env['LOCALAPPDATA']}\\muster`;
  // The XDG specification requires relative paths to be ignored.
  if (env['XDG_DATA_HOME']?.startsWith('/')) return `${env['XDG_DATA_HOME']}/muster`;
  if (env['HOME']) return `${env['HOME']}/.local/share/muster`;
  throw new MusterError('INVALID_CONFIG', 'cannot determine the data directory', {
    details: 'neither MUSTER_HOME nor HOME is set',
    suggestion: 'set MUSTER_HOME to a directory',
  });
}

/** Rejects paths under /proc, where a recursive `mkdir` in Node.js would loop forever. */
function checked(home: string): string {
  if (!/^\/+proc(\/|$)/.test(home)) return home;
  throw new MusterError('INVALID_CONFIG', 'MUSTER_HOME cannot hold files', {
    details: `${home} is under /proc, which is a virtual file system`,
    suggestion: 'set MUSTER_HOME to a directory on a disk',
  });
}

/** Path of the node's cluster membership file. A failed start does not leave one behind. */
export const membershipPath = (home: string) => `${home}/identity/membership.json`;

/** Path of the empty file that makes a machine lent. */
export const lentMarkerPath = (home: string) => `${home}/lent`;

/** Data directory of a node that runs as root. */
export const rootHome = '/var/lib/muster';

/** Path of the world-readable file from which clients learn the node's cluster. It holds a `NodeFile`. */
export const nodeFilePath = (home: string) => `${home}/node.json`;

export interface NodeFile {
  readonly node_id: string;
  readonly is_controller: boolean;
  /** An outbound-only machine may reach the controllers only through a proxy. */
  readonly is_outbound: boolean;
  readonly cluster: { readonly id: string; readonly name: string };
  readonly ca_pem: string;
  /** The origins of the controllers, in the order in which to try them. */
  readonly controllers: readonly string[];
}

const pipePrefix = '\\\\.\\pipe\\';

/** Whether a socket path is a Windows named pipe, which has no file. */
export const isNamedPipe = (path: string) => path.startsWith(pipePrefix);

/**
 * Returns the path of the node's Unix socket, or of its named pipe on Windows. Throws INVALID_CONFIG if the
 * path is too long for a socket.
 */
export function nodeSocketPath(home: string): string {
  if (isWindows) return `${pipePrefix}muster-${home.toLowerCase().replace(/[\\/:]+/g, '-')}`;
  const path = `${home}/muster.sock`;
  const { length } = new TextEncoder().encode(path);
  if (length <= socketPathBytesMax) return path;
  throw new MusterError('INVALID_CONFIG', 'the path of MUSTER_HOME is too long', {
    details: `the socket path is ${length} bytes long; the maximum is ${socketPathBytesMax}`,
    suggestion: 'choose a directory with a shorter path, or use a symbolic link to it',
  });
}
