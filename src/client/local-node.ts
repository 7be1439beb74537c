/** Finds the node on this machine, through the public file that it keeps in its data directory. */
import { accessSync, constants, existsSync, readFileSync } from 'node:fs';
import {
  lentMarkerPath,
  musterHome,
  type NodeFile,
  nodeFilePath,
  nodeSocketPath,
  rootHome,
} from '../lib/data-directory.ts';
import type { ProxyEnv } from './http-connections.ts';

export interface LocalNode extends NodeFile {
  readonly home: string;
  /** Whether this is the caller's own data directory. Otherwise it is root's. */
  readonly isOwn: boolean;
}

/** Returns the caller's own node or else, unless MUSTER_HOME is set, root's node. It may be down. */
export function findLocalNode(
  env: Readonly<Record<string, string | undefined>>,
  uid: number | undefined,
): LocalNode | null {
  return (
    readLocalNode(musterHome(env, uid), true) ??
    (env['MUSTER_HOME'] ? null : readLocalNode(rootHome, false))
  );
}

export function readLocalNode(home: string, isOwn: boolean): LocalNode | null {
  try {
    // The daemon writes this file atomically.
    return { ...(JSON.parse(readFileSync(nodeFilePath(home), 'utf8')) as NodeFile), home, isOwn };
  } catch {
    return null;
  }
}

/** Whether the node's socket is open to this process, closed to it, or absent because the node is down. */
export function socketStateOf({ home, isOwn }: LocalNode): 'open' | 'closed' | 'absent' {
  if (!isOwn) return 'closed';
  const path = nodeSocketPath(home);
  try {
    accessSync(path, constants.W_OK);
    return 'open';
  } catch {
    return existsSync(path) ? 'closed' : 'absent';
  }
}

/**
 * Whether a credential takes the node's socket instead of a connection of its own. Only the node's own
 * account and root can open the socket, and the daemon of a managed machine can read their files anyway.
 */
export function carriesCredentials(node: LocalNode): boolean {
  const state = socketStateOf(node);
  // A controller that is down is reported as such, instead of as a network failure.
  if (node.is_controller) return state !== 'closed';
  return state === 'open' && !existsSync(lentMarkerPath(node.home));
}

/** Returns the proxy settings with which a client on this machine reaches the controllers, if any. */
export function proxyOf(node: LocalNode, env: ProxyEnv): ProxyEnv | undefined {
  return node.is_outbound && (env['https_proxy'] || env['HTTPS_PROXY']) ? env : undefined;
}
