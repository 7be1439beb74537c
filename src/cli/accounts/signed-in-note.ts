/** Reports a new login. */
import { defaultLoginName } from '../../client/connect.ts';
import { findLocalNode } from '../../client/local-node.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';

/** Also names the flag that selects the login, if a local node or MUSTER_HOME takes precedence over it. */
export async function noteSignedIn(cli: Cli, cluster: string, identity: string): Promise<void> {
  const isDefault =
    defaultLoginName(cli.env, findLocalNode(cli.env, process.getuid?.())) === cluster;
  const use = isDefault ? '' : `; to use it, pass --cluster ${cluster}`;
  await cli.note(printable(`signed in to ${cluster} as ${identity}${use}`));
}
