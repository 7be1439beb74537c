/** Finds the node whose paths a command's arguments mean by default. */
import { findLocalNode } from '../client/local-node.ts';
import type { Cli } from './cli.ts';

/** Returns the id of the caller's own node, if workloads can mount its paths. */
export function originOf({ env, remoteCaller }: Cli): string | undefined {
  if (process.platform !== 'linux' || remoteCaller !== null) return undefined;
  return findLocalNode(env, process.getuid?.())?.node_id;
}
