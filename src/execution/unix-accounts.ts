/** Looks up Unix users and groups. */

import { userInfo } from 'node:os';
import { basename, join } from 'node:path';
import { groupSocketDirectory, groupSocketPath } from '../lib/data-directory.ts';
import { MusterError } from '../lib/errors.ts';
import { runProgram } from '../lib/system/programs.ts';
import type { Config } from '../platform/config/model/config.ts';
import { sandboxUser } from './runtimes/bubblewrap/system-view.ts';

/**
 * Returns the user that this process runs as, or a fallback if it has no passwd entry, as in a
 * container.
 */
export function currentUnixAccount(): {
  readonly username: string;
  readonly homedir: string;
  readonly shell: string;
} {
  try {
    const { username, homedir, shell } = userInfo();
    return { username, homedir, shell: shell ?? '/bin/sh' };
  } catch {
    return { username: sandboxUser, homedir: '/', shell: '/bin/sh' };
  }
}

/**
 * Resolves a group name to its gid with `getent`. Rejects with INVALID_CONFIG if it does not exist.
 */
async function systemGroupId(name: string): Promise<number> {
  const stdout = await runProgram('getent', ['group', name]).catch((cause: unknown) => {
    throw new MusterError('INVALID_CONFIG', `this system has no group ${name}`, {
      details: 'socket_group is set to this group so that its members can use this node',
      suggestion: `create the group: groupadd ${name}; then add users: usermod -aG ${name} USER`,
      cause,
    });
  });
  return Number(stdout.split(':')[2]);
}

/**
 * Returns the settings of the group socket, or undefined if `socket_group` is not set. Rejects with
 * INVALID_CONFIG if the group does not exist.
 */
export async function groupSocketOf(config: Config, nodeId: string) {
  const gid = await socketGroupId(config);
  if (gid === undefined) return undefined;
  return { path: join(groupSocketDirectory, basename(groupSocketPath)), gid, nodeId };
}

/** Returns the gid of `socket_group`, or undefined if it is not set. Rejects with INVALID_CONFIG. */
export async function socketGroupId({ socket_group: { text: name } }: Config) {
  return name === null ? undefined : await systemGroupId(name);
}
